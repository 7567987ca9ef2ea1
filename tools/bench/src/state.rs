//! `rutter-bench state`: memory and disk use per object, and restart time, of a single member.
use super::cluster::Cluster;
use super::measure::{ratio, round};
use super::process;
use cli::failure::Failure;
use cli::operator;
use control::operator::load_generator::Load;
use control::operator::request::OperatorRequest;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// Clients that create the objects.
const CLIENTS: usize = 256;
/// Timeout for creating the objects.
const SECONDS_MAX: u64 = 600;
/// Memory has settled after `SETTLED_POLLS` consecutive changes below 1 %, or after `SETTLE_MAX`.
const SETTLE_POLL: Duration = Duration::from_millis(500);
const SETTLED_POLLS: u32 = 4;
const SETTLE_MAX: Duration = Duration::from_secs(20);

pub(crate) async fn run(
    cluster: &mut Cluster,
    dir: &Path,
    objects: usize,
    size: usize,
) -> Result<Value, Failure> {
    let pid = *cluster
        .pids()
        .first()
        .ok_or_else(|| Failure::new("no member is running", "measure again"))?;
    let empty = settled_memory(pid).await;
    let written = process::written(pid);
    let disk = disk_usage(dir);
    let clients = CLIENTS.min(objects.max(1));
    let load = Load {
        clients: clients as u64,
        size: size as u64,
        seconds: SECONDS_MAX,
        objects: Some(objects as u64),
        keep: true,
    };
    let load = operator::call(&cluster.target, &OperatorRequest::Load(load)).await?;
    let created = load.get("operations").and_then(Value::as_u64).unwrap_or(0);
    if created < objects as u64 {
        let error = load.get("error").and_then(Value::as_str).unwrap_or("timed out");
        return Err(Failure::new(
            format!("created only {created} of {objects} objects: {error}"),
            "see the member's log",
        ));
    }
    let full = settled_memory(pid).await;
    let written = process::written(pid).saturating_sub(written);
    let disk = disk_usage(dir).saturating_sub(disk);
    let restart = cluster.restart_all().await?;
    let after = match cluster.pids().first() {
        Some(pid) => settled_memory(*pid).await,
        None => 0,
    };
    let logged = created * size as u64;
    Ok(json!({
        "objects": created, "object_bytes": size, "resident_empty_bytes": empty,
        "resident_bytes_per_object": round(
            ratio(full.saturating_sub(empty) as f64, created as f64)
        ),
        "resident_after_restart_bytes_per_object": round(
            ratio(after.saturating_sub(empty) as f64, created as f64)
        ),
        "written_per_logged_byte": round(ratio(written as f64, logged as f64)),
        "disk_per_logged_byte": round(ratio(disk as f64, logged as f64)),
        "restart_to_ready_ms": restart.as_millis() as u64,
    }))
}

/// Waits until the resident memory has settled, and returns it.
async fn settled_memory(pid: u32) -> u64 {
    let started = rt::now();
    let mut last = process::resident(pid);
    let mut still = 0;
    while still < SETTLED_POLLS && rt::now().since(started) < SETTLE_MAX {
        rt::sleep(SETTLE_POLL).await;
        let now = process::resident(pid);
        still = if now.abs_diff(last) * 100 < last { still + 1 } else { 0 };
        last = now;
    }
    last
}

pub(super) fn disk_usage(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| {
            let path = entry.path();
            if path.is_dir() {
                return disk_usage(&path);
            }
            // Count blocks, not length: segments are preallocated.
            entry.metadata().map_or(0, |data| std::os::unix::fs::MetadataExt::blocks(&data) * 512)
        })
        .sum()
}
