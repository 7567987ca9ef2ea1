//! Registers device plug-ins at `device-plugins/kubelet.sock`, and assigns their devices to
//! containers (kubelet: device manager).
//!
//! A starting agent reads the assignments from its disk, so no device goes to two pods. It removes
//! the plug-ins' sockets, which makes them register again.
mod assignments;
mod messages;
mod plugin;

use crate::context::Context as _;
use crate::limits::{DEVICE_PLUGIN_WAIT, DEVICE_RESOURCES_MAX};
use crate::volume::layout::Layout;
use assignments::{Assignment, AssignmentFile};
use grpc::{Client, Status};
use messages::{ContainerDevices, RegisterRequest};
use node::devices::{DeviceCount, Devices};
use node::pod::resources::thousandths;
use node::pod::spec::{Container, Pod};
use node::runtime::{DeviceGrant, RuntimeError, RuntimeFuture};
use node::system_error::SystemError;
use parking_lot::Mutex;
use plugin::DevicePlugin;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

const SOCKET: &str = "kubelet.sock";
const VERSION: &str = "v1beta1";

struct DeviceManager {
    layout: Layout,
    boot_id: String,
    assignments: AssignmentFile,
    offers: Mutex<BTreeMap<String, Offer>>,
    counts: watch::Sender<BTreeMap<String, DeviceCount>>,
}

/// The current state of one resource.
#[derive(Clone, Default)]
struct Offer {
    plugin: Option<Arc<DevicePlugin>>,
    healthy: BTreeSet<String>,
    /// Locked from the choice of devices until it is saved. Other resources do not wait.
    choosing: Arc<tokio::sync::Mutex<()>>,
}

/// Removes the sockets of running plug-ins, which tells them to register again.
pub(crate) fn start(
    agent_dir: &Path,
    layout: &Layout,
    boot_id: &str,
) -> Result<Arc<dyn Devices>, SystemError> {
    let assignments = AssignmentFile::open(agent_dir)?;
    let counts =
        assignments.read().keys().map(|name| (name.clone(), DeviceCount::default())).collect();
    let manager = Arc::new(DeviceManager {
        layout: layout.clone(),
        boot_id: boot_id.into(),
        assignments,
        offers: Mutex::default(),
        counts: watch::Sender::new(counts),
    });

    let dir = layout.device_plugins();
    crate::volume::mount::directory(&dir, 0o750).at(&dir)?;
    for entry in std::fs::read_dir(&dir).at(&dir)? {
        let entry = entry.at(&dir)?;
        if entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            crate::tree::remove(&entry.path()).at(&dir)?;
        }
    }
    let listener = grpc::socket::listen(&dir.join(SOCKET)).at(&dir)?;
    let serving = manager.clone();
    let handler: grpc::Handler = Arc::new(move |_, request| {
        let manager = serving.clone();
        Box::pin(async move {
            let registered = manager.register(grpc::decode(request)?).await;
            if let Err(status) = &registered {
                tracing::warn!(error = status.message(), "cannot register a device plug-in");
            }
            registered.map(|()| Vec::new())
        })
    });
    rt::spawn("device plug-ins", grpc::serve_one_method(handler, listener));
    Ok(manager)
}

/// Registers a plug-in that has announced itself in `plugins_registry`.
pub(crate) async fn register_found(
    layout: &Layout,
    resource: &str,
    socket: &Path,
) -> Result<(), Status> {
    let request = RegisterRequest {
        version: VERSION.into(),
        endpoint: socket.to_string_lossy().into(),
        resource_name: resource.into(),
    };
    Client::unix(&layout.device_plugins().join(SOCKET))
        .call("/v1beta1.Registration/Register", &request)
        .await
}

impl DeviceManager {
    async fn register(self: Arc<Self>, request: RegisterRequest) -> Result<(), Status> {
        let RegisterRequest { version, endpoint, resource_name: name } = request;
        if version != VERSION {
            return Err(Status::invalid_argument(format!("version {version:?} is not {VERSION}")));
        }
        if !name.contains('/')
            || name.contains("kubernetes.io/")
            || name.starts_with("requests.")
            || !api::validation::names::qualified(&name).is_empty()
        {
            return Err(Status::invalid_argument(format!("the ResourceName {name:?} is invalid")));
        }
        let known = self.assignments.read();
        if known.len() >= DEVICE_RESOURCES_MAX && !known.contains_key(&name) {
            let message = format!("a node has at most {DEVICE_RESOURCES_MAX} resources of devices");
            return Err(Status::resource_exhausted(message));
        }

        let plugin =
            Arc::new(DevicePlugin::connect(&self.layout.device_plugins().join(endpoint)).await?);
        let saved = self.assignments.update(|all| {
            all.entry(name.clone()).or_default();
        });
        saved.map_err(|error| Status::internal(error.to_string()))?;
        self.offers.lock().entry(name.clone()).or_default().plugin = Some(plugin.clone());
        tracing::info!(resource = name, "registered a device plug-in");
        rt::spawn("device list", async move { self.follow(&name, &plugin).await });
        Ok(())
    }

    async fn follow(&self, name: &str, plugin: &Arc<DevicePlugin>) {
        let publish = |all, healthy: BTreeSet<String>| {
            let mut offers = self.offers.lock();
            let offer = offers.entry(name.into()).or_default();
            // A newer plug-in may have taken over.
            if offer.plugin.as_ref().is_some_and(|current| Arc::ptr_eq(current, plugin)) {
                let count = DeviceCount { all, healthy: healthy.len() };
                offer.healthy = healthy;
                self.counts
                    .send_if_modified(|counts| counts.insert(name.into(), count) != Some(count));
            }
        };
        let mut all = 0;
        let watching = plugin.watch(|list| {
            all = list.devices.iter().map(|device| &device.id).collect::<BTreeSet<_>>().len();
            let healthy = list.devices.into_iter().filter(|device| device.health == "Healthy");
            publish(all, healthy.map(|device| device.id).collect());
        });
        let error = watching.await.err().map(|status| status.message().to_owned());
        tracing::warn!(resource = name, error, "a device plug-in has left; waiting for the next");
        publish(all, BTreeSet::new());
    }

    fn offer(&self, resource: &str) -> Offer {
        self.offers.lock().entry(resource.into()).or_default().clone()
    }

    async fn assign(
        &self,
        pod: &Pod,
        container: &Container,
        resource: &str,
        count: usize,
    ) -> Result<DeviceGrant, Status> {
        // The deletion of a pod waits for this call, so it must not queue behind many that hang.
        let choosing =
            rt::timeout(DEVICE_PLUGIN_WAIT / 3, self.offer(resource).choosing.lock_owned());
        let choosing = choosing
            .await
            .ok_or_else(|| Status::unavailable("it has not answered for another pod"))?;
        let Offer { plugin, healthy, .. } = self.offer(resource);
        let plugin = plugin.as_deref().ok_or_else(|| Status::unavailable("it is not registered"));
        let uid = &pod.metadata.uid;
        let is_own = |one: &Assignment| one.pod == *uid && one.container == container.name;
        let (own, others): (Vec<_>, Vec<_>) =
            self.assignments.read()[resource].iter().cloned().partition(is_own);

        let assignment = match own.into_iter().next() {
            Some(known) if known.boot_id == self.boot_id => known,
            earlier => {
                let plugin = plugin.clone()?;
                let ids = match earlier {
                    Some(Assignment { ids, .. }) if ids.iter().all(|id| healthy.contains(id)) => {
                        ids
                    }
                    _ => choose(plugin, healthy, &others, uid, count).await?,
                };
                let is_init = !container.is_sidecar()
                    && pod.spec.init_containers.iter().any(|one| one.name == container.name);
                Assignment {
                    pod: uid.clone(),
                    container: container.name.clone(),
                    is_init,
                    grant: plugin.allocate(&ids, &self.layout).await?,
                    ids,
                    boot_id: self.boot_id.clone(),
                    needs_pre_start: plugin.options.pre_start_required,
                }
            }
        };
        let saved = self.assignments.update(|all| {
            let list = all.entry(resource.into()).or_default();
            match list.iter_mut().find(|one| is_own(one)) {
                Some(known) => known.clone_from(&assignment),
                None => list.push(assignment.clone()),
            }
        });
        saved.map_err(|error| Status::internal(error.to_string()))?;
        drop(choosing);

        if assignment.needs_pre_start {
            plugin?.pre_start(&assignment.ids).await?;
        }
        Ok(assignment.grant)
    }
}

/// Takes the devices of the pod's init containers first, because the scheduler counts them once.
async fn choose(
    plugin: &DevicePlugin,
    mut free: BTreeSet<String>,
    others: &[Assignment],
    uid: &str,
    count: usize,
) -> Result<Vec<String>, Status> {
    let (ended, running): (Vec<_>, Vec<_>) =
        others.iter().partition(|one| one.pod == uid && one.is_init);
    for id in running.iter().flat_map(|one| &one.ids) {
        free.remove(id);
    }
    if free.len() < count {
        let message =
            format!("{count} devices are requested, and {} are healthy and free", free.len());
        return Err(Status::resource_exhausted(message));
    }

    let available: Vec<String> = free.iter().cloned().collect();
    let mut chosen: Vec<String> =
        ended.iter().flat_map(|one| &one.ids).filter_map(|id| free.take(id)).collect();
    if chosen.len() < count {
        let size = i32::try_from(count).unwrap_or(i32::MAX);
        let request = ContainerDevices { ids: available, must_include: chosen.clone(), size };
        let preferred = plugin.preferred(request).await?;
        chosen.extend(preferred.iter().filter_map(|id| free.take(id)));
    }
    Ok(chosen.into_iter().chain(free).take(count).collect())
}

impl Devices for DeviceManager {
    fn counts(&self) -> watch::Receiver<BTreeMap<String, DeviceCount>> {
        self.counts.subscribe()
    }

    fn allocate<'a>(
        &'a self,
        pod: &'a Pod,
        container: &'a Container,
    ) -> RuntimeFuture<'a, Vec<DeviceGrant>> {
        Box::pin(async move {
            let mut grants = Vec::new();
            for (resource, amount) in &container.resources.limits {
                let count =
                    usize::try_from(thousandths(amount).unwrap_or(0) / 1_000).unwrap_or(usize::MAX);
                if count > 0 && self.assignments.read().contains_key(resource) {
                    let failed = |status: Status| {
                        let reason = status.message();
                        RuntimeError::Config(format!("the device plug-in of {resource}: {reason}"))
                    };
                    grants
                        .push(self.assign(pod, container, resource, count).await.map_err(failed)?);
                }
            }
            // As containerd does. The runtime reports a path that is still missing.
            for mount in grants.iter().flat_map(|grant| &grant.mounts) {
                if !mount.source.exists()
                    && let Err(error) = std::fs::create_dir_all(&mount.source)
                {
                    tracing::debug!(%error, "cannot create the host path of a device's mount");
                }
            }
            Ok(grants)
        })
    }

    fn release(&self, uid: &str) -> Result<(), RuntimeError> {
        Ok(self.assignments.update(|all| {
            for list in all.values_mut() {
                list.retain(|one| one.pod != uid);
            }
        })?)
    }

    fn pods(&self) -> Vec<String> {
        self.assignments.read().values().flatten().map(|one| one.pod.clone()).collect()
    }
}
