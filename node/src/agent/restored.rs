//! Decides what a pod from the state file may do until a leader has sent all objects. Pure.
//!
//! The file differs from a leader's objects in two ways. It may be outdated, so a pod that could be
//! a second writer does not start (`second_writer.rs`). And by default it lacks all Secrets and
//! tokens, so a missing Secret may still exist. Whatever needs one waits, even if it is `optional`,
//! because a server could otherwise start without its password.
//!
//! A pod that has run on through a restart of the agent keeps the files of its volumes, and its
//! containers restart as they would have under the earlier agent.
//!
//! Only its containers with a variable from a Secret must wait for a leader if they exit, so their
//! liveness probes pause. A pod that mounts the default token with a `subPath` waits too. A pod
//! keeps the right to a private image that it has used before, without its pull Secret. An expired
//! certificate of the node keeps no pod from starting.
use super::claims;
use super::object_cache::{ObjectCache, ObjectKey};
use super::second_writer::{self, SecondWriter};
use super::tokens::Tokens;
use crate::pod::observed::Observed;
use crate::pod::plan::Action;
use crate::pod::probe::ProbeKind;
use crate::pod::spec::{Container, Pod, Volume};
use api::kinds::core::persistent_volume::node_secrets;
use api::kinds::core::service_account;
use api::typed::core_v1::{CSIVolumeSource, FlexVolumeSource, Secret};

/// The facts about one pod that no leader has confirmed yet.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// The state file had no Secrets and no tokens.
    pub(crate) lacks_secrets: bool,
    /// This agent has seen a container of the pod run. So nobody has turned the machine off, and
    /// nobody may have replaced the pod.
    has_run: bool,
    /// The last reason why an action had to wait.
    pub(crate) wait: Option<LeaderWait>,
}

/// Why a pod or a container does not start without a leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LeaderWait {
    #[error(transparent)]
    SecondWriter(SecondWriter),
    #[error("it needs the Secret {0:?}, which nodes save only with {REMEDY}")]
    Secret(String),
    #[error("it needs a token besides its default one, which nodes save only with {REMEDY}")]
    Token,
}

const REMEDY: &str = "state-file: with-secrets in the ConfigMap kube-system/parts";

impl Restored {
    pub(crate) fn new(lacks_secrets: bool) -> Self {
        Self { lacks_secrets, ..Self::default() }
    }

    /// Removes the actions that must wait for a leader. Returns the reason if it is a new one.
    pub(super) fn hold_back(
        &mut self,
        actions: &mut Vec<Action>,
        pod: &Pod,
        observed: &Observed,
        tokens: &Tokens,
        cache: &ObjectCache,
    ) -> Option<&LeaderWait> {
        self.has_run |= observed.running().next().is_some();

        let mut found = None;
        actions.retain(|action| {
            // A container that could not start again is not stopped for a failed probe.
            if let Action::Probe { container, kind: ProbeKind::Liveness, .. } = action {
                return self.check_variables(pod, container, cache).is_ok();
            }
            self.check(action, pod, tokens, cache).map_err(|wait| found = Some(wait)).is_ok()
        });
        if found.is_none() || found == self.wait {
            return None;
        }
        self.wait = found;
        self.wait.as_ref()
    }

    fn check(
        &self,
        action: &Action,
        pod: &Pod,
        tokens: &Tokens,
        cache: &ObjectCache,
    ) -> Result<(), LeaderWait> {
        // Even the setup of a volume can write to it.
        let brings_up =
            matches!(action, Action::Volumes | Action::RunSandbox { .. } | Action::Start { .. });
        if brings_up
            && !self.has_run
            && let Some(reason) = second_writer::find(pod, cache)
        {
            model::mark!("second-writer-waits-for-leader");
            return Err(LeaderWait::SecondWriter(reason));
        }

        match action {
            Action::Start { container, .. } => self.check_variables(pod, container, cache),
            // The setup is a pod's first step, so it waits for the needs of all later ones.
            Action::Volumes => {
                self.check_secrets(needed_secrets(pod, cache), cache)?;
                let has_tokens = tokens.complete(&without_default_token(pod));
                if has_tokens { Ok(()) } else { Err(LeaderWait::Token) }
            }
            _ => Ok(()),
        }
    }

    fn check_variables(
        &self,
        pod: &Pod,
        container: &str,
        cache: &ObjectCache,
    ) -> Result<(), LeaderWait> {
        let names = pod.container(container).into_iter().flat_map(variable_secrets);
        self.check_secrets(names.map(|name| secret_key(pod, name)).collect(), cache)
    }

    fn check_secrets(&self, needed: Vec<ObjectKey>, cache: &ObjectCache) -> Result<(), LeaderWait> {
        match needed.into_iter().find(|key| cache.get(key).is_none()) {
            Some(missing) if self.lacks_secrets => Err(LeaderWait::Secret(missing.name)),
            _ => Ok(()),
        }
    }
}

/// Returns the pod without the token that admission gives to every pod. Few programs use that
/// token, and it is of no use while no member answers. Its file appears with the next refresh.
pub(super) fn without_default_token(pod: &Pod) -> Pod {
    // A mount with a subPath sees no refresh.
    let has_sub_path = |volume: &Volume| {
        let mut mounts = pod.spec.all_containers().flat_map(|container| &container.volume_mounts);
        mounts.any(|mount| {
            mount.name == volume.name
                && !(mount.sub_path.is_empty() && mount.sub_path_expr.is_empty())
        })
    };

    let mut reduced = pod.clone();
    for volume in &mut reduced.spec.volumes {
        if volume.name.starts_with(service_account::VOLUME)
            && !has_sub_path(volume)
            && let Some(projected) = &mut volume.projected
        {
            projected.sources.retain(|source| source.service_account_token.is_none());
        }
    }
    reduced
}

/// Returns the Secrets of the pod's variables and volumes, including those that drivers get. Pull
/// Secrets are not among them, because the node has the pod's images already.
fn needed_secrets(pod: &Pod, cache: &ObjectCache) -> Vec<ObjectKey> {
    let used = pod.spec.volumes.iter().filter(|volume| pod.spec.uses_volume(volume));
    let of_variables = pod.spec.all_containers().flat_map(variable_secrets);
    let named = used.flat_map(volume_secrets).chain(of_variables);

    let claimed = claims::of_pod(pod).filter_map(|(_, claim)| claims::named_volume(cache, &claim));
    let of_drivers = claimed.flat_map(node_secrets);
    let of_drivers = of_drivers.map(|key| ObjectKey::new(&key.resource, &key.namespace, &key.name));
    named.map(|name| secret_key(pod, name)).chain(of_drivers).collect()
}

fn volume_secrets(volume: &Volume) -> impl Iterator<Item = &str> {
    let whole = volume.secret.iter().map(|source| source.secret_name.as_str());
    let projected = volume.projected.iter().flat_map(|projected| &projected.sources);
    let projected = projected.filter_map(|source| Some(source.secret.as_ref()?.name.as_str()));
    // The fields of another source read as empty.
    let of_driver = volume.plugin_source().into_iter().flat_map(|(_, source)| {
        let csi = CSIVolumeSource::new(source).node_publish_secret_ref();
        [csi.name(), FlexVolumeSource::new(source).secret_ref().name()]
    });
    whole.chain(projected).chain(of_driver).filter(|name| !name.is_empty())
}

fn variable_secrets(container: &Container) -> impl Iterator<Item = &str> {
    let whole = container.env_from.iter().filter_map(|source| source.secret_ref.as_ref());
    let sources = container.env.iter().filter_map(|variable| variable.value_from.as_ref());
    let keys = sources.filter_map(|source| source.secret_key_ref.as_ref());
    whole.chain(keys).map(|reference| reference.name.as_str())
}

fn secret_key(pod: &Pod, name: &str) -> ObjectKey {
    ObjectKey::new(Secret::RESOURCE, &pod.metadata.namespace, name)
}
