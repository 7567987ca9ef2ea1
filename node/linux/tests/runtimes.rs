//! Runs the contract of `Runtime` on each real runtime, and tests what needs real processes: logs,
//! signals, streams and isolation. Runtimes that cannot run on this machine are skipped with a
//! message.

use crate::isolation;
use crate::runtime_fixture;
use crate::runtime_fixture::RuntimeFixture;
use crate::runtime_fixture::containerd::Containerd;
use crate::runtime_streams;
use contracts::runtime::{Host, until, view};
use node::pod::resources::Limits;
use node::runtime::SandboxView;
use node::runtime::exec_output::collect;
use node::runtime::{ContainerSpec, Credentials, ExecSpec, Runtime, RuntimeError, SandboxSpec};
use node::volume::Volumes as _;
use node_linux::runtime::cri::Cri;
use node_linux::shim::protocol::frame;
use node_linux::volume::Directory;
use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

pub(crate) fn sandbox(fixture: &RuntimeFixture, uid: &str) -> SandboxSpec {
    // Shows progress where the test takes minutes (`make cgroup2`).
    eprintln!("sandbox {uid}");
    SandboxSpec {
        uid: uid.into(),
        name: "test".into(),
        namespace: "default".into(),
        hostname: "test-host".into(),
        log_dir: fixture.dir().join("logs").join(uid),
        cgroup: format!("test-{}/besteffort/pod{uid}", std::process::id()),
        ..SandboxSpec::default()
    }
}

pub(crate) fn shell(fixture: &RuntimeFixture, name: &str, script: &str) -> ContainerSpec {
    ContainerSpec {
        name: name.into(),
        image: fixture.image().into(),
        command: vec!["/bin/sh".into(), "-c".into(), script.into()],
        env: vec![("GREETING".into(), "hello".into())],
        cpu_shares: 2,
        log_path: format!("{name}/0.log").into(),
        ..ContainerSpec::default()
    }
}

/// Creates and starts a container, and returns its id.
pub(crate) async fn run(runtime: &dyn Runtime, sandbox: &str, spec: ContainerSpec) -> String {
    let id = runtime.create(sandbox, spec).await.expect("creates");
    runtime.start(&id).await.expect("starts");
    id
}

/// A container that runs `trap ARGUMENTS` and then waits. See [`wait_for_trap`].
fn with_trap(fixture: &RuntimeFixture, name: &str, arguments: &str) -> ContainerSpec {
    shell(fixture, name, &format!("trap {arguments}; echo set; while :; do sleep 0.05; done"))
}

/// Waits until the container's shell has set its trap. An earlier signal would end the shell.
async fn wait_for_trap(runtime: &dyn Runtime, uid: &str, container: &str) {
    until(runtime, uid, "sets its trap", |view| {
        let log = view.containers.iter().find(|one| one.id == container).map(|one| &one.log);
        log.and_then(|log| std::fs::read_to_string(log).ok()).is_some_and(|log| log.contains("set"))
    })
    .await;
}

/// Runs `script` as an exec, and returns its stdout.
pub(crate) async fn output(runtime: &dyn Runtime, container: &str, script: &str) -> String {
    let stream = runtime.exec(container, exec(&["/bin/sh", "-c", script], false)).await;
    String::from_utf8(collect(stream.expect("execs")).await.expect("collects").stdout)
        .expect("text")
}

impl Host for RuntimeFixture {
    async fn connect(&self) -> Box<dyn Runtime> {
        self.open().await.expect("opens")
    }

    fn sandbox(&self, name: &str) -> SandboxSpec {
        sandbox(self, &format!("{name}-{}", std::process::id()))
    }

    fn container(&self, name: &str, exit_code: Option<i32>) -> ContainerSpec {
        shell(self, name, &exit_code.map_or("exec sleep 600".into(), |code| format!("exit {code}")))
    }
}

async fn usage(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    // A child of the first process does the work.
    let busy = shell(fixture, "busy", "(held=$(yes | head -c 8100000); while :; do :; done); exit");
    let sandbox = sandbox(fixture, &format!("usage-{}", std::process::id()));
    contracts::usage::check(runtime, sandbox, busy, shell(fixture, "idle", "exec sleep 600")).await;
}

async fn output_and_signals(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("life-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    // A container that exits with output and an exit code.
    let one = runtime
        .create(&id, shell(fixture, "one", "echo out-$GREETING; echo err >&2; exit 7"))
        .await
        .expect("creates");
    runtime.start(&one).await.expect("starts");
    let done = until(runtime, &uid, "ends", |view| {
        view.containers.iter().any(|c| c.id == one && c.end.is_some())
    })
    .await;
    let end = done.containers[0].end.clone().expect("an end");
    assert_eq!((end.code, end.reason.as_str()), (7, "Error"));
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    assert!(log.contains("stdout F out-hello") && log.contains("stderr F err"), "{log}");
    // A container that runs until it is stopped.
    let two = run(runtime, &id, with_trap(fixture, "two", "'exit 5' TERM")).await;
    wait_for_trap(runtime, &uid, &two).await;
    limits_change(runtime, &uid, &two).await;
    runtime.stop(&two, Duration::from_secs(5)).await.expect("stops");
    let done = until(runtime, &uid, "stops", |view| {
        view.containers.iter().any(|c| c.id == two && c.end.is_some())
    })
    .await;
    assert_eq!(
        done.containers
            .iter()
            .find(|c| c.id == two)
            .and_then(|c| c.end.as_ref())
            .map(|end| end.code),
        Some(5)
    );
    let done = kill_after_grace_period(fixture, runtime, &uid, &id).await;
    runtime.remove(&one).await.expect("removes");
    assert!(
        !done.containers.iter().any(|c| c.id == one && c.log.exists()),
        "a container's log goes with it"
    );
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A container that ignores SIGTERM is killed. Returns the sandbox after its exit.
async fn kill_after_grace_period(
    fixture: &RuntimeFixture,
    runtime: &dyn Runtime,
    uid: &str,
    id: &str,
) -> SandboxView {
    let three = run(runtime, id, with_trap(fixture, "three", "'' TERM")).await;
    wait_for_trap(runtime, uid, &three).await;
    runtime.stop(&three, Duration::from_millis(200)).await.expect("kills");
    let done = until(runtime, uid, "killed", |view| {
        view.containers.iter().any(|c| c.id == three && c.end.is_some())
    })
    .await;
    assert_eq!(
        done.containers
            .iter()
            .find(|c| c.id == three)
            .and_then(|c| c.end.as_ref())
            .map(|end| end.code),
        Some(137)
    );
    done
}

/// A resize changes the limits of a running container, if the runtime sets limits.
async fn limits_change(runtime: &dyn Runtime, uid: &str, container: &str) {
    let limits = Limits { cpu_shares: 512, cpu_quota: Some(50_000), memory_bytes: Some(64 << 20) };
    runtime.resize(container, limits).await.expect("changes the limits");
    let containers = view(runtime, uid).await.containers;
    let now = containers.iter().find(|one| one.id == container).expect("it is there").limits;
    if now.is_some() {
        let kept = |files| runtime_fixture::cgroup_value(container, files);
        assert_eq!(now, Some(limits));
        assert_eq!(kept(["memory.limit_in_bytes", "memory.max"]), Some(64 << 20));
        assert_eq!(kept(["cpu.cfs_quota_us", "cpu.max"]), Some(50_000));
    }
}

pub(crate) fn exec(command: &[&str], stdin: bool) -> ExecSpec {
    ExecSpec {
        command: command.iter().map(|&word| word.into()).collect(),
        stdin,
        tty: false,
        awaits_output: true,
    }
}

async fn bad_input(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("bad-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let no_program =
        ContainerSpec { command: vec!["/no/such/program".into()], ..shell(fixture, "np", "") };
    let made = runtime.create(&id, no_program).await.expect("creates");
    let error = runtime.start(&made).await.expect_err("there is no such program");
    assert!(
        error.to_string().contains("no such")
            || error.to_string().contains("not found")
            || error.to_string().contains("/no/such/program"),
        "{error}"
    );
    let failed =
        until(runtime, &uid, "the failed start is an end", |view| view.containers[0].end.is_some())
            .await;
    let end = failed.containers[0].end.clone().expect("an end");
    assert_eq!((end.code, end.reason.as_str()), (128, "StartError"));
    assert!(
        runtime.exec(&made, exec(&["true"], false)).await.is_err(),
        "an exec in what does not run"
    );
    let nobody = Some(Credentials { user: "u".into(), password: "p".into() });
    assert_matches!(runtime.pull("localhost:1/x:1", nobody).await, Err(RuntimeError::Pull(_)));
    runtime.remove("../../etc").await.expect("nothing is there");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Killing a shim stops its sandbox. Removing that sandbox does not affect its replacement.
async fn replacement(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("lost-{}", std::process::id());
    let lost = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let one = runtime
        .create(&lost, shell(fixture, "one", "while :; do sleep 0.05; done"))
        .await
        .expect("creates");
    runtime.start(&one).await.expect("starts");
    rt::sleep(Duration::from_millis(300)).await;
    runtime_fixture::kill_shim(&lost);
    let seen = until(runtime, &uid, "the sandbox is lost", |view| !view.ready).await;
    let one = &seen.containers[0];
    let end = seen.containers[0].end.clone().expect("an end");
    assert!(
        end.finished >= one.started.expect("a start") + Duration::from_millis(250),
        "it ended when its shim was lost: {one:?}"
    );
    let again = view(runtime, &uid).await.containers[0].end.clone();
    assert_eq!(again.map(|end| end.finished), Some(end.finished));
    runtime.stop_sandbox(&lost).await.expect("stops what is lost");
    assert!(view(runtime, &uid).await.ips.is_empty(), "its address is free");
    replace_and_remove(fixture, runtime, &uid, &lost).await;
}

/// The sandboxes of a pod share its cgroup, so the removal of a stopped one must leave it alone.
async fn replace_and_remove(fixture: &RuntimeFixture, runtime: &dyn Runtime, uid: &str, old: &str) {
    let next = SandboxSpec { attempt: 1, ..sandbox(fixture, uid) };
    let next = runtime.run_sandbox(next).await.expect("the next sandbox");
    let one = runtime
        .create(&next, shell(fixture, "one", "while :; do sleep 0.05; done"))
        .await
        .expect("creates");
    runtime.start(&one).await.expect("starts");
    runtime.remove_sandbox(old).await.expect("removes");
    rt::sleep(Duration::from_millis(200)).await;
    let left = runtime.list(Some(uid)).await.expect("lists");
    assert!(left.len() == 1 && left[0].ready && left[0].containers[0].end.is_none(), "{left:?}");
    runtime.remove_sandbox(&next).await.expect("removes");
}

/// A container gets its configured stop signal, even a real-time signal.
async fn stop_signal_is_used(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("signal-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let spec = with_trap(fixture, "one", "'exit 5' 37");
    let one = run(runtime, &id, ContainerSpec { stop_signal: "SIGRTMIN+3".into(), ..spec }).await;
    wait_for_trap(runtime, &uid, &one).await;
    runtime.stop(&one, Duration::from_secs(5)).await.expect("stops");
    let end = view(runtime, &uid).await.containers[0].end.clone();
    assert_eq!(end.map(|end| end.code), Some(5));
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Without `stdinOnce`, the end of a client's input ends its attach, but not the container's input.
async fn attach_ends_with_its_input(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("attach-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let spec = ContainerSpec { stdin: true, ..shell(fixture, "c", "exec cat") };
    let container = run(runtime, &id, spec).await;
    for lines in 1..=2 {
        let mut attached = runtime.attach(&container, true).await.expect("attaches");
        let input = [frame(0, b"typed\n"), frame(255, &[0])].concat();
        attached.write_all(&input).await.expect("writes");
        let ended = rt::timeout(Duration::from_secs(60), collect(attached)).await;
        assert_eq!(ended.expect("the attach ends").expect("collects").code, 0);
        until(runtime, &uid, "the container reads the input", |view| {
            let log = std::fs::read_to_string(&view.containers[0].log).expect("a log");
            log.matches("F typed\n").count() == lines
        })
        .await;
    }
    runtime.remove_sandbox(&id).await.expect("removes");
}

async fn forwarding(fixture: &RuntimeFixture, runtime: &dyn Runtime, port: u16) {
    let uid = format!("fwd-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let answer = "printf 'HTTP/1.0 200 OK\\r\\n\\r\\nHello from pod test on node n9.'";
    let script = format!("while :; do {answer} | nc -l -p {port}; done");
    let built_in = ContainerSpec {
        image: "rutter.dev/hello:latest".into(),
        command: vec![],
        env: vec![
            ("PORT".into(), port.to_string()),
            ("POD_NAME".into(), "test".into()),
            ("NODE_NAME".into(), "n9".into()),
        ],
        ..shell(fixture, "web", "")
    };
    let serve = if fixture.embedded() { built_in } else { shell(fixture, "web", &script) };
    let web = runtime.create(&id, serve).await.expect("creates");
    runtime.start(&web).await.expect("starts");
    let connect = || runtime.forward(&id, port);
    let mut stream = testing::eventually_async("the container listens", connect).await;
    stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("asks");
    let mut page = String::new();
    stream.read_to_string(&mut page).await.expect("reads");
    drop(stream);
    assert!(page.contains("Hello from pod test on node n9."), "{page}");
    assert!(runtime.forward(&id, 1).await.is_err(), "nobody listens there");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Neither containers nor clients can block the shim's single thread.
async fn shim_never_blocks(fixture: &RuntimeFixture, runtime: &dyn Runtime, shared_network: bool) {
    let uid = format!("patience-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let deaf =
        ContainerSpec { stdin: true, ..shell(fixture, "deaf", "while :; do sleep 0.05; done") };
    let deaf = runtime.create(&id, deaf).await.expect("creates");
    runtime.start(&deaf).await.expect("starts");
    // A client gets what a child writes after the command has exited. The shell needs /dev/null for
    // such a child, and the root of a plain process has none.
    let script = "mkdir -p /dev; : >/dev/null; (sleep 1; echo late) & exit 3";
    let late = exec(&["/bin/sh", "-c", script], false);
    let ended = collect(runtime.exec(&deaf, late).await.expect("execs")).await.expect("collects");
    assert_eq!((ended.code, &ended.stdout[..]), (3, &b"late\n"[..]));
    // A hook ends even if its child keeps writing to the pipe.
    let hook = ExecSpec { awaits_output: false, ..exec(&["/bin/sh", "-c", "yes & exit 4"], false) };
    let noise = runtime.exec(&deaf, hook).await.expect("execs");
    let ended = rt::timeout(Duration::from_secs(60), collect(noise))
        .await
        .expect("it ends")
        .expect("collects");
    assert_eq!(ended.code, 4);
    // A container that does not read stdin causes backpressure on the client.
    let mut typed = runtime.attach(&deaf, true).await.expect("attaches");
    let mut frame = vec![0, 0, 1, 0, 0];
    frame.resize(5 + 65_536, b'x');
    let mut taken = 0;
    while taken < 100
        && rt::timeout(Duration::from_millis(500), typed.write_all(&frame)).await.is_some()
    {
        taken += 1;
    }
    assert!(taken < 100, "6 MB were taken for a container that reads nothing");
    drop(typed);
    // A port that never accepts does not delay other requests.
    if shared_network {
        let (full, mut waiting) = full_port();
        let begun = rt::now();
        let (forwarded, output) = tokio::join!(runtime.forward(&id, full), async {
            rt::sleep(Duration::from_millis(100)).await;
            let output = collect(
                runtime
                    .exec(&deaf, exec(&["/bin/sh", "-c", "exit 6"], false))
                    .await
                    .expect("execs"),
            );
            output.await.map(|output| (output.code, rt::now().since(begun).as_secs() < 4))
        });
        assert_eq!(output, Ok((6, true)));
        assert!(forwarded.is_err_and(|error| error.to_string().contains("timed out")));
        waiting.clear();
    }
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A port with a full accept queue, so that connecting hangs. It stays open while the returned
/// descriptors exist.
fn full_port() -> (u16, Vec<std::os::fd::OwnedFd>) {
    use nix::sys::socket::{
        AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, bind, connect, getsockname, listen,
        socket,
    };
    use std::os::fd::AsRawFd as _;
    let open = || {
        socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_NONBLOCK, None)
            .expect("the kernel gives one")
    };
    let listener = open();
    bind(listener.as_raw_fd(), &SockaddrIn::new(127, 0, 0, 1, 0)).expect("binds");
    listen(&listener, Backlog::new(1).expect("a length")).expect("listens");
    let address: SockaddrIn = getsockname(listener.as_raw_fd()).expect("a name");
    let mut all = vec![listener];
    for _ in 0..8 {
        let waiting = open();
        let _ = connect(waiting.as_raw_fd(), &address);
        all.push(waiting);
    }
    (address.port(), all)
}

/// Disk work runs outside the async workers: the first poll only starts it.
async fn disk_work_is_offloaded(runtime: &dyn Runtime) {
    let mut look = runtime.image("rutter.dev/hello:latest");
    let first = look.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    assert!(first.is_pending());
    assert!(look.await.expect("asks").is_some());
}

/// Only an image that was pulled may be collected.
async fn removal_of_images(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let address = crate::registry::registry(crate::registry::image("app"), false).await;
    let pulled = format!("{address}/app:1");
    runtime.pull(&pulled, None).await.expect("pulls");
    for (name, pinned) in [(pulled.as_str(), false), (fixture.image(), true)] {
        let image = runtime.image(name).await.expect("asks");
        assert_eq!(image.map(|image| image.pinned), Some(pinned), "{name}");
    }
    for _ in 0..2 {
        runtime.remove_image(&pulled).await.expect("removes");
        assert_eq!(runtime.image(&pulled).await.expect("asks"), None);
    }
}

/// Every file that the node mounts for writing counts as the pod's.
async fn writable_files(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let spec = sandbox(fixture, &format!("files-{}", std::process::id()));
    let id = runtime.run_sandbox(spec.clone()).await.expect("a sandbox");
    let script = "for file in /etc/hosts /etc/hostname /etc/resolv.conf /dev/termination-log; do \
        head -c 1048576 /dev/zero > $file; done";
    let termination_path = "/dev/termination-log".into();
    run(runtime, &id, ContainerSpec { termination_path, ..shell(fixture, "c", script) }).await;
    until(runtime, &spec.uid, "ends", |view| view.containers[0].end.is_some()).await;

    let mut usage = runtime.disk_usage(&spec.uid).await.expect("measures");
    usage.merge(Directory::new(fixture.dir()).used(&Default::default(), &spec.log_dir));
    assert_eq!(usage.bytes() >> 20, 4, "{usage:?}");
    runtime.remove_sandbox(&id).await.expect("removes");
}

async fn check_runtime(fixture: RuntimeFixture, port: u16) {
    contracts::runtime::check(&fixture).await;
    let runtime: Arc<dyn Runtime> = fixture.open().await.expect("opens").into();
    runtime_streams::check(&fixture, &runtime).await;
    output_and_signals(&fixture, &*runtime).await;
    usage(&fixture, &*runtime).await;
    bad_input(&fixture, &*runtime).await;
    if fixture.embedded() {
        disk_work_is_offloaded(&*runtime).await;
        replacement(&fixture, &*runtime).await;
        stop_signal_is_used(&fixture, &*runtime).await;
        attach_ends_with_its_input(&fixture, &*runtime).await;
        shim_never_blocks(&fixture, &*runtime, !runtime.info().pod_network).await;
    }
    if !runtime.info().plain_processes {
        isolation::devices(&fixture, &*runtime).await;
        isolation::limits(&fixture, &*runtime).await;
        isolation::pod_limits(&fixture, &*runtime).await;
        isolation::security_context(&fixture, &*runtime).await;
        isolation::names(&fixture, &*runtime).await;
        isolation::termination_messages(&fixture, &*runtime).await;
        writable_files(&fixture, &*runtime).await;
        isolation::sub_paths(&fixture, &*runtime).await;
        crate::nested_volumes::check(&fixture, &*runtime).await;
        isolation::shared_processes(&fixture, &*runtime).await;
        isolation::target(&fixture, &*runtime).await;
        isolation::propagation(&fixture, &*runtime).await;
    }
    forwarding(&fixture, &*runtime, port).await;
    removal_of_images(&fixture, &*runtime).await;
    fixture.clean().await;
}

#[tokio::test]
async fn processes() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    check_runtime(fixture, 18_231).await;
}

#[tokio::test]
async fn oci() {
    let Some(fixture) = RuntimeFixture::oci() else { return };
    check_runtime(fixture, 8080).await;
}

#[tokio::test]
async fn oci_meets_the_expectations_of_programs_and_protects_the_host() {
    let Some(fixture) = RuntimeFixture::oci() else { return };
    let runtime = fixture.open().await.expect("opens");
    isolation::programs::environment(&fixture, &*runtime).await;
    isolation::programs::failed_starts(&fixture, &*runtime).await;
    isolation::host_files::devices(&fixture, &*runtime).await;
    isolation::host_files::hanging_runtime(&fixture, &*runtime).await;
    isolation::host_files::executables(&fixture).await;
    fixture.clean().await;
}

#[tokio::test]
async fn containerd() {
    let Some(fixture) = RuntimeFixture::containerd().await else { return };
    check_runtime(fixture, 8080).await;
}

#[tokio::test]
async fn containerd_keeps_a_sandbox_when_its_predecessor_is_removed() {
    let Some(fixture) = RuntimeFixture::containerd().await else { return };
    let runtime = fixture.open().await.expect("opens");
    let uid = format!("replaced-{}", std::process::id());
    let old = runtime.run_sandbox(sandbox(&fixture, &uid)).await.expect("a sandbox");
    runtime.stop_sandbox(&old).await.expect("stops");
    replace_and_remove(&fixture, &*runtime, &uid, &old).await;
}

/// `make systemd-test` runs pods with this driver.
#[tokio::test]
async fn containerd_with_the_systemd_driver_is_refused_without_systemd() {
    if !Containerd::is_supported() {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let containerd = Containerd::start_with_options(dir.path(), false, "SystemdCgroup = true");
    let containerd = containerd.await.expect("containerd starts");

    let refusal = Cri::open(&containerd.socket(), None).await.err();
    if std::path::Path::new("/run/systemd/system").exists() {
        assert_matches!(refusal, None);
    } else {
        assert_matches!(refusal, Some(RuntimeError::Config(text)) if text.contains("Systemd"));
    }
}

#[tokio::test]
async fn a_sandbox_with_an_unreadable_record_does_not_count_as_gone() {
    let Some(fixture) = RuntimeFixture::process() else { return };
    let runtime = fixture.open().await.expect("opens");
    let record = fixture.dir().join("sandboxes/a-1").join(node_linux::shim::protocol::SANDBOX_FILE);
    std::fs::create_dir_all(&record).expect("a directory blocks the file");

    assert!(runtime.list(Some("a")).await.is_err());
    assert!(runtime.remove_sandbox("a-1").await.is_err());
    assert!(runtime.list(Some("b")).await.is_ok(), "other pods are not affected");
    assert!(fixture.open().await.is_ok() && record.exists(), "a restart keeps the sandbox");
}
