//! The snapshots of the log in a repository, and the retention of all snapshots.
use super::repository::{Repository, Snapshot, clear, is_repository, unusable};
use crate::directory::folders;
use crate::failure::Failure;
use crate::output;
use model::revision::Millis;
use rt::IgnoreError as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The name of the directory in a snapshot that has the log, and the value of its tag `kind`.
const LOG: &str = "cluster";
const DOWNLOADED: &str = "downloaded";

/// A directory in the cache with a log that is not encrypted. It is removed with this value.
pub(crate) struct PlainLog(pub(super) PathBuf);

impl PlainLog {
    /// `dir` is what `log_dir` has returned for `place`. `None` if that is the backup itself.
    pub(crate) fn of_download(place: &Path, dir: &Path) -> Option<Self> {
        dir.parent().filter(|_| dir != place).map(|download| Self(download.to_owned()))
    }
}

impl Drop for PlainLog {
    fn drop(&mut self) {
        clear(&self.0).ignore_error("the next use of the backup removes it");
    }
}

/// Returns an empty directory for the copy of the log that `save_log` then saves.
pub(super) fn new_log_dir(repository: &Repository) -> Result<PlainLog, Failure> {
    let dir = repository.work.join(LOG);
    clear(&dir).map_err(|error| unusable(&dir, &error))?;
    Ok(PlainLog(dir))
}

pub(super) fn save_log(repository: &Repository, cluster: &str) -> Result<(), Failure> {
    let tags = [format!("cluster={cluster}"), format!("kind={LOG}")];
    repository.save((&repository.work, &[LOG]), None, &tags, "saving the log").map(drop)
}

/// Returns a directory with the log of the backup at `place`. That of a repository is downloaded,
/// unless the cache has it.
pub(crate) fn log_dir(
    place: &Path,
    passphrase: impl FnOnce() -> Result<String, Failure>,
) -> Result<PathBuf, Failure> {
    if !is_repository(place) {
        return Ok(place.to_owned());
    }
    let repository = Repository::new(place, &passphrase()?)?;
    let mut snapshots = repository.snapshots()?.into_iter();
    let newest =
        snapshots.rfind(|snapshot| snapshot.tag("kind") == Some(LOG)).ok_or_else(|| {
            let what = format!("{} has no copy of a cluster's log", place.display());
            Failure::new(what, "name the place that `rutter backup --to` has got")
        })?;

    let downloads = repository.work.join(DOWNLOADED);
    let whole = downloads.join(&newest.id);
    if !whole.exists() {
        output::remark(&format!("downloading the log from {}", place.display()));
        for earlier in folders(&downloads)? {
            clear(&earlier).map_err(|error| unusable(&earlier, &error))?;
        }
        let partial = downloads.join("partial");
        repository.restore(&newest, &partial)?;
        rt::durable::commit(&partial, &whole).map_err(|error| unusable(&whole, &error))?;
    }
    Ok(whole.join(LOG))
}

/// Deletes the cluster's snapshots from before `oldest`, and frees their space. `volumes` are the
/// names of all PersistentVolumes.
pub(super) fn forget_before(
    repository: &Repository,
    oldest: Millis,
    volumes: &BTreeSet<String>,
) -> Result<(), Failure> {
    let snapshots = repository.snapshots()?;
    let ids = expired(&snapshots, oldest, volumes);
    if ids.is_empty() {
        return Ok(());
    }
    repository.run(&[vec!["forget", "--prune"], ids].concat(), "deleting old snapshots")
}

/// A volume keeps its newest snapshot for as long as it exists. Backups may leave it out because
/// its machine is dead, and that is then the only copy.
fn expired<'a>(all: &'a [Snapshot], oldest: Millis, volumes: &BTreeSet<String>) -> Vec<&'a str> {
    let newest =
        BTreeMap::from_iter(all.iter().filter_map(|one| Some((one.tag("volume")?, &one.id))));
    let is_last_copy = |one: &Snapshot| {
        one.tag("volume").is_some_and(|name| volumes.contains(name) && *newest[name] == one.id)
    };
    // A user may keep snapshots of other things there.
    let own = all.iter().filter(|one| one.tag("cluster").is_some());
    let old = own.filter(|one| one.time().is_some_and(|time| time < oldest));
    old.filter(|one| !is_last_copy(one)).map(|one| one.id.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_last_copy_of_a_volume_stays_while_the_volume_exists() {
        let all = [
            ("foreign", 1, json!([])),
            ("log", 1, json!(["cluster=c", "kind=cluster"])),
            ("earlier", 1, json!(["cluster=c", "volume=left-out"])),
            ("last", 2, json!(["cluster=c", "volume=left-out"])),
            ("gone", 2, json!(["cluster=c", "volume=deleted"])),
            ("recent", 4, json!(["cluster=c", "kind=cluster"])),
        ];
        let all = all.map(|(id, day, tags)| {
            let time = format!("2027-01-0{day}T00:00:00Z");
            serde_json::from_value(json!({"id": id, "time": time, "tags": tags})).expect("valid")
        });
        let oldest = Millis::parse("2027-01-03T00:00:00Z").expect("a time");
        assert_eq!(expired(&all, oldest, &["left-out".into()].into()), ["log", "earlier", "gone"]);
    }
}
