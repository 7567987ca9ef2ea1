//! Records the credentials with which images were pulled (KEP-2535, "Ensure Secret Pulled Images").
//! A pod may use such an image without asking the registry only if it has one of those credentials.
//! An image without a record was imported or pulled anonymously, and every pod may use it.
//!
//! The runtime stores an image before the agent can record its credentials. A crash in between must
//! not make a private image public, so an *intent* is saved before each pull with credentials. An
//! image that may stem from an unfinished intent must be pulled again.
use crate::limits::{PULL_RECORD_KEYS_MAX, PULL_RECORDS_UNCHECKED_MAX};
use crate::runtime::{ImageInfo, Runtime, RuntimeError};
use crate::state_file::StateFile;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

/// The records of one node. The default keeps them only in memory.
#[derive(Default)]
pub struct PullRecords {
    file: Option<Arc<dyn StateFile>>,
    sharing: ImageSharing,
    /// The records; `None` until the file has been read.
    records: Mutex<Option<Records>>,
}

/// Which pods may use an image that was pulled with credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ImageSharing {
    /// Only pods with valid credentials may use it (kubelet: `NeverVerifyPreloadedImages`).
    #[default]
    WithCredentials,
    /// All pods may use it (kubelet: `NeverVerify`).
    WithAll,
}

/// One attempt to pull an image.
pub(crate) struct Pull<'a> {
    /// The normalized name of the image.
    pub(crate) name: &'a str,
    /// The ID of the image that has this name before the pull.
    pub(crate) present: Option<&'a str>,
    /// What identifies the credentials; empty for an anonymous pull.
    pub(crate) keys: &'a [String],
}

#[derive(Default, Serialize, Deserialize)]
struct Records {
    /// The credentials that give access to each image, by the image's ID.
    images: BTreeMap<String, Access>,
    /// The pulls with credentials that have not ended, by the name of the image. The runtime may
    /// have the image before it has a record.
    intents: BTreeMap<String, Intent>,
}

#[derive(Default, Serialize, Deserialize)]
struct Access {
    /// An anonymous pull has succeeded too.
    is_public: bool,
    /// The keys of the credentials that the registry has accepted, newest last.
    keys: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Intent {
    /// The ID of the image that had the name before.
    previous: Option<String>,
    /// Each running pull has a clone.
    #[serde(skip)]
    running: Arc<()>,
}

impl PullRecords {
    /// Keeps the records in `file`.
    #[must_use]
    pub fn new(file: Arc<dyn StateFile>, sharing: ImageSharing) -> Self {
        Self { file: Some(file), sharing, records: Mutex::default() }
    }

    /// Returns whether a pod whose credentials have `keys` may use the present image `id` by
    /// `name`.
    pub(crate) async fn allow(
        &self,
        name: &str,
        id: &str,
        keys: &[String],
    ) -> Result<bool, RuntimeError> {
        if self.sharing == ImageSharing::WithAll {
            return Ok(true);
        }
        let records = self.lock().await?;
        Ok(match records.images.get(id) {
            Some(access) => access.is_public || keys.iter().any(|key| access.keys.contains(key)),
            None => !records.is_unfinished(name, id),
        })
    }

    /// Runs `download`, and records the credentials of `pull` if it succeeds.
    pub(crate) async fn record(
        &self,
        pull: Pull<'_>,
        download: impl Future<Output = Result<ImageInfo, RuntimeError>>,
    ) -> Result<ImageInfo, RuntimeError> {
        if pull.keys.is_empty() {
            let image = download.await?;
            self.make_public(pull.name, &image.id).await?;
            return Ok(image);
        }

        let running = self.begin(&pull).await?;
        let result = download.await;

        let mut records = self.lock().await?;
        // An image that all pods could use before this pull stays so.
        if let Ok(ImageInfo { id, .. }) = &result
            && (records.images.contains_key(id) || records.is_unfinished(pull.name, id))
        {
            let keys = &mut records.images.entry(id.clone()).or_default().keys;
            keys.retain(|key| !pull.keys.contains(key));
            keys.extend_from_slice(pull.keys);
            keys.drain(..keys.len().saturating_sub(PULL_RECORD_KEYS_MAX));
        }
        // The intent has one clone, and this pull the other.
        if Arc::strong_count(&running) == 2 {
            records.intents.remove(pull.name);
        }
        drop(running);
        self.save(&records).await?;
        result
    }

    /// Drops the records of images that the runtime no longer has, if there are many.
    pub(crate) async fn prune(&self, runtime: &dyn Runtime) -> Result<(), RuntimeError> {
        let mut records = self.lock().await?;
        if records.images.len() > PULL_RECORDS_UNCHECKED_MAX {
            let present = runtime.images().await?;
            records.images.retain(|id, _| present.iter().any(|image| image.id == *id));
        }
        Ok(())
    }

    /// Saves the intent of a pull. The caller keeps the returned value while the pull runs.
    async fn begin(&self, pull: &Pull<'_>) -> Result<Arc<()>, RuntimeError> {
        let mut records = self.lock().await?;
        // An interrupted pull may have left the image. It needs a record before the intent ends.
        if let Some(id) = pull.present.filter(|id| records.is_unfinished(pull.name, id)) {
            records.images.entry(id.to_owned()).or_default();
        }
        let intent = Intent { previous: pull.present.map(str::to_owned), ..Intent::default() };
        let running = records.intents.entry(pull.name.to_owned()).or_insert(intent).running.clone();
        self.save(&records).await?;
        Ok(running)
    }

    async fn make_public(&self, name: &str, id: &str) -> Result<(), RuntimeError> {
        let mut records = self.lock().await?;
        let is_restricted = match records.images.get(id) {
            Some(access) => !access.is_public,
            None => records.is_unfinished(name, id),
        };
        if !is_restricted {
            return Ok(());
        }
        records.images.insert(id.to_owned(), Access { is_public: true, keys: Vec::new() });
        self.save(&records).await
    }

    async fn lock(&self) -> Result<MappedMutexGuard<'_, Records>, RuntimeError> {
        let mut records = self.records.lock().await;
        if records.is_none()
            && let Some(file) = &self.file
            && let Some(bytes) = file.read().await.map_err(failed)?
        {
            *records = Some(serde_json::from_slice(&bytes).map_err(|error| {
                failed(format!("{error}; remove the file pulls/state in the node's directory"))
            })?);
        }
        Ok(MutexGuard::map(records, Option::get_or_insert_default))
    }

    async fn save(&self, records: &Records) -> Result<(), RuntimeError> {
        let Some(file) = &self.file else { return Ok(()) };
        file.replace(serde_json::to_vec(records).map_err(failed)?).await.map_err(failed)
    }
}

impl Records {
    /// Returns whether a pull with credentials that has not ended may have brought the image.
    fn is_unfinished(&self, name: &str, id: &str) -> bool {
        self.intents.get(name).is_some_and(|intent| intent.previous.as_deref() != Some(id))
    }
}

fn failed(error: impl std::fmt::Display) -> RuntimeError {
    RuntimeError::Failed(format!("cannot use the records of image pulls: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_file::StateFileError;
    use futures::FutureExt as _;
    use futures::future::BoxFuture;

    #[derive(Default)]
    struct MemoryFile(Mutex<Option<Vec<u8>>>);

    impl StateFile for MemoryFile {
        fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
            Box::pin(async { Ok(self.0.lock().await.clone()) })
        }

        fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>> {
            Box::pin(async {
                *self.0.lock().await = Some(content);
                Ok(())
            })
        }

        fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>> {
            unreachable!("the records are never removed")
        }
    }

    /// A pull of the image `id`, or one that fails or is interrupted.
    #[derive(Clone, Copy, Debug)]
    enum End {
        Pulled,
        Failed,
        Interrupted,
    }

    #[test]
    fn a_private_image_needs_accepted_credentials_even_after_a_restart() {
        use End::{Failed, Interrupted, Pulled};
        let present = Some("id");
        // Each pull has the image before it, its key and its end. Then come the keys that may use
        // the image.
        let table: [(&[(Option<&str>, &str, End)], &[&str]); 8] = [
            (&[(None, "", Pulled)], &["", "ann", "bob"]),
            (&[(None, "ann", Pulled), (present, "bob", Failed), (present, "", Failed)], &["ann"]),
            (&[(None, "ann", Pulled), (present, "bob", Pulled)], &["ann", "bob"]),
            (&[(None, "ann", Pulled), (present, "", Pulled)], &["", "ann", "bob"]),
            (&[(Some("old"), "ann", Interrupted)], &[]),
            (&[(None, "ann", Interrupted), (present, "bob", Failed)], &[]),
            // The operator imports the image after or before the pull.
            (&[(None, "ann", Failed)], &["", "ann", "bob"]),
            (&[(present, "ann", Pulled)], &["", "ann", "bob"]),
        ];
        for (pulls, expected) in table {
            let file = Arc::new(MemoryFile::default());
            let restart = |sharing| PullRecords::new(file.clone(), sharing);
            for &(present, key, end) in pulls {
                let keys: Vec<String> = key.split_whitespace().map(str::to_owned).collect();
                let download = async {
                    match end {
                        Pulled => Ok(ImageInfo { id: "id".into(), ..ImageInfo::default() }),
                        Failed => Err(RuntimeError::Pull("access denied".into())),
                        Interrupted => std::future::pending().await,
                    }
                };
                let pull = Pull { name: "name", present, keys: &keys };
                restart(ImageSharing::default()).record(pull, download).now_or_never();
            }

            let allowed = |sharing| {
                let allows = |key: &&str| {
                    let allowed =
                        restart(sharing).allow("name", "id", &[key.to_string()]).now_or_never();
                    allowed.expect("nothing waits").expect("the file is valid")
                };
                ["", "ann", "bob"].into_iter().filter(allows).collect::<Vec<_>>()
            };
            assert_eq!(allowed(ImageSharing::WithCredentials), expected, "{pulls:?}");
            assert_eq!(allowed(ImageSharing::WithAll).len(), 3);
        }
    }
}
