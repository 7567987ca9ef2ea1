//! Parses the policies in a namespace's labels, and lists the checks of each level and version.
use super::baseline;
use super::restricted;
use super::violation::{PodParts, Violation};
use crate::status::{Cause, CauseReason};
use serde_json::Value;

/// How strict a policy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecurityLevel {
    Privileged,
    Baseline,
    Restricted,
}

/// A level and its version: the `x` of `v1.x`, or `None` for `latest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelVersion {
    pub level: SecurityLevel,
    pub version: Option<u32>,
}

impl std::fmt::Display for LevelVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.level {
            SecurityLevel::Privileged => "privileged",
            SecurityLevel::Baseline => "baseline",
            SecurityLevel::Restricted => "restricted",
        })?;
        match self.version {
            Some(version) => write!(f, ":v1.{version}"),
            None => f.write_str(":latest"),
        }
    }
}

/// The policies of one namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamespacePolicies {
    pub enforce: LevelVersion,
    pub audit: LevelVersion,
    pub warn: LevelVersion,
}

const PREFIX: &str = "pod-security.kubernetes.io/";

impl NamespacePolicies {
    /// Parses the labels and returns the policies with any errors. An invalid `enforce` level
    /// counts as `restricted`.
    #[must_use]
    pub fn of(labels: &Value) -> (Self, Vec<Cause>) {
        let mut causes = Vec::new();
        let mut read = |mode: &str, otherwise: SecurityLevel| {
            let label = format!("{PREFIX}{mode}");
            let level = match labels[&label].as_str() {
                None | Some("privileged") => SecurityLevel::Privileged,
                Some("baseline") => SecurityLevel::Baseline,
                Some("restricted") => SecurityLevel::Restricted,
                Some(other) => {
                    causes.push(invalid(
                        &label,
                        other,
                        "must be one of privileged, baseline, restricted",
                    ));
                    otherwise
                }
            };
            let label = format!("{label}-version");
            let version = match labels[&label].as_str() {
                None | Some("latest") => None,
                Some(text) => minor(text).or_else(|| {
                    causes.push(invalid(&label, text, "must be \"latest\" or \"v1.x\""));
                    None
                }),
            };
            LevelVersion { level, version }
        };
        let enforce = read("enforce", SecurityLevel::Restricted);
        let audit = read("audit", SecurityLevel::Privileged);
        let warn = read("warn", SecurityLevel::Privileged);
        (Self { enforce, audit, warn }, causes)
    }
}

/// The x of `v1.x`.
fn minor(text: &str) -> Option<u32> {
    let digits = text.strip_prefix("v1.")?;
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit())
        && (digits == "0" || !digits.starts_with('0'));
    digits.parse().ok().filter(|_| plain)
}

fn invalid(label: &str, value: &str, detail: &str) -> Cause {
    let message = format!("Invalid value: {value:?}: {detail}");
    let field = format!("metadata.labels[{label}]");
    Cause { reason: CauseReason::FieldValueInvalid, message, field }
}

type Check = fn(PodParts<'_>) -> Option<Violation>;

/// A check with its first version (inclusive) and its last version (exclusive).
struct VersionedCheck(u32, u32, Check);

const UNBOUNDED: u32 = u32::MAX;

/// From version 1.35, some checks do not apply to a pod with `hostUsers: false`. Every runtime
/// gives such a pod a user namespace or refuses it, so its root is never the host's.
fn unless_own_users(pod: PodParts<'_>, check: Check) -> Option<Violation> {
    if pod.spec["hostUsers"] == false { None } else { check(pod) }
}

/// The baseline checks in reporting order, each with the version from which a `restricted` check
/// replaces it.
const BASELINE: [(u32, &[VersionedCheck]); 12] = [
    (UNBOUNDED, &[VersionedCheck(0, UNBOUNDED, baseline::app_armor)]),
    (22, &[VersionedCheck(0, UNBOUNDED, baseline::capabilities)]),
    (UNBOUNDED, &[VersionedCheck(0, UNBOUNDED, baseline::host_namespaces)]),
    (0, &[VersionedCheck(0, UNBOUNDED, baseline::host_path_volumes)]),
    (UNBOUNDED, &[VersionedCheck(0, UNBOUNDED, baseline::host_ports)]),
    (UNBOUNDED, &[VersionedCheck(34, UNBOUNDED, baseline::host_probes)]),
    (UNBOUNDED, &[VersionedCheck(0, UNBOUNDED, baseline::privileged)]),
    (
        35,
        &[
            VersionedCheck(0, 35, baseline::proc_mount),
            VersionedCheck(35, UNBOUNDED, |pod| unless_own_users(pod, baseline::proc_mount)),
        ],
    ),
    (
        UNBOUNDED,
        &[
            VersionedCheck(0, 31, baseline::se_linux),
            VersionedCheck(31, UNBOUNDED, baseline::se_linux_1_31),
        ],
    ),
    (
        19,
        &[
            VersionedCheck(0, 19, baseline::seccomp_annotations),
            VersionedCheck(19, UNBOUNDED, baseline::seccomp),
        ],
    ),
    (
        UNBOUNDED,
        &[
            VersionedCheck(0, 27, baseline::sysctls),
            VersionedCheck(27, 29, baseline::sysctls_1_27),
            VersionedCheck(29, 32, baseline::sysctls_1_29),
            VersionedCheck(32, UNBOUNDED, baseline::sysctls_1_32),
        ],
    ),
    (UNBOUNDED, &[VersionedCheck(0, UNBOUNDED, baseline::windows_host_process)]),
];

/// The additional checks of `restricted`, in reporting order.
const RESTRICTED: [&[VersionedCheck]; 7] = [
    &[
        VersionedCheck(8, 25, restricted::privilege_escalation),
        VersionedCheck(25, UNBOUNDED, restricted::privilege_escalation_1_25),
    ],
    &[
        VersionedCheck(22, 25, restricted::capabilities),
        VersionedCheck(25, UNBOUNDED, restricted::capabilities_1_25),
    ],
    &[VersionedCheck(35, UNBOUNDED, baseline::proc_mount)],
    &[VersionedCheck(0, UNBOUNDED, restricted::volumes)],
    &[
        VersionedCheck(0, 35, restricted::non_root),
        VersionedCheck(35, UNBOUNDED, |pod| unless_own_users(pod, restricted::non_root)),
    ],
    &[
        VersionedCheck(23, 35, restricted::root_user),
        VersionedCheck(35, UNBOUNDED, |pod| unless_own_users(pod, restricted::root_user)),
    ],
    &[
        VersionedCheck(19, 25, restricted::seccomp),
        VersionedCheck(25, UNBOUNDED, restricted::seccomp_1_25),
    ],
];

/// Returns all violations of `policy` by a pod.
#[must_use]
pub fn violations(policy: LevelVersion, pod: PodParts<'_>) -> Vec<Violation> {
    let version = policy.version.unwrap_or(UNBOUNDED - 1);
    let restricted = policy.level == SecurityLevel::Restricted;
    let base = BASELINE
        .iter()
        .filter(|(replaced, _)| !(restricted && version >= *replaced))
        .map(|(_, rows)| *rows);
    let base = base.filter(|_| policy.level >= SecurityLevel::Baseline);
    let more = RESTRICTED.iter().copied().filter(|_| restricted);
    let rows = base
        .chain(more)
        .flatten()
        .filter(|VersionedCheck(from, before, _)| (*from..*before).contains(&version));
    rows.filter_map(|VersionedCheck(_, _, check)| check(pod)).collect()
}
