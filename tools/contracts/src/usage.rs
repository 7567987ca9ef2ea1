//! The contract of `Runtime::stats`. `runtimes.rs` runs it on each real runtime, and the simulator
//! on its own.
use node::runtime::{ContainerSpec, ContainerStats, Runtime, SandboxSpec};
use std::time::Duration;

const BUSY_MEMORY_BYTES: u64 = 8_000_000;
const BUSY_CPU_NANOS: u64 = 300_000_000;

/// `busy` holds at least `BUSY_MEMORY_BYTES` and computes on one core. `idle` does neither.
pub async fn check(
    runtime: &dyn Runtime,
    sandbox: SandboxSpec,
    busy: ContainerSpec,
    idle: ContainerSpec,
) {
    let uid = sandbox.uid.clone();
    let stats = || async {
        let mut all = runtime.stats().await.expect("measures");
        all.retain(|container| container.pod_uid == uid);
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    };
    let names = |all: &[ContainerStats]| {
        all.iter().map(|one| format!("{} {}", one.name, one.id)).collect::<Vec<_>>()
    };
    let sandbox = runtime.run_sandbox(sandbox).await.expect("a sandbox");
    let busy = runtime.create(&sandbox, busy).await.expect("creates");
    let idle = runtime.create(&sandbox, idle).await.expect("creates");
    assert_eq!(stats().await, [], "nothing has started");
    let began = rt::now();
    runtime.start(&idle).await.expect("starts");
    runtime.start(&busy).await.expect("starts");
    let first = stats().await;
    let mut last = first.clone();
    let grown = |last: &[ContainerStats], index: usize| {
        last[index].counters.cpu_nanos.saturating_sub(first[index].counters.cpu_nanos)
    };
    let is_busy = |last: &[ContainerStats]| {
        grown(last, 0) >= BUSY_CPU_NANOS && last[0].counters.memory_bytes >= BUSY_MEMORY_BYTES
    };
    while last.len() == 2 && !is_busy(&last) && rt::now().since(began) < Duration::from_secs(60) {
        rt::sleep(Duration::from_millis(100)).await;
        last = stats().await;
    }
    let elapsed = rt::now().since(began);
    runtime.stop(&busy, Duration::ZERO).await.expect("stops");
    let after_exit = stats().await;
    runtime.remove_sandbox(&sandbox).await.expect("removes");

    assert_eq!(names(&last), [format!("busy {busy}"), format!("idle {idle}")]);
    assert!(is_busy(&last) && grown(&last, 1) < grown(&last, 0) / 2, "{first:?} {last:?}");
    assert!(Duration::from_nanos(grown(&last, 0)) < 2 * elapsed, "{last:?} after {elapsed:?}");
    assert!(last[0].counters.memory_bytes < 10 * BUSY_MEMORY_BYTES, "{last:?}");
    assert!((1..BUSY_MEMORY_BYTES).contains(&last[1].counters.memory_bytes), "{last:?}");
    assert_eq!(names(&after_exit), [format!("idle {idle}")]);
    assert_eq!(stats().await, []);
}
