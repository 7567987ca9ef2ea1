//! The sysctls that pods may set on this node (kubelet: `sysctl/allowlist.go`). Pure.
use api::admission::pod_security::is_safe_sysctl;
use std::fmt;
use std::str::FromStr;

/// An unsafe sysctl that the operator allows, or a prefix that ends in `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysctlPattern(String);

/// A pattern that could match a sysctl of the whole machine, or none.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0:?} is not a sysctl of a pod's namespaces: name kernel.shm*, kernel.msg*, kernel.sem, \
     fs.mqueue.*, net.* or a part of these"
)]
pub struct InvalidPattern(String);

impl FromStr for SysctlPattern {
    type Err = InvalidPattern;

    fn from_str(text: &str) -> Result<Self, InvalidPattern> {
        let pattern = dotted(text);
        let name = pattern.strip_suffix('*').unwrap_or(&pattern);
        let plain =
            |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'/');
        let prefixes = ["kernel.shm", "kernel.msg", "fs.mqueue.", "net."];
        let namespaced =
            name == "kernel.sem" || prefixes.iter().any(|prefix| name.starts_with(prefix));
        if namespaced && name.bytes().all(plain) {
            Ok(Self(pattern))
        } else {
            Err(InvalidPattern(text.into()))
        }
    }
}

impl fmt::Display for SysctlPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns whether a pod may set the sysctl with this dotted name. The API refuses the sysctls of a
/// namespace that the pod shares with the host.
#[must_use]
pub fn is_allowed(name: &str, allowed: &[SysctlPattern]) -> bool {
    let matches = |SysctlPattern(pattern): &SysctlPattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    };
    is_safe_sysctl(name) || allowed.iter().any(matches)
}

/// Returns the name with dots as separators, which runtimes expect. A slash in the result stands
/// for a dot in a file name (sysctl.d(5)).
#[must_use]
pub fn dotted(name: &str) -> String {
    match name.chars().find(|letter| matches!(letter, '.' | '/')) {
        Some('/') => swap_separators(name),
        _ => name.to_owned(),
    }
}

/// Converts between a dotted name and its path below `/proc/sys`.
#[must_use]
pub fn swap_separators(name: &str) -> String {
    let swap = |letter| match letter {
        '.' => '/',
        '/' => '.',
        other => other,
    };
    name.chars().map(swap).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_must_stay_in_the_namespaces_of_a_pod() {
        for text in ["*", "kernel.*", "net*", "vm.swappiness", "net.*.x", ""] {
            assert!(text.parse::<SysctlPattern>().is_err(), "{text}");
        }
        let allowed = ["kernel.msg*", "net/core/somaxconn"].map(|text| text.parse().expect(text));
        let names = ["kernel.msgmax", "net.core.somaxconn", "net.core.somaxconn2", "kernel.sem"];
        assert_eq!(names.map(|name| is_allowed(name, &allowed)), [true, true, false, false]);
    }
}
