//! The files of the local volumes of a `rutter up`, for `rutter mark` and `rutter reset`.
//!
//! `OWNERS` says which revisions' copies are still needed. The cluster's marks could not, because
//! those of a deleted namespace are only in the history, and a reset must still find their files.
use crate::directory::folders;
use crate::failure::Failure;
use crate::flags::cluster::SERVICE_DIR;
use crate::flags::scope::ScopedConnection;
use crate::named::{container, take_turn, unwritable};
use crate::output;
use api::unstructured::{items, text};
use api::volume_binding::local_path;
use hyper::Method;
use node::system_error::SystemError;
use node_linux::volume::local::saved::{LocalVolume, SavedVolumes};
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CLAIMS: &str = "/api/v1/persistentvolumeclaims";
const OWNERS: &str = "marks.json";
/// How a Node names the runtime of plain processes.
const PLAIN_RUNTIME: &str = "process:";
/// A restored claim is bound within a second, or when its first pod is scheduled.
const BINDING_WAIT: Duration = Duration::from_secs(15);
const BINDING_POLL: Duration = Duration::from_millis(50);
/// The copy of a smaller volume takes no noticeable time.
const ANNOUNCED_BYTES_MIN: u64 = 64 << 20;

/// No other command uses the copies until this is dropped.
pub(crate) struct VolumeFiles {
    dir: PathBuf,
    saved: SavedVolumes,
    _turn: File,
}

impl VolumeFiles {
    /// `None` if the directory has no nodes.
    pub(crate) fn open(dir: &Path) -> Result<Option<Self>, Failure> {
        let nodes = folders(&dir.join("nodes"))?;
        if nodes.is_empty() {
            return Ok(None);
        }
        let _turn = take_turn(&dir.join("nodes"))?;
        Ok(Some(Self { dir: dir.into(), saved: SavedVolumes::new(nodes), _turn }))
    }

    /// Whether the cluster is that of the systemd unit, whose pods serve other people.
    pub(crate) fn is_of_service(&self) -> bool {
        self.dir == Path::new(SERVICE_DIR) && !container::is_inside()
    }

    /// The disk space of the volume of each claim, by its `NAMESPACE/NAME`.
    pub(crate) async fn sizes(
        &self,
        server: &mut ScopedConnection,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        let volumes = self.volumes(server).await?.into_iter();
        Ok(volumes.filter_map(|volume| Some((volume.claim.clone(), volume.bytes()?))).collect())
    }

    pub(crate) fn saved_claims(&self, revision: u64) -> Result<Vec<String>, Failure> {
        Ok(self.saved.of_revision(revision).map_err(disk_failure)?.into_keys().collect())
    }

    /// Copies the files of those of `claims` that have a volume here.
    pub(crate) async fn save(
        &self,
        server: &mut ScopedConnection,
        revision: u64,
        claims: &[String],
    ) -> Result<(), Failure> {
        let mut volumes = self.volumes(server).await?;
        volumes.retain(|volume| claims.contains(&volume.claim) && volume.bytes().is_some());
        let saving = self.saved.save(revision, &volumes, |volume| announce("saving", volume));
        saving.await.map_err(disk_failure)
    }

    /// Fails if a plain process uses one of `claims`. It opens files by their paths, so it would
    /// write into the restored ones until it has stopped.
    pub(crate) async fn check_users(
        &self,
        server: &mut ScopedConnection,
        claims: &[String],
    ) -> Result<(), Failure> {
        let nodes: Value = server.call(Method::GET, "/api/v1/nodes", None).await?;
        let runtime = |node| text(node, "/status/nodeInfo/containerRuntimeVersion");
        if !items(&nodes, "items").iter().any(|node| runtime(node).starts_with(PLAIN_RUNTIME)) {
            return Ok(());
        }
        for volume in self.volumes(server).await?.iter().filter(|one| claims.contains(&one.claim)) {
            if !volume.pods().map_err(disk_failure)?.is_empty() {
                return Err(Failure::new(
                    format!("nothing was changed, because a plain process uses {}", volume.claim),
                    "delete its pod or scale its workload to 0, and the reset brings it back",
                ));
            }
        }
        Ok(())
    }

    /// Removes those from `claims` that the cluster does not have.
    pub(crate) async fn retain_existing(
        &self,
        server: &mut ScopedConnection,
        claims: &mut Vec<String>,
    ) -> Result<(), Failure> {
        let list: Value = server.call(Method::GET, CLAIMS, None).await?;
        let name = |claim| {
            ["/metadata/namespace", "/metadata/name"].map(|path| text(claim, path)).join("/")
        };
        let existing = Vec::from_iter(items(&list, "items").iter().map(name));
        claims.retain(|claim| existing.contains(claim));
        Ok(())
    }

    /// Gives each claim its copy of `revision`, and keeps its present files as that of `before`.
    /// Returns the claims that have got theirs. The others have no volume on this machine.
    pub(crate) async fn put_back(
        &self,
        server: &mut ScopedConnection,
        claims: &[String],
        revision: u64,
        before: u64,
    ) -> Result<Vec<String>, Failure> {
        let mut copies = self.saved.of_revision(revision).map_err(disk_failure)?;
        copies.retain(|claim, _| claims.contains(claim));
        let started = rt::now();
        let volumes = loop {
            let mut volumes = self.volumes(server).await?;
            volumes.retain(|volume| copies.contains_key(&volume.claim));
            if volumes.len() == copies.len() || rt::now().since(started) > BINDING_WAIT {
                break volumes;
            }
            rt::sleep(BINDING_POLL).await;
        };
        for volume in &volumes {
            announce("restoring", volume);
            self.saved.put_back(volume, &copies[&volume.claim], before).map_err(disk_failure)?;
        }
        Ok(volumes.into_iter().map(|volume| volume.claim).collect())
    }

    /// The revision whose files each owner keeps.
    pub(crate) fn owners(&self) -> Result<BTreeMap<String, u64>, Failure> {
        let path = self.dir.join(OWNERS);
        let owners = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeMap::new()),
            text => text.and_then(|text| Ok(serde_json::from_slice(&text)?)),
        };
        owners.map_err(|error| unwritable(&path, &error))
    }

    /// Gives each owner its revision or none, and removes the copies that then have no owner.
    pub(crate) fn assign(&self, changes: &[(&str, Option<u64>)]) -> Result<(), Failure> {
        let before = self.owners()?;
        let mut owners = before.clone();
        for (owner, revision) in changes {
            owners.remove(*owner);
            owners.extend(revision.map(|revision| ((*owner).to_owned(), revision)));
        }
        if owners != before {
            let path = self.dir.join(OWNERS);
            durable::write(&path, json!(owners).to_string().as_bytes(), Readers::Owner)
                .map_err(|error| unwritable(&path, &error))?;
        }
        self.saved.keep_only(&owners.into_values().collect()).map_err(disk_failure)
    }

    /// The provisioned volumes on this machine's nodes whose claims are bound.
    async fn volumes(&self, server: &mut ScopedConnection) -> Result<Vec<LocalVolume>, Failure> {
        let claims: Value = server.call(Method::GET, CLAIMS, None).await?;
        let volumes: Value = server.call(Method::GET, "/api/v1/persistentvolumes", None).await?;
        let volumes = items(&volumes, "items").iter();
        let volumes = BTreeMap::from_iter(volumes.map(|one| (text(one, "/metadata/name"), one)));

        let locate = |claim: &Value| {
            let name = text(claim, "/spec/volumeName");
            let node = self.dir.join("nodes").join(local_path::node_of(volumes.get(name)?)?);
            let claim = ["/metadata/namespace", "/metadata/name"].map(|path| text(claim, path));
            LocalVolume::new(&node, name, claim).filter(|_| node.is_dir())
        };
        let bound = items(&claims, "items").iter().filter(|claim| {
            claim["status"]["phase"] == "Bound" && claim["metadata"]["deletionTimestamp"].is_null()
        });
        Ok(bound.filter_map(locate).collect())
    }
}

fn announce(verb: &str, volume: &LocalVolume) {
    if let Some(bytes) = volume.bytes().filter(|bytes| *bytes >= ANNOUNCED_BYTES_MIN) {
        output::remark(&format!("{verb} the files of {} ({} MB)", volume.claim, bytes / 1_000_000));
    }
}

fn disk_failure(error: SystemError) -> Failure {
    let next = match error.kind() {
        ErrorKind::PermissionDenied => "run the command as the user who runs the cluster",
        _ => "check that the disk is not full, and run the command again",
    };
    Failure::new(error, next)
}
