//! Says which volumes a backup copies, and which of them the last one lacks.
use super::record::{self, BackupRecord, VolumeRecord};
use crate::submit::Actor;
use api::kinds::core::persistent_volume::{bound_claim, source_name};
use api::status::Status;
use api::typed::core_v1::{PersistentVolume, PersistentVolumeClaim};
use api::volume_binding::local_path;
use consensus::Member;
use model::object::Object;
use model::revision::Millis;
use rt::monitor::{Metric, Report};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use store::view::View;

/// With the value `false`, this annotation keeps a claim's files out of backups.
pub const BACKUP_ANNOTATION: &str = "rutter.dev/backup";
const HOST_LABEL: &str = "kubernetes.io/hostname";
const COMPLETED: Metric = Metric::gauge(
    "rutter_backup_timestamp_seconds",
    "When a backup was last known to be complete; 0 if there was none.",
);
const LACKING: Metric = Metric::gauge(
    "rutter_backup_lacks_volume",
    "1 for each claim whose files the last backup lacks.",
);
/// The claims that one line of `rutter status` names.
const NAMED_MAX: usize = 20;

/// What a backup reports to `/rutter/v1/backup/volumes` when it has tried all volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeCompletion {
    /// The time since it has listed the volumes. Its own clock may be wrong.
    pub age_ms: u64,
    /// The reason for each claim, as `NAMESPACE/NAME`, that it could not copy.
    pub failures: BTreeMap<String, String>,
    /// Whether a member has started it.
    pub is_scheduled: bool,
}

/// Returns the node from which a backup copies a PersistentVolume. `None` if the volume is no
/// directory of exactly one node.
#[must_use]
pub fn node_of(volume: &Value) -> Option<&str> {
    if let Some(node) = local_path::node_of(volume) {
        return Some(node);
    }
    let spec = PersistentVolume::new(volume).spec();
    let terms = spec.node_affinity().required().node_selector_terms();
    let term = terms.iter().next().filter(|_| terms.len() == 1)?;
    let mut requirements = term.match_expressions().iter();
    let host = requirements.find(|one| one.key() == HOST_LABEL && one.operator() == "In")?;
    let has_files =
        matches!(source_name(volume), "local" | "hostPath") && spec.volume_mode() != "Block";
    host.values().iter().next().filter(|_| has_files && host.values().len() == 1)
}

/// Whether the PersistentVolumeClaim uses this PersistentVolume, and wants its files in backups.
#[must_use]
pub fn is_wanted(claim: &Value, volume: &Value) -> bool {
    let claim = PersistentVolumeClaim::new(claim);
    claim.spec().volume_name() == PersistentVolume::new(volume).metadata().name()
        && claim.metadata().annotations().get(BACKUP_ANNOTATION) != Some("false")
}

/// When the last backup began that has both the log and all local volumes.
pub(crate) fn last_complete(view: &View) -> Option<Millis> {
    let record = BackupRecord::read(view)?;
    let volumes = record.volumes.as_ref().map_or(0, |volumes| volumes.complete);
    let needs_volumes = existed_at(view, Millis(record.time));
    let time = if needs_volumes { record.time.min(volumes) } else { record.time };
    (time > 0).then_some(Millis(time))
}

/// When the last complete backup began that a member has started.
#[must_use]
pub fn last_scheduled(view: &View) -> Option<Millis> {
    let time = BackupRecord::read(view)?.volumes?.scheduled;
    (time > 0).then_some(Millis(time))
}

/// Returns each claim, as `NAMESPACE/NAME`, whose files the last backup lacks, with the reason.
fn lacking(view: &View, record: &BackupRecord) -> BTreeMap<String, String> {
    let never = VolumeRecord::default();
    let last = record.volumes.as_ref().unwrap_or(&never);
    let reasons = wanted(view).filter_map(|(claim, object, volume)| {
        let reason = match last.failures.get(&claim) {
            Some(failure) => failure,
            None if node_of(&volume).is_none() => "it is no directory of one node",
            None if last.tried == 0 => "no backup has copied volumes",
            None if object.created.0 > last.tried => "it is newer than the backup",
            None => return None,
        };
        Some((claim, reason.to_owned()))
    });
    reasons.collect()
}

/// Whether a backup at `time` had a volume to copy.
fn existed_at(view: &View, time: Millis) -> bool {
    wanted(view).any(|(_, object, volume)| object.created <= time && node_of(&volume).is_some())
}

/// The volumes that belong in a backup, each with its claim.
fn wanted(view: &View) -> impl Iterator<Item = (String, &Object, Value)> {
    view.list(PersistentVolume::RESOURCE, None).filter_map(|object| {
        let volume = object.value();
        let key = bound_claim(&volume)?;
        let claim = view.get(PersistentVolumeClaim::RESOURCE, &key.namespace, &key.name)?.value();
        let name = format!("{}/{}", key.namespace, key.name);
        is_wanted(&claim, &volume).then_some((name, &**object, volume))
    })
}

pub(crate) async fn write(
    member: &Member,
    by: Actor<'_>,
    completion: &VolumeCompletion,
) -> Result<(), Status> {
    let change = |record: &mut BackupRecord, now: Millis| {
        let volumes = record.volumes.get_or_insert_default();
        volumes.tried = (now - Duration::from_millis(completion.age_ms)).0;
        volumes.failures.clone_from(&completion.failures);
        if completion.failures.is_empty() {
            volumes.complete = volumes.tried;
            if completion.is_scheduled {
                volumes.scheduled = volumes.tried;
            }
        }
    };
    record::update(member, by, "a backup has copied the volumes", change).await
}

/// Reports the time of the last complete backup, and the volumes that the last one lacks. Those at
/// which it has failed are a problem.
pub(crate) fn report(view: &View, report: &mut Report) {
    report.count(&COMPLETED, &[], last_complete(view).unwrap_or_default().0 / 1_000);
    report.declare(&LACKING);
    let Some(record) = &BackupRecord::read(view) else { return };
    let mut by_reason: BTreeMap<(bool, String), Vec<String>> = BTreeMap::new();
    for (claim, reason) in lacking(view, record) {
        let (namespace, name) = claim.split_once('/').unwrap_or_default();
        report.count(&LACKING, &[("namespace", namespace), ("persistentvolumeclaim", name)], 1);
        let has_failed = record.volumes.iter().any(|last| last.failures.contains_key(&claim));
        by_reason.entry((has_failed, reason)).or_default().push(claim);
    }

    let mut failures = Vec::new();
    for ((has_failed, reason), mut claims) in by_reason {
        if claims.len() > NAMED_MAX {
            let more = format!("{} more", claims.len() - NAMED_MAX);
            claims.splice(NAMED_MAX.., [more]);
        }
        let line = format!("{}: {reason}", claims.join(", "));
        if has_failed {
            failures.push(line);
        } else {
            report.notice(format!("the last backup lacks the files of {line}"));
        }
    }
    if !failures.is_empty() {
        report.problem(
            "backup-incomplete",
            format!("the last backup lacks the files of {}", failures.join("; and of ")),
            format!(
                "correct that, and run the backup again; the annotation {BACKUP_ANNOTATION}=false \
                 leaves a claim out"
            ),
        );
    }
}
