//! Tests that root in an unprivileged container cannot change files of the host.
use crate::runtime_fixture::{self, RuntimeFixture};
use crate::runtimes::{exec, output, run, sandbox, shell};
use node::runtime::{ContainerSpec, Mount, Runtime, SandboxSpec};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;

/// `/proc/PID/exe` gives no way to change the runtime (CVE-2019-5736) or the shim.
pub(crate) async fn executables(fixture: &RuntimeFixture) {
    let marker = fixture.dir().join("marker-runtime");
    std::fs::copy("/usr/sbin/runc", &marker).expect("copies");
    let mode = |path: &Path| std::fs::metadata(path).expect("it exists").mode() & 0o7777;
    let before = mode(&marker);
    let flag = format!("marker={}", marker.display());
    let runtime = &*fixture.open_with_handlers(&[&flag]).await.expect("opens");

    let spec = SandboxSpec {
        share_processes: true,
        runtime_handler: Some("marker".into()),
        ..sandbox(fixture, &format!("executables-{}", std::process::id()))
    };
    let id = runtime.run_sandbox(spec).await.expect("a sandbox");
    // An attacker's image would have the runtime's libraries.
    let libraries = ["/lib", "/lib64"].into_iter().filter(|dir| Path::new(dir).exists());
    let mount = |dir: &str| Mount {
        source: dir.into(),
        target: dir.into(),
        read_only: true,
        ..Mount::default()
    };
    let spec = ContainerSpec {
        mounts: libraries.map(mount).collect(),
        capabilities_add: vec!["SYS_PTRACE".into()],
        ..shell(fixture, "c", "exec sleep 600")
    };
    let container = run(runtime, &id, spec).await;

    // The runtime's copy waits for a reader of its log.
    output(runtime, &container, "mkfifo /tmp/pipe").await;
    let copy = exec(&["/proc/self/exe", "--log", "/tmp/pipe", "list"], false);
    let _waiting = runtime.exec(&container, copy).await.expect("execs");
    let attack = "until file=$(grep -l '[/]tmp/pipe' /proc/[0-9]*/cmdline); do sleep 0.05; done; \
        exe=${file%/*}/exe; stat -L -c %s $exe; chmod 4777 $exe";
    let size = std::fs::metadata(&marker).expect("it exists").len();
    assert_eq!(output(runtime, &container, attack).await, format!("{size}\n"));
    assert_eq!(mode(&marker), before);

    // Other tests use the shim's file, so this attack keeps the mode.
    let attack = format!("chmod {:o} /proc/1/exe 2>&1", mode(&runtime_fixture::shim()));
    let printed = output(runtime, &container, &attack).await;
    assert!(printed.contains("Read-only file system"), "{printed}");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A process without input does not get the host's `/dev/null`, and an image whose `/dev` is a
/// symlink does not start (CVE-2026-41579).
pub(crate) async fn devices(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("host-devices-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let container = run(runtime, &id, shell(fixture, "input", "exec sleep 600")).await;
    let null = std::fs::metadata("/dev/null").expect("it exists");
    let inodes = output(runtime, &container, "stat -L -c %d:%i /proc/self/fd/0 /proc/1/fd/0").await;
    assert_eq!(inodes.lines().count(), 2, "{inodes}");
    assert!(inodes.lines().all(|inode| inode != format!("{}:{}", null.dev(), null.ino())));

    let victim = fixture.dir().join("victim");
    std::fs::create_dir(&victim).expect("creates");
    std::fs::write(victim.join("ptmx"), "marker").expect("writes");
    let container = runtime.create(&id, shell(fixture, "link", "")).await.expect("creates");
    // The writable layer stands in for the image's top layer.
    let bundle = fixture.dir().join("sandboxes").join(&id).join("c").join(&container);
    symlink(&victim, bundle.join("upper/dev")).expect("links");
    let started = runtime.start(&container).await;
    assert_eq!(std::fs::read_to_string(victim.join("ptmx")).expect("it exists"), "marker");
    assert_eq!(std::fs::read_dir(&victim).expect("lists").count(), 1);
    assert!(started.is_err_and(|error| error.to_string().contains("/dev in the image")));
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// A container that makes the runtime hang blocks neither other containers nor its pod's removal.
pub(crate) async fn hanging_runtime(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let uid = format!("hanging-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let hostile = run(runtime, &id, shell(fixture, "hostile", "exec sleep 600")).await;
    output(runtime, &hostile, "mkfifo /etc/passwd").await;

    let (hung, ()) = tokio::join!(runtime.exec(&hostile, exec(&["true"], false)), async {
        let other = run(runtime, &id, shell(fixture, "other", "exec sleep 600")).await;
        assert_eq!(output(runtime, &other, "echo served").await, "served\n");
        runtime.remove_sandbox(&id).await.expect("removes");
    });
    // A newer runtime may not open the pipe at all.
    assert!(!hung.is_err_and(|error| error.to_string().contains("in time")));
}
