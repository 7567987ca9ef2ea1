//! Tests what programs expect of a container runtime, although no specification asks for it.
use super::run_script;
use crate::runtime_fixture::RuntimeFixture;
use crate::runtimes::{exec, output, run, sandbox, shell};
use contracts::runtime::until;
use node::runtime::exec_output::collect;
use node::runtime::{ContainerSpec, ExecSpec, Mount, Runtime};
use std::os::unix::fs::PermissionsExt as _;

/// A user who is not in the image can open the standard streams by name and has a `HOME`. No signal
/// is ignored, so `yes | head` ends.
pub(crate) async fn environment(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let script = "echo out > /dev/stdout; echo > /dev/stderr && echo err; [ -n \"$HOME\" ] && echo \
        home; cat /dev/stdin && echo input; \
        yes | head -n 1";
    let mut lines =
        run_script(fixture, runtime, "streams", script, |spec| spec.user = Some(101)).await;
    lines.retain(|line| !line.is_empty());
    assert_eq!(lines, ["out", "err", "home", "input", "y"]);

    let uid = format!("user-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    let spec = ContainerSpec {
        command: vec!["sleep".into(), "600".into()],
        user: Some(101),
        working_dir: "/new/directory".into(),
        tty: true,
        ..shell(fixture, "c", "")
    };
    let container = run(runtime, &id, spec).await;
    assert_eq!(output(runtime, &container, script).await, "out\nerr\nhome\ninput\ny\n");
    let facts = "pwd; grep SigIgn /proc/1/status; stat -c %u /dev/pts/0";
    assert_eq!(
        output(runtime, &container, facts).await,
        "/new/directory\nSigIgn:\t0000000000000000\n101\n"
    );
    let terminal = ExecSpec { tty: true, ..exec(&["sh", "-c", "echo $TERM > $(tty)"], true) };
    let printed = collect(runtime.exec(&container, terminal).await.expect("execs")).await;
    assert_eq!(printed.expect("collects").stdout, b"xterm\r\n");
    runtime.remove_sandbox(&id).await.expect("removes");
}

/// The status or the log of a container that cannot start has the path and the system's error.
pub(crate) async fn failed_starts(fixture: &RuntimeFixture, runtime: &dyn Runtime) {
    let programs = fixture.dir().join("programs");
    std::fs::create_dir(&programs).expect("creates");
    for (name, text) in [("format", "\0\0\0\0"), ("script", "#!/no/interpreter\n")] {
        std::fs::write(programs.join(name), text).expect("writes");
        std::fs::set_permissions(programs.join(name), std::fs::Permissions::from_mode(0o755))
            .expect("sets");
    }

    let uid = format!("failed-{}", std::process::id());
    let id = runtime.run_sandbox(sandbox(fixture, &uid)).await.expect("a sandbox");
    for (name, target, path, cause) in [
        ("format", "/p", "/p/format", "exec format error"),
        ("script", "/p", "/p/script", "no such file or directory"),
        ("missing", "/p", "/p/missing", "no such file or directory"),
        ("mount", "/bin/busybox/p", "bin/busybox", "not a directory"),
    ] {
        let spec = ContainerSpec {
            command: vec![format!("/p/{name}")],
            mounts: vec![Mount {
                source: programs.clone(),
                target: target.into(),
                ..Mount::default()
            }],
            termination_log: true,
            ..shell(fixture, name, "")
        };
        let container = runtime.create(&id, spec).await.expect("creates");
        // The runtime notices some of these failures only after the start.
        let _ = runtime.start(&container).await;
        let view = until(runtime, &uid, "ends", |view| view.containers[0].end.is_some()).await;
        let message = view.containers[0].end.as_ref().expect("an end").message.to_lowercase();
        assert!(message.contains(path) && message.contains(cause), "{name}: {message}");
        runtime.remove(&container).await.expect("removes");
    }
    runtime.remove_sandbox(&id).await.expect("removes");
}
