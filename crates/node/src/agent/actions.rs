//! Does one action of a pod's plan, through the ports. It decides nothing and remembers nothing: what came of it goes back to
//! the pods' loop.
use super::credentials;
use super::events::Event;
use super::prober;
use super::resolver::{self, Cluster};
use super::runtime_spec::{self, Start, log_dir};
use crate::image::reference::Reference;
use crate::limits::STOP_GRACE_MIN;
use crate::network::PodNetwork;
use crate::pod::env::{self, Sources};
use crate::pod::plan::Action;
use crate::pod::probe::{self, Kind};
use crate::pod::refusal::{Abilities, refusal};
use crate::pod::spec::{Container, Pod};
use crate::pod::storage::Used;
use crate::runtime::{ImageInfo, Runtime, RuntimeError, SandboxSpec};
use crate::volume::Volumes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// What pods are run with.
pub(crate) struct PodInterfaces {
    pub(crate) node: String,
    pub(crate) runtime: Arc<dyn Runtime>,
    /// `None` where pods share the machine's network.
    pub(crate) network: Option<Arc<dyn PodNetwork>>,
    pub(crate) volumes: Arc<dyn Volumes>,
    pub(crate) logs: PathBuf,
}

/// One action with all that it needs to know.
pub(crate) struct ActionRequest {
    pub(crate) pod: Arc<Pod>,
    pub(crate) action: Action,
    pub(crate) sources: Sources,
    pub(crate) cluster: Cluster,
    /// The pod's sandbox and address, if it has them.
    pub(crate) sandbox: String,
    pub(crate) ip: String,
    /// What people are told of it, pod by uid.
    pub(crate) tell: UnboundedSender<(String, Event)>,
}

/// An image that is on the machine.
#[derive(Debug)]
pub(crate) struct Here {
    pub(crate) id: String,
    /// It came just now.
    pub(crate) pulled: bool,
}

/// What came of an action.
#[derive(Debug)]
pub(crate) enum ActionResult {
    Volumes(Result<(), String>),
    Sandbox(Result<(), RuntimeError>),
    Image(String, Result<Here, RuntimeError>),
    Started(String, Result<(), RuntimeError>),
    Discarded(String, Result<(), RuntimeError>),
    Probed {
        container: String,
        id: String,
        kind: Kind,
        answer: Result<(), String>,
    },
    Resized(String, Result<(), RuntimeError>),
    /// The preStop hook of the container with this id has ended.
    PreStopped(String),
    Stopped(String, Result<(), RuntimeError>),
    SandboxStopped(Result<(), RuntimeError>),
    Removed(Result<(), String>),
}

/// What the plan calls an action that is under way (`Seen::busy`); a stop is in `Seen::stopping` instead.
#[must_use]
pub(crate) fn mark(action: &Action) -> Option<String> {
    Some(match action {
        Action::Volumes => "volumes".into(),
        Action::RunSandbox { .. } | Action::StopSandbox { .. } => "sandbox".into(),
        Action::Image { container } => format!("image/{container}"),
        Action::Start { container, .. } => format!("start/{container}"),
        Action::Discard { id } | Action::RemoveSandbox { id } => format!("discard/{id}"),
        Action::Probe { container, kind, .. } => format!("probe/{container}/{}", kind.name()),
        Action::Remove => "remove".into(),
        Action::Resize { id, .. } => format!("resize/{id}"),
        Action::PreStop { id, .. } => format!("hook/{id}"),
        Action::Stop { .. } => return None,
    })
}

impl ActionResult {
    /// What people are told if it failed. Images, containers and probes tell it themselves, with what they know of it.
    fn failure(&self) -> Option<Event> {
        let killing = |why: &dyn std::fmt::Display| format!("error killing pod: {why}");
        let (reason, message) = match self {
            Self::Volumes(Err(why)) => ("FailedMount", why.clone()),
            Self::Sandbox(Err(why)) => ("FailedCreatePodSandBox", format!("Failed to create pod sandbox: {why}")),
            Self::Stopped(_, Err(why)) | Self::SandboxStopped(Err(why)) => ("FailedKillPod", killing(why)),
            Self::Removed(Err(why)) => ("FailedKillPod", killing(why)),
            _ => return None,
        };
        Some(Event::warning(reason, "", message))
    }
}

pub(crate) async fn perform(tools: Arc<PodInterfaces>, job: ActionRequest) -> ActionResult {
    let finished = act(&tools, &job).await;
    if let Some(event) = finished.failure() {
        job.say(event);
    }
    finished
}

async fn act(tools: &PodInterfaces, job: &ActionRequest) -> ActionResult {
    let runtime = &*tools.runtime;
    match &job.action {
        Action::Volumes => ActionResult::Volumes(volumes(tools, job).await),
        Action::RunSandbox { attempt } => {
            if *attempt > 0 {
                let message = "Pod sandbox changed, it will be killed and re-created.";
                job.say(Event::normal("SandboxChanged", "", message.into()));
            }
            for cut in resolver::of(&job.pod, &job.cluster).1 {
                job.say(Event::warning("DNSConfigForming", "", cut));
            }
            ActionResult::Sandbox(match runtime_spec::sandbox(&job.pod, *attempt, &tools.logs, &job.cluster) {
                Ok(spec) => run_sandbox(runtime, spec).await,
                Err(why) => Err(RuntimeError::Config(why)),
            })
        }
        Action::Image { container } => ActionResult::Image(container.clone(), image(tools, job, container).await),
        Action::Start { container, attempt, level } => {
            ActionResult::Started(container.clone(), start(tools, job, container, *attempt, *level).await)
        }
        Action::Discard { id } => ActionResult::Discarded(id.clone(), runtime.remove(id).await),
        Action::RemoveSandbox { id } => ActionResult::Discarded(id.clone(), runtime.remove_sandbox(id).await),
        Action::Probe { container, id, kind } => {
            let answer = ask(tools, job, container, id, *kind).await;
            ActionResult::Probed { container: container.clone(), id: id.clone(), kind: *kind, answer }
        }
        Action::PreStop { container, id, grace, why } => {
            job.say(Event::normal("Killing", container, format!("Stopping container {container}: {why}")));
            pre_stop(tools, job, container, id, *grace).await;
            ActionResult::PreStopped(id.clone())
        }
        Action::Stop { container, id, grace, why } => {
            if !why.is_empty() {
                job.say(Event::normal("Killing", container, format!("Stopping container {container}: {why}")));
            }
            ActionResult::Stopped(id.clone(), runtime.stop(id, *grace).await)
        }
        Action::Resize { id, limits } => ActionResult::Resized(id.clone(), runtime.resize(id, *limits).await),
        Action::StopSandbox { id } => ActionResult::SandboxStopped(runtime.stop_sandbox(id).await),
        Action::Remove => ActionResult::Removed(remove(tools, &job.pod.metadata.uid, Some(&job.pod)).await),
    }
}

/// Makes a pod's sandbox. A sandbox before it that was lost still holds its address and host ports: it is stopped first.
async fn run_sandbox(runtime: &dyn Runtime, spec: SandboxSpec) -> Result<(), RuntimeError> {
    for lost in runtime.list(Some(&spec.uid)).await? {
        runtime.stop_sandbox(&lost.id).await?;
    }
    runtime.run_sandbox(spec).await.map(drop)
}

/// What the pod takes of the disk.
pub(crate) async fn used(tools: &Arc<PodInterfaces>, pod: &Arc<Pod>) -> Used {
    let (shelf, of, logs) = (tools.clone(), pod.clone(), log_dir(&tools.logs, pod));
    let measured = rt::blocking("disk usage", move || shelf.volumes.used(&of, &logs)).await;
    let mut used = measured.unwrap_or_default();
    match tools.runtime.written(&pod.metadata.uid).await {
        Ok(written) => written.into_iter().for_each(|(name, bytes)| *used.containers.entry(name).or_insert(0) += bytes),
        Err(why) => tracing::warn!(pod = pod.metadata.name, %why, "the disk usage of containers is not known"),
    }
    used
}

/// Takes away everything of the pod `uid`. What still runs gets its stop signal and the shortest grace period.
///
/// # Errors
/// In words, with what is still there.
pub(crate) async fn remove(tools: &PodInterfaces, uid: &str, pod: Option<&Pod>) -> Result<(), String> {
    let runtime = &*tools.runtime;
    let views = runtime.list(Some(uid)).await.map_err(|why| why.to_string())?;
    let running = views.iter().flat_map(|view| &view.containers);
    let running = running.filter(|container| container.started.is_some() && container.end.is_none());
    // What does not stop is killed with its sandbox.
    futures::future::join_all(running.map(|container| runtime.stop(&container.id, STOP_GRACE_MIN))).await;
    for view in views {
        runtime.stop_sandbox(&view.id).await.map_err(|why| why.to_string())?;
        runtime.remove_sandbox(&view.id).await.map_err(|why| why.to_string())?;
    }
    tools.volumes.remove(uid)?;
    if let Some(pod) = pod {
        tools.volumes.remove_logs(&log_dir(&tools.logs, pod))?;
    }
    Ok(())
}

impl ActionRequest {
    fn say(&self, event: Event) {
        // Nobody listens any more when the agent ends.
        let _ = self.tell.send((self.pod.metadata.uid.clone(), event));
    }

    fn container(&self, name: &str) -> Result<&Container, RuntimeError> {
        self.pod.container(name).ok_or_else(|| RuntimeError::NotFound(format!("the pod has no container {name}")))
    }
}

async fn volumes(tools: &PodInterfaces, job: &ActionRequest) -> Result<(), String> {
    let mut images = BTreeMap::new();
    for (volume, source) in job.pod.spec.volumes.iter().filter_map(|volume| Some((volume, volume.image.as_ref()?))) {
        let layers = tools.runtime.layers(&source.reference).await;
        let layers =
            layers.map_err(|why| format!("MountVolume.SetUp failed for volume \"{}\" : {why}", volume.name))?;
        images.insert(source.reference.clone(), layers);
    }
    match images.is_empty() {
        true => tools.volumes.make(&job.pod, &job.sources),
        false => tools.volumes.make(&job.pod, &Sources { images, ..job.sources.clone() }),
    }
}

/// `name`: a container's, or `volume/NAME`.
async fn image(tools: &PodInterfaces, job: &ActionRequest, name: &str) -> Result<Here, RuntimeError> {
    let volume = name.strip_prefix("volume/").and_then(|name| job.pod.spec.volumes.iter().find(|one| one.name == name));
    let (name, image, policy) = match volume.and_then(|volume| volume.image.as_ref()) {
        Some(source) => ("", source.reference.as_str(), source.pull_policy.as_str()),
        None => {
            let container = job.container(name)?;
            (name, container.image.as_str(), container.image_pull_policy.as_str())
        }
    };
    let inspected = match Reference::parse(image) {
        Ok(_) => tools.runtime.image(image).await,
        Err(why) => Err(RuntimeError::InvalidImage(why)),
    };
    let here = inspected.inspect_err(|why| {
        job.say(Event::warning("InspectFailed", name, format!("Failed to inspect image \"{image}\": {why}")));
    })?;
    match (policy, here) {
        ("Always", _) | (_, None) if policy != "Never" => {}
        (_, Some(here)) => {
            let message = format!("Container image \"{image}\" already present on machine");
            job.say(Event::normal("Pulled", name, message));
            return Ok(Here { id: here.id, pulled: false });
        }
        (_, None) => {
            let message = format!("Container image \"{image}\" is not present with pull policy of Never");
            job.say(Event::warning("ErrImageNeverPull", name, message.clone()));
            return Err(RuntimeError::Config(message));
        }
    }
    job.say(Event::normal("Pulling", name, format!("Pulling image \"{image}\"")));
    match pull(tools, job, name, image).await {
        Ok(here) => {
            job.say(Event::normal(
                "Pulled",
                name,
                format!("Successfully pulled image \"{image}\". Image size: {} bytes.", here.bytes),
            ));
            Ok(Here { id: here.id, pulled: true })
        }
        Err(why) => {
            job.say(Event::warning("Failed", name, format!("Failed to pull image \"{image}\": {why}")));
            Err(why)
        }
    }
}

/// Pulls with each of the credentials that the pod's secrets hold for the image, until one is accepted; without any, as nobody.
async fn pull(tools: &PodInterfaces, job: &ActionRequest, name: &str, image: &str) -> Result<ImageInfo, RuntimeError> {
    let reference = Reference::parse(image).map_err(RuntimeError::InvalidImage)?;
    let found = credentials::of(&job.pod, &job.sources.secrets, &reference);
    if !found.missing.is_empty() {
        let message = format!(
            "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
            found.missing.join(", ")
        );
        job.say(Event::warning("FailedToRetrieveImagePullSecret", name, message));
    }
    let mut tries = found.credentials.into_iter().map(Some);
    let mut last = tools.runtime.pull(image, tries.next().flatten()).await;
    for credentials in tries {
        if last.is_ok() {
            break;
        }
        last = tools.runtime.pull(image, credentials).await;
    }
    last
}

async fn start(
    tools: &PodInterfaces,
    job: &ActionRequest,
    name: &str,
    attempt: u32,
    level: u32,
) -> Result<(), RuntimeError> {
    let made = begin(tools, job, name, attempt, level).await;
    if let Err(why) = &made {
        job.say(Event::warning("Failed", name, format!("Error: {why}")));
    }
    made
}

async fn begin(
    tools: &PodInterfaces,
    job: &ActionRequest,
    name: &str,
    attempt: u32,
    level: u32,
) -> Result<(), RuntimeError> {
    let container = job.container(name)?;
    let abilities = Abilities {
        se_linux: Path::new("/sys/fs/selinux/enforce").exists(),
        recursive_read_only: tools.runtime.about().name != "cri",
    };
    if let Some(why) = refusal(&job.pod, container, abilities) {
        return Err(RuntimeError::Config(why));
    }
    let mut env = env::make(&job.pod, container, &job.sources).map_err(RuntimeError::Config)?;
    if Reference::parse(&container.image).is_ok_and(|reference| reference.is_builtin()) {
        // The built-in page names its pod and node.
        for (name, value) in [("POD_NAME", &job.pod.metadata.name), ("NODE_NAME", &tools.node)] {
            if !env.iter().any(|(known, _)| known == name) {
                env.push((name.into(), value.clone()));
            }
        }
    }
    let mounts = tools.volumes.mounts(&job.pod, container, &env).map_err(RuntimeError::Config)?;
    let start = Start { attempt, level, env, mounts, cluster: &job.cluster };
    let spec = runtime_spec::container(&job.pod, container, start);
    let id = tools.runtime.create(&job.sandbox, spec).await?;
    // A container that cannot start has ended: the runtime keeps it with the reason `StartError`, and its restart policy decides.
    tools.runtime.start(&id).await?;
    // The embedded runtime mounts the container's root only when it starts.
    job.say(Event::normal("Created", name, format!("Created container: {name}")));
    job.say(Event::normal("Started", name, format!("Started container {name}")));
    if let Some(hook) = &container.lifecycle.post_start
        && let Err(why) = prober::handle(&*tools.runtime, container, &id, &job.ip, hook).await
    {
        job.say(Event::warning("FailedPostStartHook", name, format!("PostStartHook failed: {why}")));
        tools.runtime.stop(&id, (job.pod.grace_seconds() * 1_000).max(STOP_GRACE_MIN)).await?;
    }
    Ok(())
}

async fn ask(tools: &PodInterfaces, job: &ActionRequest, name: &str, id: &str, kind: Kind) -> Result<(), String> {
    let container = job.container(name).map_err(|why| why.to_string())?;
    let Some(asked) = kind.of(container) else { return Ok(()) };
    let answer = prober::ask(&*tools.runtime, container, id, &job.ip, asked, probe::patience(asked)).await;
    if let Err(why) = &answer {
        let mut word = kind.name().to_owned();
        word[..1].make_ascii_uppercase();
        job.say(Event::warning("Unhealthy", name, format!("{word} probe failed: {why}")));
    }
    answer
}

async fn pre_stop(tools: &PodInterfaces, job: &ActionRequest, name: &str, id: &str, grace: u64) {
    let Some(container) = job.pod.container(name) else { return };
    let Some(hook) = &container.lifecycle.pre_stop else { return };
    let asked = prober::handle(&*tools.runtime, container, id, &job.ip, hook);
    let why = match rt::timeout(Duration::from_millis(grace), asked).await {
        Some(Ok(())) => return,
        Some(Err(why)) => why,
        None => format!("it did not end within the grace period of {} s", grace / 1_000),
    };
    job.say(Event::warning("FailedPreStopHook", name, format!("PreStopHook failed: {why}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_has_its_event() {
        let no = || Err(RuntimeError::Failed("no".into()));
        let table = [
            (ActionResult::Volumes(Err("configmap \"x\" not found".into())), Some("FailedMount")),
            (ActionResult::Sandbox(no()), Some("FailedCreatePodSandBox")),
            (ActionResult::Stopped("c".into(), no()), Some("FailedKillPod")),
            (ActionResult::SandboxStopped(no()), Some("FailedKillPod")),
            (ActionResult::Removed(Err("no".into())), Some("FailedKillPod")),
            (ActionResult::Volumes(Ok(())), None),
        ];
        for (finished, reason) in table {
            assert_eq!(finished.failure().as_ref().map(|event| &*event.reason), reason, "{finished:?}");
        }
        let event = ActionResult::Volumes(Err("configmap \"x\" not found".into())).failure();
        assert!(event.is_some_and(|event| event.message.contains("\"x\"")));
    }
}
