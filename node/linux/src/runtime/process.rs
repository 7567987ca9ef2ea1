//! Prepares containers that the shim runs as plain processes: no namespaces, no mounts, the host's
//! network.
use super::user;
use crate::context::Context as _;
use crate::image::Image;
use crate::image::layers::Layers;
use crate::shim::protocol::{self, CONTAINERS, ProcessSpec, STATE_FILE, StateRecord};
use crate::tree;
use model::reserved_names::mount_variable;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use node::runtime::{ContainerSpec, RuntimeError};
use node::system_error::SystemError;
use rt::IgnoreError as _;
use std::path::Path;

/// The further limitation of the runtime `fallback`.
pub const APPROVED_COMMANDS_ONLY: &str =
    "Only administrators of the cluster can run commands on this node.";

/// The limitations of this engine, for the node's condition.
#[must_use]
pub fn limitations(cause: &str) -> Vec<String> {
    vec![
        format!(
            "Pods are plain processes of this machine ({cause}): no isolation, no limits, \
             the machine's network, and two pods cannot use the same port."
        ),
        "Pods with restrictions, such as a Pod Security level or a limit, are refused.".into(),
        "Volumes are not mounted: their directories are named by variables RUTTER_MOUNT_<PATH>."
            .into(),
        "Cluster IPs of Services do not work on this node.".into(),
    ]
}

/// Resolves command, user and environment, and copies the image's files to `dir`.
///
/// # Errors
/// `Config` if there is no command or the user is invalid, `System` if the copy fails.
pub fn resolve(
    spec: &ContainerSpec,
    image: &Image,
    dir: &Path,
    binary: &Path,
) -> Result<ProcessSpec, RuntimeError> {
    let mut args = image.command(&spec.command, &spec.args);
    if args.is_empty() {
        return Err(RuntimeError::Config(
            "no command specified: neither the pod nor the image names one".into(),
        ));
    }
    let (uid, gid, groups) = user::resolve(spec, image)?;
    let mut env = image.environment();
    let root = match image.builtin {
        true => {
            // The built-in image is this binary, so it needs no root directory.
            env.clear();
            let own =
                binary.parent().map(|folder| folder.display().to_string()).unwrap_or_default();
            env.push(("PATH".into(), format!("{own}:/usr/local/bin:/usr/bin:/bin")));
            if args[0] == "/rutter" {
                args[0] = binary.to_string_lossy().into_owned();
            }
            None
        }
        false => {
            let root = dir.join("root");
            Layers(&image.lowers).copy(Path::new("/"), &root).cannot("copy the image's files")?;
            Some(root)
        }
    };
    for mount in &spec.mounts {
        env.push((mount_variable(&mount.target), mount.source.to_string_lossy().into_owned()));
    }
    for (name, value) in &spec.env {
        env.retain(|(other, _)| other != name);
        env.push((name.clone(), value.clone()));
    }
    let cwd = if spec.working_dir.is_empty() {
        image.config.working_dir.clone()
    } else {
        spec.working_dir.clone()
    };
    let chroot = root.is_some() && nix::unistd::geteuid().is_root();
    Ok(ProcessSpec {
        args,
        env,
        cwd,
        user: uid,
        group: gid,
        groups,
        lowers: Vec::new(),
        processes: None,
        root,
        chroot,
        stop_signal: super::oci::stop_signal(spec, image),
    })
}

/// Kills the process group of each container of a sandbox whose shim has exited.
pub(super) fn reclaim(sandbox: &Path) -> Result<(), SystemError> {
    for container in tree::entries(&sandbox.join(CONTAINERS))? {
        let Some(state) = protocol::read_record::<StateRecord>(&container.join(STATE_FILE))? else {
            continue;
        };
        if state.end.is_none()
            && state.ticks.is_some()
            && state.ticks == protocol::start_ticks(state.pid)
        {
            nix::sys::signal::killpg(Pid::from_raw(state.pid), Signal::SIGKILL)
                .ignore_error("the process may have exited already");
        }
    }
    Ok(())
}
