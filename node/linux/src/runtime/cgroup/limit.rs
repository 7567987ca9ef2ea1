//! Changes the CPU and memory limits in cgroups of version 1 or 2.
use crate::context::Context as _;
use crate::tree;
use node::pod::resources::Limits;
use node::runtime::RuntimeError;
use std::path::{Path, PathBuf};

pub(super) const PERIOD_MICROS: u64 = 100_000;

/// Writes the limits into the container's cgroup directories, one for each hierarchy.
///
/// # Errors
/// `Failed` if memory usage exceeds the new limit, or a file cannot be written.
pub fn limit(dirs: &[PathBuf], limits: Limits) -> Result<(), RuntimeError> {
    check_usage(dirs, limits)?;
    for (file, value) in files(limits) {
        for dir in dirs.iter().filter(|dir| dir.join(file).exists()) {
            write(&dir.join(file), &value)?;
        }
    }
    Ok(())
}

/// Refuses a memory limit below the current usage.
pub(in crate::runtime) fn check_usage(
    dirs: &[PathBuf],
    limits: Limits,
) -> Result<(), RuntimeError> {
    let used = dirs.iter().find_map(|dir| tree::read_text(&dir.join("memory.current")).transpose());
    let used = used.transpose()?.and_then(|text| text.trim().parse::<i64>().ok());
    if let (Some(used), Some(most)) = (used, limits.memory_bytes)
        && used > most
    {
        // Version 1 refuses this itself, version 2 would kill the container.
        return Err(RuntimeError::Failed(format!(
            "the container uses {used} bytes of memory, more than the new limit of {most}"
        )));
    }
    Ok(())
}

/// Converts the CPU shares of version 1, from 2 to 262,144, into a weight from 1 to 10,000, as runc
/// does it.
pub(super) fn weight(shares: u64) -> u64 {
    1 + (shares.max(2) - 2) * 9_999 / 262_142
}

fn files(limits: Limits) -> [(&'static str, String); 7] {
    let quota = limits.cpu_quota.map_or_else(|| "max".to_owned(), |quota| quota.to_string());
    [
        ("cpu.shares", limits.cpu_shares.max(2).to_string()),
        ("cpu.cfs_period_us", PERIOD_MICROS.to_string()),
        ("cpu.cfs_quota_us", limits.cpu_quota.unwrap_or(-1).to_string()),
        ("memory.limit_in_bytes", limits.memory_bytes.unwrap_or(-1).to_string()),
        ("cpu.weight", weight(limits.cpu_shares).to_string()),
        ("cpu.max", format!("{quota} {PERIOD_MICROS}")),
        (
            "memory.max",
            limits.memory_bytes.map_or_else(|| "max".to_owned(), |bytes| bytes.to_string()),
        ),
    ]
}

fn write(path: &Path, value: &str) -> Result<(), RuntimeError> {
    std::fs::write(path, value).cannot(format_args!("write {value} to {}", path.display()))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_limit_is_refused_if_the_usage_is_unreadable() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("memory.current")).expect("a directory");
        let limits = Limits { memory_bytes: Some(1), ..Limits::default() };
        assert!(check_usage(&[dir.path().to_owned()], limits).is_err());
    }
}
