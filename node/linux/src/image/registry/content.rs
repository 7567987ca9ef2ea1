//! Brings the manifests and blobs of an image into the store, from one endpoint. Content that the
//! store has is not downloaded again: Docker Hub counts each GET of a manifest against a quota, but
//! no HEAD.
//!
//! Anybody can name a digest. So content that was downloaded with credentials counts as present
//! only if the same endpoint grants it to this pull. Any other endpoint must send it, which shows
//! that it has the content.
use super::client::{RegistryClient, RequestKind};
use super::download::{self, Count};
use crate::image::budget::Budget;
use crate::image::platform::Platform;
use crate::image::store::{ImageStore, TemporaryPath};
use crate::image::{Descriptor, IndexOrManifest, Manifest, no_platform};
use crate::limits::{INDEX_DEPTH_MAX, LAYER_DOWNLOADS_MAX, MANIFEST_BYTES_MAX, REGISTRY_RETRIES};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use https::retry::Retries;
use hyper::StatusCode;
use node::image::{ImageError, digest_of, hex};
use node::runtime::RuntimeError;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc::UnboundedSender;

/// An image whose manifest and configuration are in the store.
pub(super) struct ResolvedImage<'a> {
    /// As in `Image::documents`.
    pub(super) documents: Vec<String>,
    manifest: Manifest,
    fetcher: Fetcher<'a>,
}

/// Finds the manifest for this machine, and stores it with its indexes and its configuration.
pub(super) async fn resolve<'a>(
    images: &'a Arc<ImageStore>,
    client: &'a RegistryClient<'a>,
) -> Result<ResolvedImage<'a>, RuntimeError> {
    let reference = client.reference;
    let announced = announced_digest(client).await?;
    let pulled = images.pulled_id(reference).map_err(RuntimeError::ImageStore)?;
    let is_unchanged = announced
        .as_ref()
        .is_some_and(|digest| pulled == Some(format!("{}@{digest}", reference.repository())));
    let fetcher =
        Fetcher { images, client, grant: if is_unchanged { Grant::Given } else { Grant::Needed } };

    let mut documents = vec![fetcher.top_document(announced).await?];
    let mut has_platform = true;
    let manifest = loop {
        let (_, bytes) = documents.last().expect("the list begins with one document");
        let index =
            match IndexOrManifest::parse(bytes, reference).map_err(RuntimeError::InvalidImage)? {
                IndexOrManifest::Manifest(manifest) => break manifest,
                IndexOrManifest::Index(index) => index,
            };
        if documents.len() > INDEX_DEPTH_MAX {
            let image = reference.to_string();
            let error = ImageError::IndexesTooDeep { image, limit: INDEX_DEPTH_MAX };
            return Err(RuntimeError::InvalidImage(error));
        }
        let chosen = index.choose(reference).map_err(RuntimeError::InvalidImage)?;
        has_platform = chosen.platform.is_some();
        documents.push(fetcher.inner_document(&chosen.digest).await?);
    };

    manifest.check_layer_count().map_err(RuntimeError::InvalidImage)?;
    Budget::new(images.gibibytes_max)
        .spend(manifest.bytes())
        .map_err(RuntimeError::InvalidImage)?;
    let digests = documents.iter().map(|(digest, _)| digest.clone()).collect();
    fetcher.keep_documents(documents).await?;
    fetcher.configuration(&manifest.config).await?;
    if !has_platform {
        fetcher.check_platform(&manifest.config)?;
    }
    Ok(ResolvedImage { documents: digests, manifest, fetcher })
}

impl ResolvedImage<'_> {
    /// Downloads the layers side by side, lowest first, and sends the digest of each blob that this
    /// pull may now use. It ends early if the receiver is gone.
    pub(super) async fn download_layers(
        &self,
        usable: UnboundedSender<String>,
    ) -> Result<(), RuntimeError> {
        // The declared sizes may be false.
        let budget = Budget::new(self.fetcher.images.gibibytes_max);
        let count = |bytes| budget.spend(bytes);
        let mut seen = BTreeSet::new();
        let mut waiting: Vec<&Descriptor> = self.manifest.layers.iter().collect();
        waiting.retain(|layer| seen.insert(layer.digest.as_str()));
        waiting.reverse();

        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < LAYER_DOWNLOADS_MAX
                && let Some(layer) = waiting.pop()
            {
                running.push(self.fetcher.blob(layer, &count));
            }
            let Some(digest) = running.next().await.transpose()? else { return Ok(()) };
            if usable.send(digest).is_err() {
                return Ok(());
            }
        }
    }
}

/// Asks with HEAD which digest the image's name has. `None` if only a GET can tell.
async fn announced_digest(client: &RegistryClient<'_>) -> Result<Option<String>, RuntimeError> {
    let address = client.source.url(&format!("manifests/{}", client.reference.version()));
    let response =
        client.request(RequestKind::Head, &address, &mut Retries::new(REGISTRY_RETRIES)).await?;
    match response.status().as_u16() {
        200 => {
            let header = response.headers().get("docker-content-digest");
            let header = header.and_then(|value| value.to_str().ok());
            let digest = client.reference.digest.as_deref().or(header);
            Ok(digest.filter(|digest| hex(digest).is_ok()).map(str::to_owned))
        }
        // A GET would only repeat a wrong password, or the retries.
        401 | 408 | 429 | 500 | 502.. => Err(client.refusal(response).await),
        // The registry may lack HEAD. If it does refuse, only the answer to a GET has its reason.
        _ => Ok(None),
    }
}

struct Fetcher<'a> {
    images: &'a Arc<ImageStore>,
    client: &'a RegistryClient<'a>,
    grant: Grant,
}

/// Whether the endpoint must still confirm that this pull may have some private content.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grant {
    Needed,
    /// It has named the content in its answer to HEAD, or an image that the node has pulled with
    /// this content under the same name.
    Given,
}

impl Fetcher<'_> {
    /// The digest and the text of the index or manifest that the image's name stands for.
    async fn top_document(
        &self,
        announced: Option<String>,
    ) -> Result<(String, Bytes), RuntimeError> {
        if let Some(digest) = announced
            && let Some(bytes) = self.stored_document(&digest, Grant::Given).await?
        {
            return Ok((digest, bytes));
        }
        self.download_document(self.client.reference.version()).await
    }

    /// The same for an entry of an index.
    async fn inner_document(&self, digest: &str) -> Result<(String, Bytes), RuntimeError> {
        match self.stored_document(digest, self.grant).await? {
            Some(bytes) => Ok((digest.to_owned(), bytes)),
            None => self.download_document(digest).await,
        }
    }

    async fn stored_document(
        &self,
        digest: &str,
        grant: Grant,
    ) -> Result<Option<Bytes>, RuntimeError> {
        if !self.may_use("manifests", digest, grant).await? {
            return Ok(None);
        }
        let Some(bytes) = self.images.intact_document(digest) else { return Ok(None) };
        self.client.reserve_for(&bytes)?;
        Ok(Some(bytes.into()))
    }

    /// `version` is a tag or a digest.
    async fn download_document(&self, version: &str) -> Result<(String, Bytes), RuntimeError> {
        let address = self.client.source.url(&format!("manifests/{version}"));
        let bytes = self.client.get_document(&address).await?;
        let digest = digest_of(&bytes);
        if version.starts_with("sha256:") && digest != version {
            return Err(RuntimeError::InvalidImage(ImageError::RegistryDigest {
                content: "a manifest",
                found: digest,
                expected: version.to_owned(),
            }));
        }
        Ok((digest, bytes))
    }

    /// Stores the documents that this pull had to download.
    async fn keep_documents(&self, documents: Vec<(String, Bytes)>) -> Result<(), RuntimeError> {
        let origin = self.private_origin();
        let own = self.client.source.grantor();
        self.change_store(move |images| {
            for (digest, bytes) in documents {
                let is_foreign = images.private_origin(&digest)?.is_some_and(|other| other != own);
                if is_foreign || images.intact_document(&digest).is_none() {
                    images.set_private_origin(&digest, origin.as_deref())?;
                    images.put(&digest, &bytes)?;
                }
            }
            Ok(())
        })
        .await
    }

    async fn configuration(&self, config: &Descriptor) -> Result<(), RuntimeError> {
        let total = AtomicU64::new(0);
        let count = |bytes: u64| {
            if total.fetch_add(bytes, Ordering::Relaxed) + bytes <= MANIFEST_BYTES_MAX as u64 {
                return Ok(());
            }
            let digest = config.digest.clone();
            Err(ImageError::DocumentTooLarge { digest, limit: MANIFEST_BYTES_MAX })
        };
        self.blob(config, &count).await.map(drop)
    }

    /// If an index names no platform for its entry, the entry's configuration decides.
    fn check_platform(&self, config: &Descriptor) -> Result<(), RuntimeError> {
        // The unpacking reports a configuration that cannot be read, and removes a damaged one.
        match self.images.read_json::<Platform>(&config.digest) {
            Ok(platform) if platform.rank(rt::process::architecture()).is_none() => {
                Err(RuntimeError::InvalidImage(no_platform(self.client.reference)))
            }
            _ => Ok(()),
        }
    }

    /// Downloads a blob unless this pull may use the store's, and returns its digest.
    async fn blob(&self, blob: &Descriptor, count: Count<'_>) -> Result<String, RuntimeError> {
        let digest = blob.digest.clone();
        // Images share layers. A slow registry must not delay the same layer from another.
        let download_name = format!("{} {digest}", self.client.source.grantor());
        let _lock = self.images.fetching.hold(&download_name).await;
        if self.may_use("blobs", &digest, self.grant).await? {
            return Ok(digest);
        }

        let temporary = TemporaryPath(self.images.temporary_path());
        download::blob(self.client, blob, &temporary.0, count).await?;
        let origin = self.private_origin();
        self.change_store(move |images| {
            // The origin comes first, so that a crash leaves no private blob without it.
            images.set_private_origin(&digest, origin.as_deref())?;
            images.commit_blob(&temporary.0, &digest)?;
            Ok(digest)
        })
        .await
    }

    /// Whether the store has some content, and this pull may use it. `kind` is the part of its URL
    /// before the digest.
    async fn may_use(&self, kind: &str, digest: &str, grant: Grant) -> Result<bool, RuntimeError> {
        let path = self.images.blob(digest).map_err(RuntimeError::InvalidImage)?;
        if !path.metadata().is_ok_and(|meta| meta.is_file() && meta.len() > 0) {
            return Ok(false);
        }
        match self.images.private_origin(digest).map_err(RuntimeError::ImageStore)? {
            None => Ok(true),
            Some(origin) if origin != self.client.source.grantor() => Ok(false),
            Some(_) if grant == Grant::Given => Ok(true),
            Some(_) => {
                let address = self.client.source.url(&format!("{kind}/{digest}"));
                let mut retries = Retries::new(REGISTRY_RETRIES);
                let response =
                    self.client.request(RequestKind::Head, &address, &mut retries).await?;
                // After any other answer, a download either succeeds or has the reason.
                Ok(response.status() == StatusCode::OK)
            }
        }
    }

    /// What the store records for the content of this pull; `None` if the pull is anonymous.
    fn private_origin(&self) -> Option<String> {
        let source = &self.client.source;
        source.credentials.as_ref().map(|_| source.grantor())
    }

    /// Runs `change` on another thread, because it waits for the disk.
    async fn change_store<T: Send + 'static>(
        &self,
        change: impl FnOnce(&ImageStore) -> Result<T, ImageError> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let images = self.images.clone();
        let changed = rt::blocking("image-blob", move || change(&images)).await;
        changed
            .map_err(|_| RuntimeError::Failed("the task that stores a blob was aborted".into()))?
            .map_err(RuntimeError::ImageStore)
    }
}
