//! Removes images that no pod uses, the least recently used first (kubelet: `ImageGCManager`).
//! Images that cannot be pulled again stay.
//!
//! An image's last use is the start of its last container. One from which no container has started
//! since the agent's start counts as the oldest. Under CRI, an image stays if it is pinned or has
//! no digest of a registry. The embedded runtime cannot free an image during a pull or a load, so
//! evictions for the disk then wait for at most 30 s.
use super::health::with_timeout;
use super::pressure::ResourceMeter;
use super::resource_settings::Threshold;
use crate::image::reference::Reference;
use crate::pod::spec::Pod;
use crate::runtime::{ImageInfo, Runtime, RuntimeError};
use model::revision::Millis;
use std::collections::{BTreeMap, BTreeSet};

/// The inputs of one collection.
pub(super) struct ImageCollection {
    /// The images that the node's pods name.
    pub(super) needed: BTreeSet<String>,
    /// By image id: the last start of a container. Other images count as the oldest.
    pub(super) last_used: BTreeMap<String, Millis>,
    /// Images that were used after this time stay.
    pub(super) used_before: Millis,
    /// The free space at which the collection stops; `None` removes all unused images.
    pub(super) target: Option<Threshold>,
}

/// The result of one collection.
#[derive(Default)]
pub(crate) struct CollectedImages {
    /// The ids of the removed images.
    pub(super) removed: Vec<String>,
    /// Further images can be removed once the store is no longer busy.
    pub(super) is_blocked: bool,
}

impl ImageCollection {
    /// Removes unused images until the target is reached. The call may block.
    pub(super) async fn run(
        self,
        runtime: &dyn Runtime,
        meter: &dyn ResourceMeter,
    ) -> CollectedImages {
        if let Err(error) = runtime.remove_unused_layers().await {
            tracing::warn!(%error, "cannot remove unused image layers; will retry");
        }
        let unused = self.unused(runtime).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "searching for unused images failed; will retry");
            Vec::new()
        });

        let mut removed = Vec::new();
        for image in unused {
            let space = meter.measure().of_images();
            if self.target.zip(space).is_some_and(|(goal, disk)| disk.free >= goal.of(disk.total)) {
                break;
            }
            if runtime.is_image_store_busy() {
                return CollectedImages { removed, is_blocked: true };
            }
            match remove(runtime, &image).await {
                Ok(()) => {
                    tracing::info!(image = image.id, "the disk is low; removed an unused image");
                    meter.metrics().count_image_removal();
                    removed.push(image.id);
                }
                Err(error) => {
                    tracing::warn!(image = image.id, %error, "cannot remove an image; will retry");
                }
            }
        }
        CollectedImages { removed, is_blocked: false }
    }

    /// Returns the images that may be removed, the least recently used first.
    async fn unused(&self, runtime: &dyn Runtime) -> Result<Vec<ImageInfo>, RuntimeError> {
        let mut images = with_timeout(runtime.images()).await?;
        let sandboxes = with_timeout(runtime.list(None)).await?;
        let containers = sandboxes.iter().flat_map(|sandbox| &sandbox.containers);
        let of_containers =
            containers.flat_map(|container| [&container.image, &container.image_id]);
        let used: BTreeSet<_> =
            of_containers.chain(&self.needed).map(|name| normalized(name)).collect();

        let last_use =
            |image: &ImageInfo| self.last_used.get(&image.id).copied().unwrap_or(Millis::EPOCH);
        images.retain(|image| {
            let mut names = image.names.iter().chain([&image.id]);
            let is_used = names.any(|name| used.contains(&normalized(name)));
            !is_used && !image.pinned && last_use(image) <= self.used_before
        });
        images.sort_by_key(last_use);
        Ok(images)
    }
}

/// Returns the images of the pod's containers and volumes.
pub(super) fn images_of(pod: &Pod) -> impl Iterator<Item = String> {
    let spec = &pod.spec;
    let containers = [&spec.init_containers, &spec.containers, &spec.ephemeral_containers];
    let volumes = spec.volumes.iter().filter_map(|volume| Some(&volume.image.as_ref()?.reference));
    containers.into_iter().flatten().map(|container| &container.image).chain(volumes).cloned()
}

fn normalized(name: &str) -> String {
    Reference::parse(name).map_or_else(|_| name.to_owned(), |reference| reference.to_string())
}

async fn remove(runtime: &dyn Runtime, image: &ImageInfo) -> Result<(), RuntimeError> {
    let names = if image.names.is_empty() { std::slice::from_ref(&image.id) } else { &image.names };
    for name in names {
        runtime.remove_image(name).await?;
    }
    Ok(())
}
