//! The ids of containers. They have 64 hexadecimal digits, as log collectors and other tools
//! expect. The second half identifies the sandbox.
use api::format::digest::sha256_hex;

pub(super) fn new(sandbox: &str) -> String {
    format!("{:016x}{:016x}{}", rt::random(), rt::random(), suffix(sandbox))
}

/// The id of gVisor's root container begins with that of its sandbox, and so do those of containers
/// that an earlier version has started.
pub(super) fn is_in(container: &str, sandbox: &str) -> bool {
    !container.contains('/')
        && (container.starts_with(sandbox) || container.ends_with(&suffix(sandbox)))
}

fn suffix(sandbox: &str) -> String {
    sha256_hex(&[sandbox]).split_off(32)
}
