//! The contract of `Runtime`. `runtimes.rs` runs it on each real runtime, and the simulation crate
//! on the simulated one.
use node::pod::resources::Limits;
use node::runtime::{ContainerSpec, ExecSpec, Runtime, RuntimeError, SandboxSpec, SandboxView};
use std::assert_matches;
use std::time::Duration;
use testing::{eventually_async, seen};

const LIMITS: Limits =
    Limits { cpu_shares: 512, cpu_quota: Some(50_000), memory_bytes: Some(64 << 20) };

/// A machine with a runtime and one image.
pub trait Host {
    /// Opens the runtime, as a starting agent does.
    async fn connect(&self) -> Box<dyn Runtime>;
    /// Equal names give equal uids.
    fn sandbox(&self, name: &str) -> SandboxSpec;
    /// A container that exits with this code, or else runs until it is killed.
    fn container(&self, name: &str, exit_code: Option<i32>) -> ContainerSpec;
}

pub async fn check(host: &impl Host) {
    let runtime = host.connect().await;
    exit_codes(host, &*runtime).await;
    stopping_and_listing(host, &*runtime).await;
    unknown_names(host, &*runtime).await;
    restart_of_the_agent(host, runtime).await;
}

pub async fn view(runtime: &dyn Runtime, uid: &str) -> SandboxView {
    runtime.list(Some(uid)).await.expect("lists").pop().expect("the sandbox")
}

pub async fn until(
    runtime: &dyn Runtime,
    uid: &str,
    what: &str,
    holds: impl Fn(&SandboxView) -> bool,
) -> SandboxView {
    eventually_async(what, || async { seen(view(runtime, uid).await, &holds) }).await
}

async fn run(runtime: &dyn Runtime, sandbox: &str, spec: ContainerSpec) -> String {
    let id = runtime.create(sandbox, spec).await.expect("creates");
    runtime.start(&id).await.expect("starts");
    id
}

async fn exec(runtime: &dyn Runtime, container: &str) -> Result<(), RuntimeError> {
    runtime
        .exec(container, ExecSpec { command: vec!["true".into()], ..ExecSpec::default() })
        .await
        .map(drop)
}

fn exits(view: &SandboxView) -> Vec<Option<(i32, &str)>> {
    view.containers
        .iter()
        .map(|one| one.end.as_ref().map(|end| (end.code, end.reason.as_str())))
        .collect()
}

async fn exit_codes(host: &impl Host, runtime: &dyn Runtime) {
    let pod = host.sandbox("exit");
    let id = runtime.run_sandbox(pod.clone()).await.expect("a sandbox");
    let up = view(runtime, &pod.uid).await;
    assert!(up.ready && up.containers.is_empty(), "{up:?}");
    assert_eq!((&up.id, &up.name, &up.namespace), (&id, &pod.name, &pod.namespace));
    assert_eq!(up.ips.is_empty(), !runtime.info().pod_network);

    let resources = serde_json::json!({"requests": {"cpu": "1m"}});
    let spec =
        ContainerSpec { attempt: 3, level: 2, round: 1, resources, ..host.container("b", Some(7)) };
    let failing = runtime.create(&id, spec.clone()).await.expect("creates");
    let created = view(runtime, &pod.uid).await.containers.remove(0);
    assert_eq!((&created.id, created.started, created.end), (&failing, None, None));
    assert_eq!(
        (created.name, created.attempt, created.level, created.round, created.resources),
        (spec.name, 3, 2, 1, spec.resources)
    );
    assert_eq!((created.image, created.log), (spec.image, pod.log_dir.join(spec.log_path)));
    runtime.start(&failing).await.expect("starts");
    run(runtime, &id, host.container("a", Some(0))).await;
    let ended = until(runtime, &pod.uid, "both exit", |view| !exits(view).contains(&None)).await;
    assert_eq!(
        exits(&ended),
        [Some((0, "Completed")), Some((7, "Error"))],
        "in the order of names"
    );

    assert!(runtime.start(&failing).await.is_err(), "a container runs only once");
    assert_matches!(exec(runtime, &failing).await, Err(RuntimeError::State(_)));
    runtime.stop(&failing, Duration::ZERO).await.expect("succeeds");
    assert_eq!(view(runtime, &pod.uid).await, ended);
    for _ in 0..2 {
        runtime.remove(&failing).await.expect("succeeds");
        assert_eq!(view(runtime, &pod.uid).await.containers, ended.containers[..1]);
    }
    runtime.remove_sandbox(&id).await.expect("removes");
}

async fn stopping_and_listing(host: &impl Host, runtime: &dyn Runtime) {
    let pod = host.sandbox("stop");
    let id =
        runtime.run_sandbox(SandboxSpec { attempt: 1, ..pod.clone() }).await.expect("a sandbox");
    let running = run(runtime, &id, host.container("a", None)).await;
    runtime.resize(&running, LIMITS).await.expect("succeeds");
    assert!(
        view(runtime, &pod.uid).await.containers[0].limits.is_none_or(|limits| limits == LIMITS)
    );
    for _ in 0..2 {
        runtime.stop_sandbox(&id).await.expect("succeeds");
        let stopped = view(runtime, &pod.uid).await;
        assert!(!stopped.ready && stopped.ips.is_empty(), "{stopped:?}");
        assert_eq!(exits(&stopped), [Some((137, "Error"))]);
    }
    let earlier = runtime.run_sandbox(pod.clone()).await.expect("a second sandbox");
    let ids = async |uid| {
        runtime.list(uid).await.expect("lists").into_iter().map(|view| view.id).collect::<Vec<_>>()
    };
    for uid in [Some(&*pod.uid), None] {
        assert_eq!(ids(uid).await, [&*earlier, &*id], "in the order of attempts");
    }
    assert!(ids(Some(&pod.uid[..2])).await.is_empty(), "another pod");
    for id in [&id, &earlier, &id] {
        runtime.remove_sandbox(id).await.expect("succeeds");
        assert!(!ids(None).await.contains(id));
    }
}

async fn unknown_names(host: &impl Host, runtime: &dyn Runtime) {
    let known = host.container("a", None);
    let missing = ContainerSpec { image: "localhost/none:1".into(), ..known.clone() };
    let image = runtime.image(&known.image).await.expect("asks").expect("the image");
    assert!(
        !image.id.is_empty()
            && runtime.images().await.expect("lists").iter().any(|listed| listed.id == image.id)
    );
    assert_eq!(runtime.image(&missing.image).await.expect("succeeds"), None);
    assert_matches!(runtime.pull("NO NAME", None).await, Err(RuntimeError::InvalidImage(_)));
    let id = runtime.run_sandbox(host.sandbox("unknown")).await.expect("a sandbox");
    let results = [
        runtime.create(&id, missing).await.map(drop),
        runtime.create("nothing", known).await.map(drop),
        runtime.start("nothing").await,
        runtime.resize("nothing", LIMITS).await,
        exec(runtime, "nothing").await,
    ];
    assert!(
        results.iter().all(|result| matches!(result, Err(RuntimeError::NotFound(_)))),
        "{results:?}"
    );
    // CRI leaves the choice to the runtime.
    assert_matches!(
        runtime.stop("nothing", Duration::ZERO).await,
        Ok(()) | Err(RuntimeError::NotFound(_))
    );
    runtime.remove("nothing").await.expect("succeeds");
    runtime.stop_sandbox("nothing").await.expect("succeeds");
    runtime.remove_sandbox(&id).await.expect("removes");
}

async fn restart_of_the_agent(host: &impl Host, first: Box<dyn Runtime>) {
    let pod = host.sandbox("restart");
    let id = first.run_sandbox(pod.clone()).await.expect("a sandbox");
    let container = run(&*first, &id, host.container("a", None)).await;
    let before = view(&*first, &pod.uid).await;
    assert!(
        before.ready && before.containers[0].started.is_some() && exits(&before) == [None],
        "{before:?}"
    );
    drop(first);
    let second = host.connect().await;
    let events = second.events();
    assert_eq!(events.is_some(), second.info().events);
    assert_eq!(view(&*second, &pod.uid).await, before);
    second.stop(&container, Duration::ZERO).await.expect("kills");
    assert_eq!(
        exits(&view(&*second, &pod.uid).await),
        [Some((137, "Error"))],
        "`stop` waits for the exit"
    );
    if let Some(mut events) = events {
        assert_eq!(
            rt::timeout(Duration::from_secs(5), events.recv()).await.flatten(),
            Some(pod.uid)
        );
    }
    second.remove_sandbox(&id).await.expect("removes");
}
