//! `rutter recover --volumes`: gives each volume whose node has never had its directory the files
//! of its newest snapshot. That is the state of a volume on the successor of a lost machine.
use super::node_client::{NodeClient, new_copy};
use super::repository::{Repository, Snapshot, clear, may_have_volumes, unusable};
use super::staging::{SavedFile, place_in, read_manifest};
use super::transfer::{ByteProgress, is_zeros};
use super::volumes::{LocalVolume, VolumeList};
use crate::client::ApiClient;
use crate::failure::{Failure, Output};
use crate::output;
use api::format::base64;
use messages::volume_copy::{CopyStep, FileEntry, FilePart, VolumeState};
use model::revision::Millis;
use serde_json::{Value, json};
use std::fs::{File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// A request ends when it has this many bytes, so it has less than twice as many.
const PUT_BYTES: usize = 1 << 20;
const CONTENT_BYTES: u64 = 768 << 10;

/// With `is_dry_run`, it only says which volumes would get files.
pub(crate) async fn run(
    target: &ApiClient,
    (place, passphrase): (&Path, &str),
    is_dry_run: bool,
    output: Output,
) -> Result<(), Failure> {
    let mut failure = None;
    let mut missing = Vec::new();
    for volume in VolumeList::read(target).await?.volumes {
        let step = CopyStep::Examine { volume: volume.object.clone() };
        match NodeClient::new(target, &volume.node).ask(step).await {
            Ok(VolumeState::Missing) => missing.push(volume),
            Ok(VolumeState::Present | VolumeState::Unavailable) => {}
            Err(error) => failure = failure.or(Some((volume.claim, error))),
        }
    }

    let mut restored = Vec::new();
    if !missing.is_empty() {
        if !may_have_volumes(place) {
            let what = format!("{} is no backup with volumes", place.display());
            return Err(Failure::new(what, "name the place that `rutter backup --to` has got"));
        }
        let repository = Repository::new(place, passphrase)?;
        let snapshots = repository.snapshots()?;
        for volume in missing {
            let newest = snapshots.iter().rfind(|one| one.tag("volume") == Some(&volume.name));
            let result = match newest {
                Some(_) if is_dry_run => Ok(()),
                Some(snapshot) => refill(target, &repository, snapshot, &volume).await,
                None => Err(Failure::new(
                    "the backup does not have it",
                    "to start with an empty volume, delete the claim and its pod",
                )),
            };
            let time = newest.and_then(Snapshot::time).map(Millis::rfc3339);
            match result {
                Ok(()) => {
                    restored.push(json!({"claim": volume.claim, "node": volume.node, "time": time}))
                }
                Err(error) => failure = failure.or(Some((volume.claim, error))),
            }
        }
    }

    output::print(output, &json!({"restored": restored}), |_| describe(&restored, is_dry_run));
    failure.map_or(Ok(()), |(claim, failure)| {
        Err(Failure::incomplete(
            format!("{claim} has got no files: {}", failure.what),
            failure.next,
        ))
    })
}

fn describe(restored: &[Value], is_dry_run: bool) -> String {
    if restored.is_empty() {
        return "No volume has got files.\n".into();
    }
    let verb = if is_dry_run { "would get" } else { "has" };
    let lines = restored.iter().map(|volume| {
        let [claim, node, time] = ["claim", "node", "time"].map(|name| output::field(volume, name));
        format!("{claim} on node {node} {verb} its files of {time}.\n")
    });
    lines.collect()
}

async fn refill(
    target: &ApiClient,
    repository: &Repository,
    snapshot: &Snapshot,
    volume: &LocalVolume,
) -> Result<(), Failure> {
    let tree = repository.work.join("restored");
    let sending = async {
        clear(&tree).map_err(|error| unusable(&tree, &error))?;
        output::remark(&format!("downloading {}", volume.claim));
        repository.restore(snapshot, &tree)?;
        let files = read_manifest(&tree).map_err(|error| unusable(&tree, &error))?;
        let total = files.iter().map(|file| file.entry.size).sum();
        let mut upload = Upload {
            node: NodeClient::new(target, &volume.node),
            copy: new_copy(),
            volume,
            parts: Vec::new(),
            bytes: 0,
            progress: ByteProgress::new(format!("sending {}", volume.claim), total),
        };
        for file in files {
            upload.add_file(&tree, file).await?;
        }
        upload.flush().await?;
        upload.node.send(CopyStep::Commit { copy: upload.copy }).await.map(drop)
    };
    let result = sending.await;
    result.and(clear(&tree).map_err(|error| unusable(&tree, &error)))
}

/// Collects parts into requests.
struct Upload<'a> {
    node: NodeClient,
    copy: u32,
    volume: &'a LocalVolume,
    parts: Vec<FilePart>,
    bytes: usize,
    progress: ByteProgress,
}

impl Upload<'_> {
    async fn add_file(&mut self, tree: &Path, file: SavedFile) -> Result<(), Failure> {
        let entry = &file.entry;
        let place = place_in(tree, entry);
        let failed = |error: io::Error| unusable(&place, &error);
        if entry.is_dir() || entry.is_file() {
            // Without root, this process could otherwise neither read nor remove some of them.
            std::fs::set_permissions(&place, Permissions::from_mode(0o700)).map_err(failed)?;
        }
        // A further name of a file needs no content.
        if !entry.is_file() || entry.link.is_some() || entry.size == 0 {
            return self.add(entry, 0, &[]).await;
        }
        let source = File::open(&place).map_err(failed)?;
        let mut hasher = blake3::Hasher::new();
        for offset in (0..entry.size).step_by(CONTENT_BYTES as usize) {
            let mut content = Vec::with_capacity(CONTENT_BYTES.min(entry.size) as usize);
            (&source).take(CONTENT_BYTES).read_to_end(&mut content).map_err(failed)?;
            hasher.update(&content);
            self.progress.add(content.len());
            if offset == 0 || !is_zeros(&content) {
                self.add(entry, offset, &content).await?;
            }
        }
        if file.blake3.as_deref() != Some(hasher.finalize().to_hex().as_str()) {
            let what = format!("its file {} in the newest snapshot is damaged", entry.path);
            return Err(Failure::new(
                what,
                "remove that snapshot with `restic forget`, and try again",
            ));
        }
        Ok(())
    }

    async fn add(&mut self, entry: &FileEntry, offset: u64, content: &[u8]) -> Result<(), Failure> {
        let content = base64::encode(content);
        self.bytes += content.len() + json!(entry).to_string().len();
        self.parts.push(FilePart { entry: entry.clone(), offset, content });
        if self.bytes >= PUT_BYTES { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), Failure> {
        self.bytes = 0;
        let parts = std::mem::take(&mut self.parts);
        let step = CopyStep::Put { copy: self.copy, volume: self.volume.object.clone(), parts };
        self.node.send(step).await.map(drop)
    }
}
