//! Finds CSI drivers by the sockets that their registrars create in `plugins_registry` (kubelet:
//! `pluginmanager`).
use super::client::{call, describe};
use super::messages::{NoFields, NodeGetInfoResponse, PluginInfo, RegistrationStatus};
use crate::context::Context as _;
use crate::limits::{CSI_REGISTRATION_PAUSE_MAX, CSI_REGISTRATION_WAIT, CSI_SEARCH_EVERY};
use crate::tree;
use crate::volume::layout::{KUBELET_DIR, Layout, path_component};
use messages::CsiNodeDriver;
use model::backoff::doubling;
use node::system_error::SystemError;
use node::volume::DriverError;
use parking_lot::{Mutex, MutexGuard};
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use tokio::sync::watch;

const REGISTRATION: &str = "pluginregistration.Registration";
pub(super) const NODE_SERVICE: &str = "csi.v1.Node";

#[derive(Clone, Debug)]
pub(super) struct Driver {
    pub(super) info: CsiNodeDriver,
    pub(super) socket: PathBuf,
    /// The driver knows the kubelet directory as `/var/lib/kubelet`, wherever it is.
    pub(super) is_redirected: bool,
}

/// A device plug-in has no driver.
type Attempt = Result<Option<Driver>, DriverError>;

pub(super) struct CsiRegistry {
    layout: Layout,
    /// The result of the last attempt for each socket; `None` before the first has ended.
    sockets: Mutex<BTreeMap<Socket, Option<Attempt>>>,
    drivers: watch::Sender<Vec<CsiNodeDriver>>,
    pub(super) changes: watch::Receiver<Vec<CsiNodeDriver>>,
}

/// A registrar that restarts creates a new socket at the same path. Newer ones sort last.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Socket {
    created: (i64, i64),
    path: PathBuf,
}

impl CsiRegistry {
    /// Searches for sockets until the registry is dropped.
    pub(super) fn start(layout: &Layout) -> Arc<Self> {
        let (drivers, changes) = watch::channel(Vec::new());
        let registry =
            Arc::new(Self { layout: layout.clone(), sockets: Mutex::default(), drivers, changes });
        registry.search().ignore_error("the task below repeats the search, and logs its error");

        let weak = Arc::downgrade(&registry);
        rt::spawn_may_block("CSI registry", async move {
            rt::sleep(CSI_SEARCH_EVERY).await;
            // The drivers that were there at the start have had time to answer.
            if let Some(registry) = weak.upgrade() {
                registry.drivers.send_modify(|_| {});
            }
            let mut was_failing = false;
            while let Some(searched) = weak.upgrade().map(|registry| registry.search()) {
                if !was_failing && let Err(error) = &searched {
                    tracing::warn!(%error, "cannot search for plug-ins; the known ones stay");
                }
                was_failing = searched.is_err();
                rt::sleep(CSI_SEARCH_EVERY).await;
            }
        });
        registry
    }

    /// Waits for the first attempt of each socket.
    pub(super) async fn settle(&self) {
        while self.sockets().values().any(Option::is_none) {
            rt::sleep(CSI_SEARCH_EVERY / 20).await;
        }
    }

    pub(super) fn find(&self, name: &str) -> Result<Driver, DriverError> {
        let sockets = self.sockets();
        let attempts = || sockets.values().flatten();
        let found = attempts().flatten().flatten().rfind(|driver| driver.info.name == name);
        found.cloned().ok_or_else(|| {
            let hint = match attempts().find_map(|attempt| attempt.as_ref().err()) {
                Some(error) => format!("a registration has failed: {error}"),
                None => "check that its pod with node-driver-registrar runs here".into(),
            };
            DriverError::NotInstalled { driver: name.to_owned(), hint }
        })
    }

    fn sockets(&self) -> MutexGuard<'_, BTreeMap<Socket, Option<Attempt>>> {
        self.sockets.lock()
    }

    /// Starts a task for each new socket, so that a driver that hangs delays no other.
    fn search(self: &Arc<Self>) -> Result<(), SystemError> {
        let found = list_sockets(&self.layout.registry())?;
        let mut sockets = self.sockets();
        sockets.retain(|socket, _| found.contains(socket));
        for socket in found {
            if !sockets.contains_key(&socket) {
                sockets.insert(socket.clone(), None);
                let task = keep_trying(Arc::downgrade(self), self.layout.clone(), socket);
                rt::spawn_may_block("CSI registration", task);
            }
        }
        drop(sockets);
        self.announce();
        Ok(())
    }

    fn announce(&self) {
        let sockets = self.sockets();
        let registered = sockets.values().flatten().flatten().flatten();
        let by_name: BTreeMap<_, _> = registered.map(|one| (&one.info.name, &one.info)).collect();
        let list: Vec<CsiNodeDriver> = by_name.into_values().cloned().collect();
        self.drivers.send_if_modified(|known| std::mem::replace(known, list) != *known);
    }
}

fn list_sockets(dir: &Path) -> Result<Vec<Socket>, SystemError> {
    let mut sockets = Vec::new();
    for path in tree::entries(dir)? {
        if let Some(meta) = tree::if_present(path.symlink_metadata()).at(&path)?
            && meta.file_type().is_socket()
        {
            sockets.push(Socket { created: (meta.mtime(), meta.mtime_nsec()), path });
        }
    }
    Ok(sockets)
}

/// Ends when the driver is registered or its socket is gone.
async fn keep_trying(registry: Weak<CsiRegistry>, layout: Layout, socket: Socket) {
    for failures in 0.. {
        let attempt = register(&layout, &socket.path).await;
        let succeeded = attempt.is_ok();
        let path = socket.path.display();
        match &attempt {
            Ok(None) => {}
            Ok(Some(driver)) => {
                tracing::info!(driver = driver.info.name, "registered a CSI driver")
            }
            Err(error) => {
                tracing::warn!(socket = %path, %error, "cannot register a plug-in; will retry");
            }
        }
        {
            let Some(registry) = registry.upgrade() else { return };
            match registry.sockets().get_mut(&socket) {
                Some(last) => *last = Some(attempt),
                None => return,
            }
            if succeeded {
                return registry.announce();
            }
        }
        rt::sleep(doubling(CSI_SEARCH_EVERY, failures, CSI_REGISTRATION_PAUSE_MAX)).await;
    }
}

async fn register(layout: &Layout, socket: &Path) -> Attempt {
    let wait = CSI_REGISTRATION_WAIT;
    let name = socket.file_name().unwrap_or_default().to_string_lossy();
    let plugin: PluginInfo = call(socket, (REGISTRATION, "GetInfo"), NoFields {}, wait)
        .await
        .map_err(|status| DriverError::call(&name, "GetInfo", &describe(&status)))?;

    let endpoint = Path::new(plugin.endpoint.trim_start_matches("unix://"));
    let served =
        if plugin.endpoint.is_empty() { socket.to_owned() } else { layout.redirect(endpoint) };
    let driver = if plugin.r#type == "DevicePlugin" {
        let registered = crate::devices::register_found(layout, &plugin.name, &served).await;
        registered
            .map(|()| None)
            .map_err(|status| DriverError::call(&plugin.name, "Register", &describe(&status)))
    } else {
        describe_driver(served, endpoint, &plugin).await.map(Some)
    };
    let error = driver.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let status = RegistrationStatus { plugin_registered: driver.is_ok(), error };
    let method = "NotifyRegistrationStatus";
    let notified = call::<_, NoFields>(socket, (REGISTRATION, method), status, wait).await;
    let driver = driver?;
    notified.map_err(|status| DriverError::call(&plugin.name, method, &describe(&status)))?;
    Ok(driver)
}

async fn describe_driver(
    socket: PathBuf,
    endpoint: &Path,
    plugin: &PluginInfo,
) -> Result<Driver, DriverError> {
    let name = path_component(&plugin.name)?;
    let is_first_version = |version: &String| version.trim_start_matches('v').starts_with("1.");
    if plugin.r#type != "CSIPlugin" || !plugin.supported_versions.iter().any(is_first_version) {
        return Err(DriverError::Unsupported { driver: name.into(), feature: "version 1 of CSI" });
    }

    let method = "NodeGetInfo";
    let node: NodeGetInfoResponse =
        call(&socket, (NODE_SERVICE, method), NoFields {}, CSI_REGISTRATION_WAIT)
            .await
            .map_err(|status| DriverError::call(name, method, &describe(&status)))?;
    if node.node_id.is_empty() {
        return Err(DriverError::call(name, method, "the answer has no node id"));
    }

    let volumes_max = node.max_volumes_per_node.min(i32::MAX.into());
    let info = CsiNodeDriver {
        name: name.to_owned(),
        node_id: node.node_id,
        volumes_max: u32::try_from(volumes_max).ok().filter(|count| *count > 0),
        topology: node.accessible_topology.unwrap_or_default().segments,
    };
    let is_redirected = plugin.endpoint.is_empty() || endpoint.starts_with(KUBELET_DIR);
    Ok(Driver { info, socket, is_redirected })
}
