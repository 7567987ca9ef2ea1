//! Pulls images by the OCI distribution specification v1.1, anonymously or with credentials.
//!
//! A pull asks each endpoint in turn for the manifest (`content`), and then downloads the layers
//! side by side. A second task unpacks each layer while those above it still arrive. It gets a blob
//! only after its digest was checked, so bytes that were changed on their way are never unpacked.
//!
//! The image gets its name last, and only from a pull that then succeeds. A failure or a crash
//! before that leaves only verified blobs and layers, which a later pull uses or the garbage
//! collection removes.
mod challenge;
mod client;
mod content;
mod download;
mod url;

use super::Image;
use super::registries::PullSource;
use super::stack::LayerStack;
use super::store::{ImageStore, LayerCheck};
use crate::context::Context as _;
use crate::limits::PULL_TIME_MAX;
use api::format::shell;
use client::{Fallback, RegistryClient, out_of_memory};
use futures::FutureExt as _;
use node::image::ImageError;
use node::image::reference::Reference;
use node::runtime::{Credentials, RuntimeError};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The task that unpacks an image. It returns `None` if the download was given up.
type Unpacking = rt::JoinHandle<Result<Option<Image>, ImageError>>;

/// Asks the registry for the image even if it is present, and downloads what the store lacks.
///
/// # Errors
/// `InvalidImage` for invalid content, `Pull` if the download fails.
pub async fn pull(
    images: &Arc<ImageStore>,
    name: &str,
    credentials: Option<Credentials>,
) -> Result<Image, RuntimeError> {
    let reference = Reference::parse(name).map_err(RuntimeError::InvalidImage)?;
    if reference.is_builtin() {
        let found = find(images, name).await?;
        return found.ok_or_else(|| RuntimeError::Failed("the built-in image is missing".into()));
    }
    let _lock = images.fetching.hold(&reference.to_string()).await;
    let _store_lock = images.hold()?;
    let fetched = rt::timeout(PULL_TIME_MAX, fetch(images, &reference, credentials)).await;
    let unpacking = fetched.ok_or_else(|| {
        RuntimeError::Pull(format!(
            "failed to pull {reference}: it took longer than {} minutes",
            PULL_TIME_MAX.as_secs() / 60
        ))
    })??;

    let aborted = |_| RuntimeError::Failed("the task that unpacks the image was aborted".into());
    let image = unpacking.await.map_err(aborted)?.map_err(RuntimeError::InvalidImage)?;
    let image = image.expect("a download that succeeds has passed on all blobs");
    let store = images.clone();
    let named = rt::blocking("image-name", move || store.name(&reference, image)).await;
    named.map_err(aborted)?.map_err(RuntimeError::ImageStore)
}

/// Looks up a local image. The first lookup of the built-in image creates it.
///
/// # Errors
/// `ImageStore` if the image's metadata cannot be read.
pub async fn find(images: &Arc<ImageStore>, name: &str) -> Result<Option<Image>, RuntimeError> {
    // The folder of archives may be about to add the image, or to replace it. The trial pod needs
    // the built-in image meanwhile.
    if !Reference::parse(name).is_ok_and(|reference| reference.is_builtin()) {
        let _imported = images.importing.read().await;
    }
    let store = images.clone();
    let name = name.to_owned();
    let found = rt::blocking("image-find", move || store.find(&name)).await;
    found
        .map_err(|_| RuntimeError::Failed("the image lookup task was aborted".into()))?
        .map_err(RuntimeError::ImageStore)
}

/// Downloads the image from the first endpoint that has it.
async fn fetch(
    images: &Arc<ImageStore>,
    reference: &Reference,
    credentials: Option<Credentials>,
) -> Result<Unpacking, RuntimeError> {
    let sources = images.registries.sources(reference, credentials.as_ref());
    let last_origin = sources.last().map(|source| source.endpoint.origin.clone());
    let mut failures = Vec::new();
    for source in sources {
        let origin = source.endpoint.origin.clone();
        let is_last = last_origin.as_ref() == Some(&origin);
        let fallback = if is_last { Fallback::None } else { Fallback::Available };
        match fetch_from(images, reference, source, fallback).await {
            Ok(unpacking) => return Ok(unpacking),
            Err(error) => failures.push((origin, error)),
        }
    }
    match failures.pop() {
        Some((_, only)) if failures.is_empty() => Err(only),
        last => {
            let all = failures
                .into_iter()
                .chain(last)
                .map(|(origin, error)| format!("{origin}: {error}"));
            Err(RuntimeError::Pull(all.collect::<Vec<_>>().join("; ")))
        }
    }
}

async fn fetch_from(
    images: &Arc<ImageStore>,
    reference: &Reference,
    source: PullSource,
    fallback: Fallback,
) -> Result<Unpacking, RuntimeError> {
    // A tenant must not make the node send requests to its own services.
    let origin = &source.endpoint.origin;
    if !source.endpoint.is_configured
        && !images.allows_local_registries
        && let Ok(uri) = origin.parse()
        && url::has_local_address(&uri).await
    {
        return Err(RuntimeError::Pull(format!(
            "failed to pull {reference}: the registry has a loopback or link-local address; to \
             trust it, start the node with --registry {}",
            shell::word(&format!("{}={origin}", reference.registry))
        )));
    }

    let share = images.documents.share(reference.registry.to_string());
    let client = RegistryClient::new(source, reference, fallback, &share);
    let fetching = async {
        let resolved = content::resolve(images, &client).await?;
        // It holds at most one digest for each layer.
        let (sender, blobs) = unbounded_channel();
        let task = unpack(images.clone(), reference.clone(), resolved.documents.clone(), blobs);
        let unpacking = rt::spawn_may_block("image-unpack", task);
        resolved.download_layers(sender).await?;
        Ok(unpacking)
    };
    share.run(fetching).await.map_err(out_of_memory).flatten().map_err(|error| client.redact(error))
}

/// Unpacks the image that `documents` lead to, as its `blobs` become usable.
async fn unpack(
    images: Arc<ImageStore>,
    reference: Reference,
    documents: Vec<String>,
    blobs: UnboundedReceiver<String>,
) -> Result<Option<Image>, ImageError> {
    // This task outlives a pull that is cancelled.
    let _store_lock = images.hold()?;
    let manifest = documents.last().expect("an image has a manifest");
    let unpacked = unpack_layers(&images, &reference, manifest, blobs).await;
    let image = unpacked.inspect_err(|_| images.remove_damaged_blobs(manifest))?;

    // As with containerd, the ID has the digest that the registry gives the tag.
    let id = format!("{}@{}", reference.repository(), documents[0]);
    Ok(image.map(|image| Image { id, documents, pulled: true, ..image }))
}

async fn unpack_layers(
    images: &ImageStore,
    reference: &Reference,
    manifest: &str,
    mut blobs: UnboundedReceiver<String>,
) -> Result<Option<Image>, ImageError> {
    let mut stack = LayerStack::new(images, manifest, LayerCheck::Size)?;
    let mut usable = BTreeSet::new();
    let mut flush = Flush::default();
    while let Some(blob) = stack.next_blob() {
        while !usable.contains(blob) {
            let Some(digest) = blobs.recv().await else { return Ok(None) };
            usable.insert(digest);
        }
        if stack.has_new_layers() {
            flush.start(images)?;
        }
        // The permit is not held during a download, so a slow registry delays no other image.
        let _permit = images.unpacking.acquire().await;
        stack.add_layer()?;
    }
    flush.finish().await?;
    stack.commit(reference).map(Some)
}

/// Writes finished layers to the disk while the next one is unpacked. The sync of the commit then
/// has less to wait for.
#[derive(Default)]
struct Flush(Option<rt::JoinHandle<Result<(), ImageError>>>);

impl Flush {
    /// Starts a sync, unless one is running. Returns the error of the previous one.
    fn start(&mut self, images: &ImageStore) -> Result<(), ImageError> {
        if let Some(running) = &mut self.0 {
            let Some(ended) = running.now_or_never() else { return Ok(()) };
            ended.expect("a sync does not panic")?;
        }
        let dir = std::fs::File::open(&images.dir).at(&images.dir)?;
        let sync = move || Ok(nix::unistd::syncfs(dir).cannot("write a layer")?);
        self.0 = Some(rt::blocking("image-flush", sync));
        Ok(())
    }

    /// The kernel reports a failed write only once, so the commit would not notice it.
    async fn finish(self) -> Result<(), ImageError> {
        match self.0 {
            Some(running) => running.await.expect("a sync does not panic"),
            None => Ok(()),
        }
    }
}
