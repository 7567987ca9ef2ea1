//! The loop's handlers for PersistentVolumes: it reclaims released volumes, and reports volumes
//! that are full or hang.
use super::{LoopEvent, SyncLoop};
use crate::agent::claims;
use crate::agent::events::Event;
use crate::agent::object_cache::ObjectKey;
use crate::agent::pod_state::PodState;
use crate::limits::{MEASURE_EVERY, SLOW_MOUNT_CHECKS};
use crate::volume::driver;
use api::unstructured::text;
use api::volume_binding::objects::CLAIMS;
use link::message::FromNode;
use serde_json::Value;
use std::collections::BTreeMap;

fn uses(state: &PodState, claim: &ObjectKey) -> bool {
    !state.removed
        && state.pod.as_ref().is_ok_and(|pod| claims::of_pod(pod).any(|(_, key)| key == *claim))
}

fn claim_of(volume: &Value) -> ObjectKey {
    ObjectKey::new(
        CLAIMS,
        text(volume, "/spec/claimRef/namespace"),
        text(volume, "/spec/claimRef/name"),
    )
}

/// Whether the pod has got its volumes, perhaps from an earlier agent.
fn has_volumes(state: &PodState) -> bool {
    state.observed.volumes_ready
        || state.pod.as_ref().is_ok_and(|pod| pod.status["phase"] == "Running")
}

impl SyncLoop {
    /// Resolves the claims of a pod, by the names of its volumes.
    pub(super) fn persistent_volumes(
        &self,
        state: &PodState,
    ) -> BTreeMap<String, Result<Value, String>> {
        let Ok(pod) = &state.pod else { return BTreeMap::new() };
        let uid = pod.metadata.uid.as_str();
        let resolved = claims::of_pod(pod).map(|(volume, key)| {
            let holds = |other: &PodState| {
                let mounted = has_volumes(other) || other.observed.busy.contains("volumes");
                mounted && (other.deleted || other.holds_resources()) && uses(other, &key)
            };
            let in_use = || {
                !has_volumes(state)
                    && self.pods.iter().any(|(other, state)| other != uid && holds(state))
            };
            let owner = volume.ephemeral.is_some().then_some(uid);
            (
                volume.name.clone(),
                claims::resolve(&self.cache, &self.interfaces.node, &key, owner, in_use),
            )
        });
        resolved.collect()
    }

    /// Ends the back-off of the pods that wait for this volume.
    pub(super) fn handle_volume_change(&mut self, key: &ObjectKey) {
        let Some(claim) = self.cache.get(key).map(claim_of) else { return };
        for uid in self.select_pods(|state| uses(state, &claim)) {
            if self
                .pods
                .get_mut(&uid)
                .and_then(|state| state.observed.failures.remove("volumes"))
                .is_some()
            {
                self.request_sync(&uid);
            }
        }
    }

    pub(super) fn reclaim_volumes(&mut self) {
        // A pod that was deleted by force may still be stopping, or even publishing the volume.
        let blocked = |volume: &Value| {
            self.pods.values().any(|state| state.deleted && uses(state, &claim_of(volume)))
        };
        for volume in
            self.reclaims.begin_due(&self.cache, &self.interfaces.node, blocked, rt::wall().0)
        {
            let interfaces = self.interfaces.clone();
            self.spawn("volume reclaim", async move {
                let result =
                    async { driver::find(&interfaces.drivers, &volume)?.reclaim(&volume).await }
                        .await;
                LoopEvent::VolumeReclaimed(volume, result.map_err(|error| error.to_string()))
            });
        }
    }

    pub(super) fn report_reclaimed(&mut self, volume: &Value, result: Result<(), String>) {
        let name = text(volume, "/metadata/name").to_owned();
        self.reclaims.finish(&name, rt::wall().0);
        match &result {
            Ok(()) => tracing::info!(volume = name, "removed the data of a released volume"),
            Err(error) => tracing::warn!(
                volume = name,
                error,
                "reclaiming a released volume failed; will retry"
            ),
        }
        let revision = text(volume, "/metadata/resourceVersion").parse().unwrap_or(0);
        // If the outbox is full, the next attempt sends the report.
        let _ = self.outbox.try_send(FromNode::Reclaimed { name, revision, result });
    }

    /// Runs every `MEASURE_EVERY`.
    pub(super) fn check_volumes(&mut self) {
        self.reclaim_volumes();
        let waits = |state: &PodState| {
            state.volume_health.checking || state.observed.busy.contains("volumes")
        };
        for uid in self.select_pods(waits) {
            self.count_unfinished(&uid);
        }
        let has_claims = |state: &PodState| {
            state.live_pod().is_some_and(|pod| claims::of_pod(&pod).next().is_some())
        };
        let mounted = |state: &PodState| {
            state.observed.volumes_ready && has_claims(state) && state.holds_resources()
        };
        for uid in self.select_pods(|state| !waits(state) && mounted(state)) {
            let (interfaces, volumes) =
                (self.interfaces.clone(), self.persistent_volumes(&self.pods[&uid]));
            if let Some(state) = self.pods.get_mut(&uid) {
                (state.volume_health.checking, state.volume_health.unfinished) = (true, 0);
            }
            self.spawn("volume check", async move {
                for (name, volume) in volumes {
                    let Ok(volume) = volume else { continue };
                    let Ok(driver) = driver::find(&interfaces.drivers, &volume) else { continue };
                    if let Err(error) = driver.check(&volume).await {
                        return LoopEvent::VolumesChecked(
                            uid,
                            Some(format!("Volume {name}: {error}")),
                        );
                    }
                }
                LoopEvent::VolumesChecked(uid, None)
            });
        }
    }

    /// Records an Event, at doubling intervals, about a call that hangs. The call is not repeated:
    /// a system call that hangs cannot be cancelled, and each attempt would hold another thread.
    fn count_unfinished(&mut self, uid: &str) {
        let Some(PodState { pod: Ok(pod), volume_health: health, .. }) = self.pods.get_mut(uid)
        else {
            return;
        };
        health.unfinished += 1;
        if health.unfinished < SLOW_MOUNT_CHECKS || !health.unfinished.is_power_of_two() {
            return;
        }
        let names: Vec<&str> = pod.spec.volumes.iter().map(|volume| volume.name.as_str()).collect();
        let (names, seconds) = (names.join(" "), (SLOW_MOUNT_CHECKS - 1) * MEASURE_EVERY / 1_000);
        let message = format!(
            "One of the volumes [{names}] has not answered for more than {seconds} s: check its \
             disk or file server. \
            If a large volume is getting an fsGroup, set fsGroupChangePolicy to OnRootMismatch. \
            The node keeps waiting."
        );
        let reason = if health.checking { "VolumeConditionAbnormal" } else { "FailedMount" };
        self.record_pod_event(uid, &Event::warning(reason, "", message));
    }

    pub(super) fn report_volume_problem(&mut self, uid: &str, problem: Option<String>) {
        let Some(health) = self.pods.get_mut(uid).map(|state| &mut state.volume_health) else {
            return;
        };
        health.checking = false;
        if !self.connected || health.problem == problem {
            return;
        }
        health.problem.clone_from(&problem);
        if let Some(message) = problem {
            self.record_pod_event(uid, &Event::warning("VolumeConditionAbnormal", "", message));
        }
    }
}
