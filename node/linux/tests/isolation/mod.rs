//! Tests container isolation through the `Runtime` interface.
pub(crate) mod host_files;
pub(crate) mod programs;

use crate::runtime_fixture::{RuntimeFixture, cgroup_file, cgroup_value};
use crate::runtimes::{exec, sandbox, shell};
use contracts::runtime::until;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use node::pod::env::Sources;
use node::pod::resources::Limits;
use node::pod::spec::Pod;
use node::runtime::exec_output::collect;
use node::runtime::{
    Confinement, ContainerSpec, Dns, Mount, Propagation, Runtime, RuntimeError, SandboxSpec,
};
use node::volume::Volumes as _;
use node_linux::volume::Directory;
use serde_json::json;
use std::assert_matches;
use std::time::Duration;

/// Runs `script` in a new container and returns its output lines.
async fn run_script(
    fixture: &RuntimeFixture,
    runtime: &dyn Runtime,
    name: &str,
    script: &str,
    change: fn(&mut ContainerSpec),
) -> Vec<String> {
    let uid = format!("{name}-{}", std::process::id());
    let mut spec = shell(fixture, name, script);
    change(&mut spec);
    let sandbox = SandboxSpec { privileged: spec.privileged, ..sandbox(fixture, &uid) };
    let id = runtime.run_sandbox(sandbox).await.expect("a sandbox");
    let made = runtime.create(&id, spec).await.expect("creates");
    runtime.start(&made).await.expect("starts");
    let done =
        until(runtime, &uid, "ends", |view| view.containers.iter().any(|one| one.end.is_some()))
            .await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    runtime.remove_sandbox(&id).await.expect("removes");
    log.lines().filter_map(|line| line.splitn(4, ' ').nth(3)).map(str::to_owned).collect()
}

/// Root in a container cannot reach the machine's disks and memory.
pub(super) async fn devices(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let script = "for place in /dev /tmp; do mknod $place/disk b 7 0; mknod $place/log c 1 11; \
        for name in disk log; do head -c 1 $place/$name > /dev/null 2>&1 || echo closed; done; \
        done; \
        head -c 3 /dev/zero | wc -c; head -c 3 /dev/urandom | wc -c; ls /dev/loop0 > /dev/null \
        2>&1 || echo none";
    let closed = ["closed"; 4];
    assert_eq!(
        run_script(fixture, runtime, "devices", script, |_| ()).await,
        [&closed[..], &["3", "3", "none"]].concat()
    );
    let open = run_script(
        fixture,
        runtime,
        "machine",
        "head -c 1 /dev/kmsg > /dev/null 2>&1; : < /dev/kmsg && echo open",
        |spec| spec.privileged = true,
    );
    assert_eq!(open.await, ["open"]);
}

/// A container can read its limits in `/sys/fs/cgroup`, but cannot change them.
pub(super) async fn limits(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let script = "cd /sys/fs/cgroup; cat memory.max memory/memory.limit_in_bytes 2> /dev/null; \
        for file in memory.max memory/memory.limit_in_bytes; do [ ! -e $file ] || (echo 1 > $file) \
        2> /dev/null || echo kept; done";
    let limited =
        run_script(fixture, runtime, "limits", script, |spec| spec.memory_bytes = Some(64 << 20));
    assert_eq!(limited.await, ["67108864", "kept"]);
    if fixture.embedded() {
        let processes = "cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2> /dev/null";
        let most = node_linux::limits::CONTAINER_PROCESSES_MAX.to_string();
        assert_eq!(run_script(fixture, runtime, "processes", processes, |_| ()).await, [most]);
        exhaustion(fixture, runtime).await;
    }
}

/// A pod's cgroup has the pod-level limits and the sum of its containers' CPU shares.
pub(super) async fn pod_limits(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("whole-{}", std::process::id());
    let limits = Limits { memory_bytes: Some(64 << 20), ..Limits::default() };
    let id = runtime
        .run_sandbox(SandboxSpec { limits, ..sandbox(fixture, &uid) })
        .await
        .expect("a sandbox");
    for name in ["one", "two"] {
        let spec = ContainerSpec {
            cpu_shares: 512,
            ..shell(fixture, name, "while :; do sleep 0.05; done")
        };
        let made = runtime.create(&id, spec).await.expect("creates");
        runtime.start(&made).await.expect("starts");
    }
    let pod = format!("pod{uid}");
    assert_eq!(cgroup_value(&pod, ["memory.limit_in_bytes", "memory.max"]), Some(64 << 20));
    // 1024 shares of version 1 are a weight of 39 on version 2.
    assert_matches!(cgroup_value(&pod, ["cpu.shares", "cpu.weight"]), Some(1_024 | 39));
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A fork bomb and a memory leak are stopped at the container's limits.
async fn exhaustion(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("exhaustion-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    // Each process waits for a writer of the pipe. The inner shell ends when it cannot fork.
    let forks = "cd /sys/fs/cgroup; [ -e pids.max ] || cd pids; until grep -qx 50 pids.max; do \
        sleep 0.05; done; mkfifo /tmp/pipe; \
        (while :; do : < /tmp/pipe & echo; done) > /tmp/forks 2> /tmp/error; \
        while read -r line; do forks=$((forks + 1)); done < /tmp/forks; read -r line < /tmp/error; \
        echo $forks $line";
    // `tail` keeps the last line, and this one does not end.
    let memory = ContainerSpec {
        memory_bytes: Some(16 << 20),
        ..shell(fixture, "memory", "exec tail /dev/zero")
    };
    let mut made = Vec::new();
    for spec in [shell(fixture, "forks", forks), memory] {
        let container = runtime.create(&id, spec).await.expect("creates");
        runtime.start(&container).await.expect("starts");
        made.push(container);
    }
    // Reaching the real limit would take minutes in an emulated machine.
    std::fs::write(cgroup_file(&made[0], &["pids.max"]).expect("a limit"), "50")
        .expect("lowers it");
    let done =
        until(runtime, &uid, "end", |view| view.containers.iter().all(|one| one.end.is_some()))
            .await;
    let of = |id: &String| done.containers.iter().find(|one| one.id == *id).expect("it is there");
    let log = std::fs::read_to_string(&of(&made[0]).log).expect("a log");
    // The two shells are processes too.
    assert!(log.contains(" stdout F 48 ") && log.contains("can't fork"), "{log}");
    let end = of(&made[1]).end.clone().expect("an end");
    assert_eq!((end.code, end.reason.as_str()), (137, "OOMKilled"));
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// The pod's user, groups, capabilities and seccomp filter apply to the container and to an exec.
pub(super) async fn security_context(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let script = "id -u; id -G; grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/self/status | cut -f \
        2; unshare -U true 2> /dev/null || echo no";
    let strict = run_script(fixture, runtime, "rights", script, |spec| {
        spec.user = Some(1_000);
        spec.group = Some(1_001);
        spec.groups = vec![2_000];
        spec.no_new_privileges = true;
        spec.capabilities_drop = vec!["ALL".into()];
        spec.seccomp = Some(Confinement::RuntimeDefault);
    });
    assert_eq!(strict.await, ["1000", "1001 2000", "0000000000000000", "1", "2", "no"]);

    let uid = format!("filter-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let spec = ContainerSpec {
        seccomp: Some(Confinement::RuntimeDefault),
        ..shell(fixture, "c", "while :; do sleep 0.05; done")
    };
    let made = runtime.create(&id, spec).await.expect("creates");
    runtime.start(&made).await.expect("starts");
    let script = "for process in self 1; do grep -E '^(CapEff|CapBnd|Seccomp):' \
        /proc/$process/status | cut -f 2; cat /proc/$process/cgroup; done";
    let output =
        collect(runtime.exec(&made, exec(&["/bin/sh", "-c", script], false)).await.expect("execs"))
            .await;
    let output = String::from_utf8(output.expect("collects").stdout).expect("text");
    let lines: Vec<&str> = output.lines().collect();
    let (of_exec, of_container) = lines.split_at(lines.len() / 2);
    assert_eq!(
        (of_exec[2], of_exec),
        ("2", of_container),
        "an exec has the rights and the cgroup of its container"
    );
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// With `FallbackToLogsOnError`, the end of the log becomes the termination message.
pub(super) async fn termination_messages(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("words-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let table = [
        ("log", "echo port is taken >&2; exit 4", true, "port is taken\n"),
        (
            "file",
            "echo noise; echo disk is full > /dev/termination-log; exit 3",
            true,
            "disk is full\n",
        ),
        ("fine", "echo no error", true, ""),
        ("silent", "cat /proc/self/oom_score_adj > /dev/termination-log; exit 4", false, "897\n"),
    ];
    for (index, (name, script, termination_log, message)) in (0..).zip(table) {
        let termination_path = "/dev/termination-log".into();
        // A lower OOM score than the previous container's must not prevent the start.
        let oom_score = 900 - index;
        let spec = ContainerSpec {
            termination_log,
            termination_path,
            oom_score,
            ..shell(fixture, name, script)
        };
        let made = runtime.create(&id, spec).await.expect("creates");
        runtime.start(&made).await.expect("starts");
        let ended = |view: &node::runtime::SandboxView| {
            view.containers.iter().find(|one| one.name == name).and_then(|one| one.end.clone())
        };
        let view = until(runtime, &uid, "ends", |view| ended(view).is_some()).await;
        assert_eq!(ended(&view).map(|end| end.message).as_deref(), Some(message), "{name}");
    }
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Hostname, `/etc/hosts` and `resolv.conf`, with and without `hostNetwork`.
pub(super) async fn names(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    for host_network in [false, true] {
        let uid = format!("names-{host_network}-{}", std::process::id());
        let dns = Dns {
            servers: vec!["10.244.0.1".into(), "192.0.2.53".into()],
            searches: vec!["d.svc.cluster.local".into(), "lan".into()],
            options: vec!["ndots:5".into(), "edns0".into()],
        };
        let machine = nix::unistd::gethostname()
            .ok()
            .and_then(|name| name.into_string().ok())
            .expect("a name");
        let spec = SandboxSpec {
            host_network,
            hostname: if host_network { String::new() } else { "web-0".into() },
            names: vec!["web-0.web.d.svc.cluster.local".into(), "web-0".into()],
            host_aliases: vec![("192.0.2.7".into(), vec!["old.lan".into(), "old".into()])],
            dns,
            ..sandbox(fixture, &uid)
        };
        let id = runtime.run_sandbox(spec).await.expect("a sandbox");
        let script = "echo $(hostname); echo $(sort /etc/resolv.conf); grep -c localhost \
            /etc/hosts > /dev/null && echo localhost; \
            grep old.lan /etc/hosts; grep web-0 /etc/hosts";
        let made = runtime.create(&id, shell(fixture, "c", script)).await.expect("creates");
        runtime.start(&made).await.expect("starts");
        let done = until(runtime, &uid, "ends", |view| {
            view.containers.iter().any(|one| one.end.is_some())
        })
        .await;
        let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
        runtime.remove_sandbox(&id).await.expect("removes");
        let output: Vec<&str> = log.lines().filter_map(|line| line.splitn(4, ' ').nth(3)).collect();
        let resolver = "nameserver 10.244.0.1 nameserver 192.0.2.53 options ndots:5 edns0 search \
            d.svc.cluster.local lan";
        let own = done.ips.first().map(|ip| format!("{ip}\tweb-0.web.d.svc.cluster.local\tweb-0"));
        let own = own.filter(|_| !host_network);
        let hostname = if host_network { machine.as_str() } else { "web-0" };
        let expected = [hostname, resolver, "localhost", "192.0.2.7\told.lan\told"]
            .into_iter()
            .chain(own.as_deref());
        assert_eq!(output, expected.collect::<Vec<_>>());
    }
}

/// A `subPath` mount works even though it is bound after the sandbox has started.
pub(super) async fn sub_paths(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let volumes = Directory::new(fixture.dir());
    let uid = format!("parts-{}", std::process::id());
    let pod = Pod::read(&json!({
        "metadata": {"name": "p", "namespace": "d", "uid": uid},
        "spec": {
            "volumes": [{"name": "v", "emptyDir": {}}],
            "containers": [{
                "name": "c",
                "volumeMounts": [
                    {"name": "v", "mountPath": "/whole"},
                    {"name": "v", "mountPath": "/part", "subPath": "a/b"},
                ],
            }],
        },
    }));
    let pod = pod.expect("a pod");
    volumes.make(&pod, &Sources::default()).expect("made");
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let mounts = volumes.mounts(&pod, &pod.spec.containers[0], &[]).expect("mounts");
    let spec = ContainerSpec {
        mounts,
        ..shell(fixture, "c", "echo here > /part/file; exec cat /whole/a/b/file")
    };
    let made = runtime.create(&id, spec).await.expect("creates");
    runtime.start(&made).await.expect("starts");
    let done =
        until(runtime, &uid, "ends", |view| view.containers.iter().any(|one| one.end.is_some()))
            .await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    assert!(log.trim_end().ends_with(" stdout F here"), "{log}");
    runtime.remove_sandbox(&id).await.expect("removes");
    volumes.remove(&uid).expect("removes");
    volumes.release().expect("releases");
}

/// Containers in a shared PID namespace see each other's processes and stop independently.
pub(super) async fn shared_processes(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("shared-{}", std::process::id());
    let spec = SandboxSpec { share_processes: true, ..sandbox(fixture, &uid) };
    let id = runtime.run_sandbox(spec).await.expect("a sandbox");
    let script = "until pidof tail > /dev/null; do sleep 0.05; done; [ $$ = 1 ] || echo seen; ls \
        /proc/1/root/ 2> /dev/null | grep etc";
    for (name, script) in [("looks", script), ("runs", "exec tail -f /dev/null")] {
        let made = runtime.create(&id, shell(fixture, name, script)).await.expect("creates");
        runtime.start(&made).await.expect("starts");
    }
    let done = until(runtime, &uid, "ends", |view| view.containers[0].end.is_some()).await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    assert!(log.contains(" stdout F seen\n"), "{log}");
    if fixture.embedded() {
        assert_eq!(log.lines().count(), 1, "the first process shows nothing of the machine: {log}");
    }
    assert!(done.containers[1].end.is_none(), "the other runs on");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A container sees the processes of its target. It cannot be created unless the target is running.
pub(super) async fn target(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("target-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let script = "until pidof tail > /dev/null; do sleep 0.05; done; ls /proc/1/root/etc > \
        /dev/null && echo seen";
    let debugger = || ContainerSpec { target: "runs".into(), ..shell(fixture, "looks", script) };
    assert_matches!(runtime.create(&id, debugger()).await, Err(RuntimeError::Config(_)));
    for spec in [shell(fixture, "runs", "exec tail -f /dev/null"), debugger()] {
        let made = runtime.create(&id, spec).await.expect("creates");
        runtime.start(&made).await.expect("starts");
    }
    let done = until(runtime, &uid, "ends", |view| view.containers[0].end.is_some()).await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    assert!(log.ends_with(" stdout F seen\n") && done.containers[1].end.is_none(), "{log}");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// Later mounts propagate according to `mountPropagation`.
pub(super) async fn propagation(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let source = fixture.dir().join("propagation");
    let none = None::<&str>;
    for name in ["in", "out"] {
        std::fs::create_dir_all(source.join(name)).expect("made");
    }
    mount(Some(&source), &source, none, MsFlags::MS_BIND, none).expect("binds");
    mount(none, &source, none, MsFlags::MS_SHARED, none).expect("shares");
    let uid = format!("ways-{}", std::process::id());
    let spec = SandboxSpec { privileged: true, ..sandbox(fixture, &uid) };
    let id = runtime.run_sandbox(spec).await.expect("a sandbox");
    let ways = [
        ("/none", Propagation::None),
        ("/from", Propagation::HostToContainer),
        ("/both", Propagation::Bidirectional),
    ];
    let mounts = ways.map(|(target, propagation)| Mount {
        source: source.clone(),
        target: target.into(),
        propagation,
        ..Mount::default()
    });
    // The container sees a volume within the shared one.
    let inner = fixture.dir().join("inner");
    std::fs::create_dir_all(inner.join("own")).expect("made");
    let mut mounts = Vec::from(mounts);
    mounts.push(Mount { source: inner, target: "/both/inner".into(), ..Mount::default() });
    let script = "[ -e /both/inner/own ] && \
        mount -t tmpfs x /both/in && : > /both/in/made; until [ -e /from/out/made ]; do \
        sleep 0.05; done; \
        [ -e /none/out/made ] || echo private";
    let spec = ContainerSpec { mounts, privileged: true, ..shell(fixture, "c", script) };
    let made = runtime.create(&id, spec).await.expect("creates");
    runtime.start(&made).await.expect("starts");
    // A timeout must not panic here, because the mounts would stay.
    for _ in 0..2_400 {
        if source.join("in/made").exists() {
            break;
        }
        rt::sleep(Duration::from_millis(25)).await;
    }
    let seen = source.join("in/made").exists();
    let has_leaked = source.join("inner/own").exists();
    mount(Some("x"), &source.join("out"), Some("tmpfs"), MsFlags::empty(), none).expect("mounts");
    std::fs::write(source.join("out/made"), "").expect("writes");
    let done = until(runtime, &uid, "ends", |view| view.containers[0].end.is_some()).await;
    let log = std::fs::read_to_string(&done.containers[0].log).expect("a log");
    runtime.remove_sandbox(&id).await.expect("removes");
    for namespace in [source.join("in"), source.join("inner"), source.join("out"), source] {
        let _ = umount2(&namespace, MntFlags::MNT_DETACH);
    }
    assert!(seen && log.ends_with(" stdout F private\n"), "{seen} {log}");
    assert_eq!(has_leaked, runtime.info().name == "cri", "only containerd lets that volume out");
}

#[tokio::test]
#[ignore = "needs a kernel with AppArmor: tools/scripts/cgroup2 runs it"]
async fn app_armor_confines_a_container_that_may_mount() {
    let Some(fixture) = RuntimeFixture::oci() else { return };
    let runtime = fixture.open().await.expect("opens");
    let script = "cat /proc/self/attr/current; mount -t tmpfs a /tmp 2> /dev/null || echo refused";
    let free = run_script(&fixture, &*runtime, "free", script, |spec| spec.privileged = true);
    assert_eq!(free.await, ["unconfined"]);
    let confined = ["rutter-default (enforce)", "refused"];
    let default = run_script(&fixture, &*runtime, "default", script, |spec| {
        spec.app_armor = Some(Confinement::RuntimeDefault);
    });
    assert_eq!(default.await, confined);
    assert_eq!(run_script(&fixture, &*runtime, "unnamed", script, |_| ()).await, confined);
    let unconfined = run_script(&fixture, &*runtime, "unconfined", script, |spec| {
        spec.app_armor = Some(Confinement::Unconfined);
    });
    assert_eq!(unconfined.await, ["unconfined", "refused"]);
    let named = run_script(&fixture, &*runtime, "named", script, |spec| {
        spec.privileged = true;
        spec.app_armor = Some(Confinement::Localhost("rutter-default".into()));
    });
    assert_eq!(named.await, confined);

    let id = runtime.run_sandbox(sandbox(&fixture, "missing")).await.expect("a sandbox");
    let mut spec = shell(&fixture, "missing", script);
    spec.app_armor = Some(Confinement::Localhost("missing".into()));
    let refusal = runtime.create(&id, spec).await.expect_err("no such profile");
    assert!(refusal.to_string().contains("apparmor profile not found"), "{refusal}");
    runtime.remove_sandbox(&id).await.expect("removes");
    fixture.clean().await;
}
