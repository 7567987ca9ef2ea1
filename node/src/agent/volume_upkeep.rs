//! The periodic calls for the published volumes of a running pod: checks, expansions, and the
//! republishing that a CSIDriver requests.
use super::actions::PodInterfaces;
use super::claims;
use super::events::Event;
use super::object_cache::ObjectCache;
use super::volume_requests::VolumeRequests;
use crate::volume::driver;
use crate::volume::plugin::VolumeRequest;
use api::kinds::core::persistent_volume::source_name;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::typed::storage_v1::CSIDriver;
use api::volume_binding::expansion;
use messages::FromNode;

/// The work for one volume.
pub(super) struct Task {
    name: String,
    request: VolumeRequest,
    /// The report to send after an expansion that is due.
    expansion: Option<FromNode>,
    republish: bool,
}

/// The results for one pod.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// The first problem that a check has found.
    pub(super) problem: Option<String>,
    /// The failed expansions and republishings.
    pub(super) failures: Vec<Event>,
    pub(super) reports: Vec<FromNode>,
}

/// Returns the work for each of a pod's volumes. Without `may_change`, they are only checked.
pub(super) fn plan(cache: &ObjectCache, requests: VolumeRequests, may_change: bool) -> Vec<Task> {
    // The error is the reason why the pod cannot use the volume, which its setup reports.
    let tasks = requests.into_iter().filter_map(|(name, request)| {
        let request = request.ok()?;
        let republish = CSIDriver::new(&request.csi_driver).spec().requires_republish();
        Some(Task {
            name,
            expansion: if may_change { due_expansion(cache, &request) } else { None },
            republish: may_change && republish == Some(true),
            request,
        })
    });
    tasks.collect()
}

fn due_expansion(cache: &ObjectCache, request: &VolumeRequest) -> Option<FromNode> {
    if request.read_only {
        return None;
    }
    let volume = PersistentVolume::new(&request.volume);
    let key = claims::of_volume(volume);
    let claim = PersistentVolumeClaim::new(cache.get(&key)?);
    let capacity = expansion::pending(claim, volume)?.to_owned();
    let uid = claim.metadata().uid().to_owned();
    Some(FromNode::Expanded { namespace: key.namespace, name: key.name, uid, capacity })
}

pub(super) async fn run(interfaces: &PodInterfaces, tasks: Vec<Task>) -> Upkeep {
    let mut upkeep = Upkeep::default();
    let plugins = &interfaces.plugins;
    for Task { name, request, expansion, republish } in tasks {
        let checked = match driver::find(&interfaces.drivers, &request.volume) {
            Ok(driver) => driver.check(&request.volume).await,
            Err(_) => plugins.check(&request).await,
        };
        if let Err(error) = checked {
            upkeep.problem.get_or_insert_with(|| format!("Volume {name}: {error}"));
        }
        if !plugins.supports(source_name(&request.volume)) {
            continue;
        }

        if republish && let Err(error) = plugins.republish(&request).await {
            let message = format!("MountVolume.SetUp failed for volume {name:?} : {error}");
            upkeep.failures.push(Event::warning("FailedMount", "", message));
        }
        let Some(report) = expansion else { continue };
        match plugins.expand(&request).await {
            Ok(expanded) => upkeep.reports.extend(expanded.then_some(report)),
            Err(error) => {
                let message =
                    format!("MountVolume.NodeExpandVolume failed for volume {name:?} : {error}");
                upkeep.failures.push(Event::warning("VolumeResizeFailed", "", message));
            }
        }
    }
    upkeep
}
