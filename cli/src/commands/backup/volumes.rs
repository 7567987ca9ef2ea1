//! Copies the files of all local volumes into a repository, and tells the cluster the result.
//!
//! Each volume gets a snapshot of its own. Volumes that share a pod are captured together, because
//! a database may have its data on one and its journal on another.
use super::hook;
use super::node_client::{NodeClient, new_copy};
use super::repository::{Repository, Snapshot, clear, unusable};
use super::staging::{FILES, MANIFEST, Staging};
use super::transfer::fetch;
use crate::client::ApiClient;
use crate::directory::folders;
use crate::failure::Failure;
use crate::operator;
use api::kinds::core::pod::references::volume_claims;
use api::unstructured::{items, text};
use api::volume_binding::local_path;
use control::backup::volumes::{VolumeCompletion, is_wanted, node_of};
use control::operator::request::OperatorRequest;
use futures::future::try_join_all;
use hyper::Method;
use messages::volume_copy::{CopyStep, FileEntry, VolumeState};
use rt::IgnoreError as _;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The cluster gets this many failures, with this much of each text.
const REPORTED_MAX: (usize, usize) = (100, 200);
/// The tag of a snapshot without any file.
const EMPTY: &str = "empty";

/// A volume that belongs in the backup.
#[derive(Clone)]
pub(super) struct LocalVolume {
    pub(super) name: String,
    /// As `NAMESPACE/NAME`.
    pub(super) claim: String,
    pub(super) node: String,
    /// The PersistentVolume.
    pub(super) object: Value,
}

/// The volumes of a cluster at one moment.
pub(super) struct VolumeList {
    pub(super) volumes: Vec<LocalVolume>,
    /// Of all PersistentVolumes, also those that the backup leaves out.
    pub(super) all_names: BTreeSet<String>,
    listed: rt::Instant,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CopiedVolume {
    pub(super) claim: String,
    snapshot: String,
    pub(super) files: usize,
    pub(super) bytes: u64,
    pub(super) fetched_bytes: u64,
    pub(super) pause_ms: u64,
}

#[derive(Default)]
pub(super) struct VolumeResults {
    pub(super) copied: Vec<CopiedVolume>,
    /// By claim. A volume whose command has failed is in both.
    pub(super) failures: BTreeMap<String, Failure>,
}

/// What the copies of all volumes need.
struct Copier<'a> {
    target: &'a ApiClient,
    repository: &'a Repository,
    cluster: &'a str,
    snapshots: &'a [Snapshot],
}

/// One volume on its way.
struct VolumeCopy<'a> {
    volume: &'a LocalVolume,
    copy: u32,
    staging: Staging,
    entries: Vec<FileEntry>,
    fetched_bytes: u64,
}

async fn get(target: &ApiClient, path: &str) -> Result<Value, Failure> {
    target.connect().await?.json(Method::GET, path, None).await
}

fn claim_name(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

impl VolumeList {
    pub(super) async fn read(target: &ApiClient) -> Result<Self, Failure> {
        let listed = rt::now();
        let volumes = get(target, "/api/v1/persistentvolumes").await?;
        let claims = get(target, "/api/v1/persistentvolumeclaims").await?;
        let name_at = |object: &Value| claim_name(text(object, "namespace"), text(object, "name"));
        let claims = items(&claims, "items").iter();
        let claims = BTreeMap::from_iter(claims.map(|claim| (name_at(&claim["metadata"]), claim)));

        let local = items(&volumes, "items").iter().filter_map(|object| {
            let claim = name_at(&object["spec"]["claimRef"]);
            let node = node_of(object)?.to_owned();
            let name = text(object, "/metadata/name").to_owned();
            is_wanted(claims.get(&claim)?, object).then(|| LocalVolume {
                name,
                claim,
                node,
                object: object.clone(),
            })
        });
        let names = items(&volumes, "items").iter().map(|one| text(one, "/metadata/name").into());
        let all_names = names.collect();
        let mut volumes = Vec::from_iter(local);
        volumes.sort_by(|one, other| one.claim.cmp(&other.claim));
        Ok(Self { volumes, all_names, listed })
    }

    /// Copies each volume that it can. `snapshots` are those of the repository.
    pub(super) async fn copy(
        &self,
        target: &ApiClient,
        (repository, snapshots): (&Repository, &[Snapshot]),
        cluster: &str,
    ) -> Result<VolumeResults, Failure> {
        let copier = Copier { target, repository, cluster, snapshots };
        let mut results = VolumeResults::default();
        let namespaces = self.volumes.iter().filter_map(|volume| volume.claim.split('/').next());
        for namespace in BTreeSet::from_iter(namespaces) {
            let path =
                format!("/api/v1/namespaces/{namespace}/pods?fieldSelector=status.phase=Running");
            let pods = get(target, &path).await?;
            let mut time_left = hook::NAMESPACE_WAIT;
            for (volumes, pods) in groups(&self.volumes, namespace, items(&pods, "items")) {
                // Files as after a power cut are better than none, so a failure stops nothing.
                for pod in pods {
                    if let Err(failure) = hook::run_all(target, pod, &mut time_left).await {
                        results.fail(volumes.iter().copied(), &failure);
                    }
                }
                copier.copy_group(&volumes, &mut results).await;
            }
        }

        // The placeholders of deleted volumes are of no more use.
        for dir in folders(&repository.work.join("volumes"))? {
            if !self.volumes.iter().any(|volume| dir.ends_with(&volume.name)) {
                clear(&dir).map_err(|error| unusable(&dir, &error))?;
            }
        }
        Ok(results)
    }

    /// The results if no volume could be tried.
    pub(super) fn fail(&self, failure: &Failure) -> VolumeResults {
        let mut results = VolumeResults::default();
        results.fail(self.volumes.iter(), failure);
        results
    }

    pub(super) async fn report(
        &self,
        target: &ApiClient,
        results: &VolumeResults,
        is_scheduled: bool,
    ) -> Result<(), Failure> {
        let failures = results.failures.iter().take(REPORTED_MAX.0).map(|(claim, failure)| {
            (claim.clone(), failure.what[..failure.what.floor_char_boundary(REPORTED_MAX.1)].into())
        });
        let age_ms = rt::now().since(self.listed).as_millis() as u64;
        let completion = VolumeCompletion { age_ms, failures: failures.collect(), is_scheduled };
        operator::call(target, &OperatorRequest::VolumesCopied(completion)).await.map(drop)
    }
}

impl VolumeResults {
    fn fail<'v>(&mut self, volumes: impl Iterator<Item = &'v LocalVolume>, failure: &Failure) {
        for volume in volumes {
            self.failures.insert(volume.claim.clone(), Failure::new(&failure.what, &failure.next));
        }
    }

    /// Fails with the first reason if a volume is missing.
    pub(super) fn require_all(&self) -> Result<(), Failure> {
        let Some(first) = self.failures.values().next() else { return Ok(()) };
        let claims = Vec::from_iter(self.failures.keys().map(String::as_str)).join(", ");
        let what = format!("the backup is not complete, because of {claims}: {}", first.what);
        Err(Failure::incomplete(what, &first.next))
    }
}

/// Divides the volumes of a namespace into those that pods connect, each group with these pods.
fn groups<'a>(
    all: &'a [LocalVolume],
    namespace: &str,
    pods: &'a [Value],
) -> Vec<(Vec<&'a LocalVolume>, Vec<&'a Value>)> {
    let prefix = claim_name(namespace, "");
    let own = all.iter().filter(|volume| volume.claim.starts_with(&prefix));
    let mut groups = Vec::from_iter(own.map(|volume| (vec![volume], Vec::new())));
    for pod in pods {
        let claims =
            Vec::from_iter(volume_claims(pod).map(|used| claim_name(namespace, &used.name)));
        let is_used = |volume: &&LocalVolume| {
            claims.contains(&volume.claim) && volume.node == text(pod, "/spec/nodeName")
        };
        let mut merged = (Vec::new(), vec![pod]);
        for (volumes, others) in groups.extract_if(.., |(volumes, _)| volumes.iter().any(is_used)) {
            merged.0.extend(volumes);
            merged.1.extend(others);
        }
        groups.extend(Some(merged).filter(|(volumes, _)| !volumes.is_empty()));
    }
    groups
}

impl Copier<'_> {
    async fn copy_group(&self, group: &[&LocalVolume], results: &mut VolumeResults) {
        let node = NodeClient::new(self.target, &group[0].node);
        let mut volumes = Vec::new();
        for volume in group {
            match require_files(&node, volume).await {
                Ok(()) => volumes.push(*volume),
                Err(failure) => results.fail([*volume].into_iter(), &failure),
            }
        }
        if volumes.is_empty() {
            return;
        }

        let mut copies = Vec::new();
        let captured = self.capture(&node, &volumes, &mut copies).await;
        for VolumeCopy { copy, .. } in &copies {
            node.send(CopyStep::End { copy: *copy }).await.ignore_error("the node ends it later");
        }
        if let Err(failure) = &captured {
            results.fail(volumes.iter().copied(), failure);
        }
        for mut copy in copies {
            match captured.as_ref().map(|pause_ms| self.save(&mut copy, *pause_ms)) {
                Ok(Ok(copied)) => {
                    results.copied.push(copied);
                    continue;
                }
                Ok(Err(failure)) => results.fail([copy.volume].into_iter(), &failure),
                Err(_) => {}
            }
            copy.staging.abandon().ignore_error("the next backup removes these files");
        }
    }

    /// Fetches the volumes as they were at one instant. Returns the milliseconds of the pause.
    async fn capture<'v>(
        &self,
        node: &NodeClient,
        volumes: &[&'v LocalVolume],
        copies: &mut Vec<VolumeCopy<'v>>,
    ) -> Result<u64, Failure> {
        for volume in volumes {
            let dir = self.repository.work.join("volumes").join(&volume.name);
            let staging =
                Staging::open(dir.clone(), self.snapshots).map_err(|it| unusable(&dir, &it))?;
            let copy = new_copy();
            node.send(CopyStep::List { copy, volume: volume.object.clone() }).await?;
            let own = copies.push_mut(VolumeCopy {
                volume,
                copy,
                staging,
                entries: Vec::new(),
                fetched_bytes: 0,
            });
            own.fetch(node, |staging, entry| entry.stamp.is_some() && !staging.has(entry)).await?;
        }

        let all = copies.iter().map(|one| one.copy).collect();
        let pause_ms = node.ask(CopyStep::Capture { copies: all }).await?;
        // The node would drop captured files that wait for their turn behind a large volume.
        let fetches =
            copies.iter_mut().map(|one| one.fetch(node, |_, entry| entry.stamp.is_none()));
        try_join_all(fetches).await?;
        Ok(pause_ms)
    }

    fn save(&self, copy: &mut VolumeCopy<'_>, pause_ms: u64) -> Result<CopiedVolume, Failure> {
        let LocalVolume { name, claim, object, .. } = copy.volume;
        // The mount point of a static volume exists also without its disk.
        let is_empty = copy.entries.len() == 1;
        let last = self.snapshots.iter().rfind(|one| one.tag("volume") == Some(name));
        let had_files = last.is_some_and(|last| last.tag(EMPTY).is_none());
        if is_empty && had_files && local_path::node_of(object).is_none() {
            let what = "its directory is empty, although its last copy has files";
            return Err(Failure::new(what, "mount its disk, restore its files, or add any file"));
        }

        let staging = &mut copy.staging;
        let entries = std::mem::take(&mut copy.entries);
        let files = staging.arrange(entries).map_err(|error| unusable(staging.dir(), &error))?;

        let tags = [("cluster", self.cluster), ("volume", name), ("claim", claim)];
        let tags = tags.into_iter().chain(is_empty.then_some((EMPTY, "true")));
        let tags = Vec::from_iter(tags.map(|(tag, value)| format!("{tag}={value}")));
        let snapshot = self.repository.save(
            (&staging.tree(), &[FILES, MANIFEST]),
            staging.parent.as_deref(),
            &tags,
            &format!("saving {claim}"),
        )?;
        staging.finish(&snapshot, &files).map_err(|error| unusable(staging.dir(), &error))?;
        Ok(CopiedVolume {
            claim: claim.clone(),
            snapshot,
            files: files.iter().filter(|file| !file.entry.is_dir()).count(),
            bytes: files.iter().map(|file| file.entry.size).sum(),
            fetched_bytes: copy.fetched_bytes,
            pause_ms,
        })
    }
}

impl VolumeCopy<'_> {
    /// Reads the node's newest list, and the wanted files of it.
    async fn fetch(
        &mut self,
        node: &NodeClient,
        is_wanted: fn(&Staging, &FileEntry) -> bool,
    ) -> Result<(), Failure> {
        self.entries = node.entries(self.copy).await?;
        let into = (&mut self.staging, self.volume.claim.as_str());
        self.fetched_bytes += fetch((node, self.copy), &self.entries, is_wanted, into).await?;
        Ok(())
    }
}

/// An empty snapshot in place of a lost directory would hide the last good one.
async fn require_files(node: &NodeClient, volume: &LocalVolume) -> Result<(), Failure> {
    let what = format!("node {} does not have its directory", volume.node);
    match node.ask(CopyStep::Examine { volume: volume.object.clone() }).await? {
        VolumeState::Present => Ok(()),
        VolumeState::Unavailable => Err(Failure::new(what, "mount its disk, and run this again")),
        VolumeState::Missing => {
            Err(Failure::new(what, "start its pod, or run `rutter recover --volumes`"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn volumes_that_pods_connect_are_one_group() {
        let volumes =
            ["a/data", "a/journal", "a/logs", "a/alone", "b/data"].map(|claim| LocalVolume {
                name: String::new(),
                claim: claim.into(),
                node: "n".into(),
                object: Value::Null,
            });
        let pods = [["data", "journal"], ["logs", "journal"], ["other", "more"]].map(|claims| {
            let volumes = claims
                .map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
            json!({"spec": {"nodeName": "n", "volumes": volumes}})
        });
        let sizes =
            groups(&volumes, "a", &pods).into_iter().map(|(own, pods)| (own.len(), pods.len()));
        assert_eq!(Vec::from_iter(sizes), [(1, 0), (3, 2)]);
    }
}
