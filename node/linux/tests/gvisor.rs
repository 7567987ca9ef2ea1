//! Runs pods with gVisor's `runsc` as their runtime handler.
use crate::runtime_fixture::{self, RuntimeFixture};
use crate::runtimes::{exec, output, run, sandbox, shell};
use contracts::runtime::until;
use node::pod::resources::Limits;
use node::runtime::exec_output::collect;
use node::runtime::{ContainerSpec, ExecSpec, Runtime, RuntimeError, SandboxSpec};
use std::assert_matches;
use std::time::Duration;
use testing::{Need, require};
use tokio::io::AsyncReadExt as _;

const HANDLERS: [&str; 2] = ["gvisor=runsc", "unlimited=runsc --ignore-cgroups"];
const LIMITS: Limits = Limits { cpu_shares: 2, cpu_quota: None, memory_bytes: Some(512 << 20) };

fn pod(fixture: &RuntimeFixture, handler: &str, total_limits: Limits) -> SandboxSpec {
    let spec = sandbox(fixture, &format!("{handler}-{}", std::process::id()));
    SandboxSpec { runtime_handler: Some(handler.into()), total_limits, ..spec }
}

/// The containers of a pod share one kernel and its network, and start and stop independently.
async fn lifecycle(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let pod = pod(fixture, "gvisor", LIMITS);
    let id = runtime.run_sandbox(pod.clone()).await.expect("a sandbox");
    let limit = ["memory.limit_in_bytes", "memory.max"];
    assert_eq!(runtime_fixture::cgroup_value(&format!("{id}.root"), limit), LIMITS.memory_bytes);

    run(runtime, &id, shell(fixture, "first", "hostname; dmesg | head -n 1; exit 7")).await;
    let view = until(runtime, &pod.uid, "ends", |view| view.containers[0].end.is_some()).await;
    let log = std::fs::read_to_string(&view.containers[0].log).expect("a log");
    assert!(log.contains("F test-host\n") && log.contains("gVisor"), "{log}");
    assert_eq!(view.containers[0].end.as_ref().map(|end| end.code), Some(7));

    let script = "trap 'exit 5' TERM; nc -ll -p 80 -e echo served & wait";
    let server = run(runtime, &id, shell(fixture, "server", script)).await;
    let client = run(runtime, &id, shell(fixture, "third", "exec sleep 600")).await;
    let request = "until nc 127.0.0.1 80 -e sh -c 'cat >&3' 3>&1; do sleep 0.1; done";
    assert_eq!(output(runtime, &client, request).await, "served\n");
    let mut answer = String::new();
    let mut forwarded = runtime.forward(&id, 80).await.expect("connects");
    forwarded.read_to_string(&mut answer).await.expect("reads");
    assert_eq!(answer, "served\n");

    let terminal = ExecSpec { tty: true, ..exec(&["sh", "-c", "[ -t 0 ] && exit 3"], true) };
    let ended = collect(runtime.exec(&client, terminal).await.expect("execs")).await;
    assert_eq!(ended.expect("collects").code, 3);
    assert!(runtime.stats().await.expect("measures").iter().any(|one| one.counters.cpu_nanos > 0));
    assert_matches!(runtime.resize(&server, LIMITS).await, Err(RuntimeError::Config(_)));

    runtime.stop(&server, Duration::from_secs(60)).await.expect("stops");
    runtime.stop_sandbox(&id).await.expect("stops");
    let view = until(runtime, &pod.uid, "stops", |view| !view.ready).await;
    let codes = view.containers.iter().map(|one| one.end.as_ref().map(|end| end.code));
    assert_eq!(codes.collect::<Vec<_>>(), [Some(7), Some(5), Some(137)]);
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A pod is refused if its handler is unknown or would ignore a part of it.
async fn refusals(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let unlimited = pod(fixture, "unlimited", Limits::default());
    for (spec, reason) in [
        (pod(fixture, "kata", LIMITS), "--runtime-handler kata=COMMAND"),
        (pod(fixture, "unlimited", LIMITS), "cannot enforce resource limits"),
        (SandboxSpec { host_network: true, ..unlimited.clone() }, "cannot apply hostNetwork"),
    ] {
        let error = runtime.run_sandbox(spec).await.expect_err("it is refused").to_string();
        assert!(error.contains(reason), "{error}");
    }

    let id = runtime.run_sandbox(unlimited).await.expect("a sandbox");
    let limited = ContainerSpec { memory_bytes: Some(64 << 20), ..shell(fixture, "c", "") };
    let error = runtime.create(&id, limited).await.expect_err("it is refused").to_string();
    assert!(error.contains("cannot apply a memory limit"), "{error}");

    // No cgroup holds this sandbox, and it must still end with its shim.
    assert!(is_running(&id));
    runtime_fixture::kill_shim(&id);
    let uid = format!("unlimited-{}", std::process::id());
    until(runtime, &uid, "gVisor exits", |_| !is_running(&id)).await;
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Whether a process of the sandbox's gVisor runs.
fn is_running(sandbox: &str) -> bool {
    std::fs::read_dir("/proc").expect("processes").flatten().any(|process| {
        let command = std::fs::read_to_string(process.path().join("cmdline")).unwrap_or_default();
        command.starts_with("runsc-") && command.contains(sandbox)
    })
}

#[tokio::test]
async fn gvisor_runs_a_pod_or_refuses_it_with_a_reason() {
    if !require(&[Need::Program("runsc")]) {
        return;
    }
    let Some(fixture) = RuntimeFixture::oci() else { return };
    let runtime = fixture.open_with_handlers(&HANDLERS).await.expect("opens");
    lifecycle(&fixture, &*runtime).await;
    refusals(&fixture, &*runtime).await;
    fixture.clean().await;
}
