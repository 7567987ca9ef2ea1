//! Creates, limits and stops slices through systemd's D-Bus interface
//! (org.freedesktop.systemd1(5)). Every function blocks.
//!
//! systemd writes its own values into the files of a slice, for example at `daemon-reload`, so a
//! limit lasts only if systemd knows it. The slices are transient, so a stop removes all of them.
use super::layout::{self, CGROUPS, unified};
use super::limit::{PERIOD_MICROS, weight};
use crate::context::Context as _;
use crate::limits::SYSTEMD_WAIT;
use node::pod::resources::Limits;
use node::system_error::SystemError;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

const MANAGER: [&str; 3] =
    ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];
/// systemd's `infinity`.
const UNLIMITED: u64 = u64::MAX;
/// systemd saves a CPU quota in whole percent of a core, which are these microseconds per second.
const QUOTA_STEP_MICROS: u64 = 10_000;

/// Checks that systemd runs this machine, and answers.
pub(in crate::runtime) fn check_systemd() -> Result<(), SystemError> {
    // sd_booted(3) tests this directory.
    let booted = Path::new("/run/systemd/system");
    booted.metadata().at(booted)?;
    call("GetUnit", &["s", "init.scope"], &[])
}

/// Sets the limits of the slice at `path`, and creates it if necessary.
pub(super) fn limit(path: &str, limits: Limits) -> Result<(), SystemError> {
    let name = unit_name(path);
    let properties = properties(limits, unified());
    if !layout::has_cgroup(Path::new(CGROUPS), path) {
        let no_further_units = ["0".to_owned()];
        let rest = [&properties[..], &no_further_units].concat();
        match call("StartTransientUnit", &["ssa(sv)a(sa(sv))", name, "replace"], &rest) {
            Ok(()) => return Ok(()),
            // Another pod may have created it meanwhile. Any other cause fails the next call too.
            Err(error) => tracing::debug!(name, %error, "cannot create a slice; will change it"),
        }
    }
    call("SetUnitProperties", &["sba(sv)", name, "true"], &properties)
}

/// Stops the slice at `path` with all its processes, if it exists.
pub(in crate::runtime) fn stop(path: &str) -> Result<(), SystemError> {
    if !layout::has_cgroup(Path::new(CGROUPS), path) {
        return Ok(());
    }
    call("StopUnit", &["ss", unit_name(path), "replace"], &[])
}

fn unit_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The limits as busctl writes an array: its length, then the name, type and value of each item.
fn properties(limits: Limits, is_unified: bool) -> Vec<String> {
    let per_second = |quota: i64| {
        let micros = quota.unsigned_abs().saturating_mul(1_000_000 / PERIOD_MICROS);
        micros.checked_next_multiple_of(QUOTA_STEP_MICROS).unwrap_or(UNLIMITED)
    };
    let share = match is_unified {
        true => ("CPUWeight", weight(limits.cpu_shares)),
        false => ("CPUShares", limits.cpu_shares.max(2)),
    };
    let all = [
        share,
        ("CPUQuotaPerSecUSec", limits.cpu_quota.map_or(UNLIMITED, per_second)),
        ("MemoryMax", limits.memory_bytes.map_or(UNLIMITED, i64::unsigned_abs)),
    ];
    let items =
        all.iter().flat_map(|(name, value)| [(*name).into(), "t".into(), value.to_string()]);
    std::iter::once(all.len().to_string()).chain(items).collect()
}

/// Calls a method of systemd. busctl comes with systemd, and saves a library for D-Bus.
fn call(method: &str, first: &[&str], rest: &[String]) -> Result<(), SystemError> {
    let mut command = Command::new("busctl");
    command.arg(format!("--timeout={}", SYSTEMD_WAIT.as_secs()));
    command.arg("call").args(MANAGER).arg(method).args(first).args(rest);
    let output = command.stdin(Stdio::null()).output().cannot("run busctl")?;
    if output.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(io::Error::other(message)).cannot(format_args!("call systemd's {method}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_become_properties_and_a_quota_is_rounded_up() {
        let limits = Limits { cpu_shares: 1_024, cpu_quota: Some(12_500), memory_bytes: Some(7) };
        assert_eq!(
            properties(limits, true).join(" "),
            "3 CPUWeight t 39 CPUQuotaPerSecUSec t 130000 MemoryMax t 7"
        );
        assert_eq!(
            properties(Limits::default(), false).join(" "),
            format!("3 CPUShares t 2 CPUQuotaPerSecUSec t {UNLIMITED} MemoryMax t {UNLIMITED}")
        );
    }
}
