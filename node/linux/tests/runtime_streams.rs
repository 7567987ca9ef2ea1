//! The part of the contract of `Runtime` that needs real processes with input: exec, attach,
//! terminals and the rotation of logs. All real runtimes must behave alike.
use crate::runtime_fixture::RuntimeFixture;
use crate::runtimes::{exec, sandbox, shell};
use contracts::runtime::view;
use messages::ExecExit;
use node::runtime::exec_output::collect;
use node::runtime::{BoxDuplex, ContainerSpec, ExecSpec, Runtime, container_log};
use node_linux::limits::LOG_FILE_MAX;
use node_linux::shim::protocol::frame;
use std::sync::Arc;
use std::time::Duration;
use testing::eventually_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const DEADLINE: Duration = Duration::from_secs(120);
const SIZE: &[u8] = br#"{"Width":97,"Height":31}"#;
/// Waits until the terminal has that size.
const AWAIT_SIZE: &str = r#"until [ "$(stty size 2>&1)" = "31 97" ]; do sleep 0.05; done"#;

pub(super) async fn check(fixture: &RuntimeFixture, runtime: &Arc<dyn Runtime>) {
    // The pod's cgroup has this name, and several runtimes can be tested in one process.
    let uid = format!("input-{:x}", rt::unique() as u32);
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let run = async |spec| {
        let container = runtime.create(&id, spec).await.expect("creates");
        runtime.start(&container).await.expect("starts");
        container
    };

    // Lines of 4,000 bytes, a little more than fits into one file.
    let lines = LOG_FILE_MAX / 4_000 + 50;
    let script = format!(
        "line=$(printf %03999d 0); for i in $(seq {lines}); do echo $line; done; while read word; \
         do echo got $word; done"
    );
    let reader = ContainerSpec { stdin: true, stdin_once: true, ..shell(fixture, "a", &script) };
    let reader = run(reader).await;
    exec_with_input(&**runtime, &reader).await;

    let log = view(&**runtime, &uid).await.containers.remove(0).log;
    let is_rotated = async || container_log::rotated(&log).exists() && log.exists();
    eventually_async("the log is rotated", is_rotated).await;

    let mut attached = runtime.attach(&reader, true).await.expect("attaches");
    attached.write_all(&frame(0, b"this\n")).await.expect("writes");
    read_until(&mut attached, "got this\n").await;
    // With `stdinOnce`, the end of the client's input is the end of the container's.
    attached.write_all(&frame(255, &[0])).await.expect("writes");
    assert_eq!(exit(&mut attached).await, Ok(0));
    // containerd may report the exit before it has written the last line.
    let whole_log = async {
        loop {
            let text = crate::streams::read_log(runtime.clone(), &uid, "a").await;
            if text.ends_with("got this\n") {
                return text;
            }
            rt::sleep(Duration::from_millis(500)).await;
        }
    };
    let text = rt::timeout(DEADLINE, whole_log).await.expect("the log has the last line");
    assert_eq!(text.len() as u64 / 4_000, lines, "the log has both files");
    assert!(std::fs::metadata(&log).expect("a log").len() < LOG_FILE_MAX);

    let script = format!("{AWAIT_SIZE}; read word; echo got $word; exec sleep 600");
    let terminal =
        run(ContainerSpec { stdin: true, tty: true, ..shell(fixture, "b", &script) }).await;
    let mut attached = runtime.attach(&terminal, true).await.expect("attaches");
    attached.write_all(&[frame(4, SIZE), frame(0, b"that\n")].concat()).await.expect("writes");
    read_until(&mut attached, "got that\r\n").await;
    drop(attached);
    exec_with_terminal(&**runtime, &terminal).await;
    runtime.remove_sandbox(&id).await.expect("removes");
}

async fn exec_with_input(runtime: &dyn Runtime, container: &str) {
    let script = "echo ready; wc -c; echo $GREETING >&2; exit 3";
    let mut stream =
        runtime.exec(container, exec(&["/bin/sh", "-c", script], true)).await.expect("execs");
    // Output arrives while the command runs.
    read_until(&mut stream, "ready\n").await;
    for _ in 0..20 {
        stream.write_all(&frame(0, &[7; 50_000])).await.expect("writes");
    }
    stream.write_all(&frame(255, &[0])).await.expect("writes");
    let done = rt::timeout(DEADLINE, collect(stream)).await.expect("in time").expect("collects");
    assert_eq!(
        (done.code, &done.stdout[..], &done.stderr[..]),
        (3, &b"1000000\n"[..], &b"hello\n"[..])
    );

    let command = exec(&["/bin/sh", "-c", "echo probe; exit 4"], false).command;
    let done = runtime.exec_sync(container, command).await.expect("runs");
    assert_eq!((done.code, &done.stdout[..]), (4, &b"probe\n"[..]));
    a_cancelled_probe_is_killed(runtime, container).await;
    if let Ok(mut stream) = runtime.exec(container, exec(&["/no/such/program"], false)).await {
        assert_ne!(exit(&mut stream).await, Ok(0));
    }
}

async fn a_cancelled_probe_is_killed(runtime: &dyn Runtime, container: &str) {
    let command = |script| exec(&["/bin/sh", "-c", script], false).command;
    let wait_until_running = async |wanted: bool| {
        loop {
            let found = runtime.exec_sync(container, command("kill -0 $(cat probe.pid)")).await;
            if (found.expect("runs").code == 0) == wanted {
                return;
            }
            rt::sleep(Duration::from_millis(50)).await;
        }
    };
    let probe = command("echo $$ >probe.pid; exec sleep 600");
    let probe = async { panic!("it ended: {:?}", runtime.exec_sync(container, probe).await.err()) };
    rt::timeout(DEADLINE, rt::race(probe, wait_until_running(true))).await.expect("it starts");
    rt::timeout(DEADLINE, wait_until_running(false)).await.expect("the probe's command is killed");
}

async fn exec_with_terminal(runtime: &dyn Runtime, container: &str) {
    let script =
        format!("echo ready; {AWAIT_SIZE}; read word; echo got $word >&2; read word; exit 5");
    let spec = ExecSpec { tty: true, ..exec(&["/bin/sh", "-c", &script], true) };
    let mut stream = runtime.exec(container, spec).await.expect("execs");
    read_until(&mut stream, "ready\r\n").await;
    stream.write_all(&[frame(4, SIZE), frame(0, b"it\n")].concat()).await.expect("writes");
    read_until(&mut stream, "got it\r\n").await;
    stream.write_all(&frame(0, b"\n")).await.expect("writes");
    assert_eq!(exit(&mut stream).await, Ok(5));
}

async fn read_frame(stream: &mut BoxDuplex) -> (u8, Vec<u8>) {
    let channel = rt::timeout(DEADLINE, stream.read_u8()).await.expect("in time").expect("a frame");
    let mut bytes = vec![0; stream.read_u32().await.expect("a length") as usize];
    stream.read_exact(&mut bytes).await.expect("reads");
    (channel, bytes)
}

/// Reads until stdout has had `text`.
async fn read_until(stream: &mut BoxDuplex, text: &str) {
    let mut seen = String::new();
    while !seen.contains(text) {
        let (channel, bytes) = read_frame(stream).await;
        let piece = String::from_utf8_lossy(&bytes);
        assert_eq!(channel, 1, "before {text:?}: {piece}");
        seen += &piece;
    }
}

async fn exit(stream: &mut BoxDuplex) -> Result<i32, String> {
    loop {
        if let (3, bytes) = read_frame(stream).await {
            return serde_json::from_slice::<ExecExit>(&bytes).expect("an exit").0;
        }
    }
}
