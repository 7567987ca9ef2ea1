//! Unpacks the layers of one image, lowest first, because each depends on those below it.
//!
//! New layers stay among the temporary files until all are unpacked. So one sync makes all of them
//! durable, and a crash before it leaves nothing that a later start would trust.
use super::budget::Budget;
use super::integrity::LayerState;
use super::store::{ImageStore, LayerCheck, TemporaryPath, format};
use super::{Image, ImageConfig, Manifest, nullable, progress, unpack};
use crate::context::Context as _;
use node::image::reference::Reference;
use node::image::{ImageError, digest_of, hex};
use serde::Deserialize;
use std::path::{Path, PathBuf};

impl ImageStore {
    /// Unpacks an image whose blobs are all in the store.
    pub(super) fn unpack(
        &self,
        reference: &Reference,
        manifest_digest: &str,
        check: LayerCheck,
    ) -> Result<Image, ImageError> {
        let unpacked = LayerStack::new(self, manifest_digest, check).and_then(|mut stack| {
            while stack.next_blob().is_some() {
                stack.add_layer()?;
            }
            stack.commit(reference)
        });
        unpacked.inspect_err(|_| self.remove_damaged_blobs(manifest_digest))
    }
}

/// An image whose layers are being unpacked.
pub(super) struct LayerStack<'a> {
    images: &'a ImageStore,
    manifest_digest: &'a str,
    manifest: Manifest,
    config: ConfigFile,
    check: LayerCheck,
    budget: Budget,
    /// When the last layer was finished.
    idle_since: rt::Instant,
    /// Top first.
    layers: Vec<Layer>,
}

struct Layer {
    /// Its place in the store.
    dir: PathBuf,
    /// Its content, unless the store has it already.
    new: Option<TemporaryPath>,
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(default, deserialize_with = "nullable")]
    config: ImageConfig,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    #[serde(default, deserialize_with = "nullable")]
    diff_ids: Vec<String>,
}

impl<'a> LayerStack<'a> {
    /// Reads a stored manifest and its configuration. The blobs of the layers may still be missing.
    pub(super) fn new(
        images: &'a ImageStore,
        manifest_digest: &'a str,
        check: LayerCheck,
    ) -> Result<Self, ImageError> {
        let manifest: Manifest = images.read_json(manifest_digest)?;
        manifest.check_layer_count()?;
        let config: ConfigFile = images.read_json(&manifest.config.digest)?;
        if config.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err(ImageError::LayerCount {
                manifest: manifest.layers.len(),
                config: config.rootfs.diff_ids.len(),
            });
        }
        Ok(Self {
            images,
            manifest_digest,
            manifest,
            config,
            check,
            budget: Budget::new(images.gibibytes_max),
            idle_since: rt::now(),
            layers: Vec::new(),
        })
    }

    /// The digest of the blob that `add_layer` reads next; `None` after the last layer.
    pub(super) fn next_blob(&self) -> Option<&str> {
        self.manifest.layers.get(self.layers.len()).map(|layer| layer.digest.as_str())
    }

    /// Unpacks the next layer, unless the store has it.
    pub(super) fn add_layer(&mut self) -> Result<(), ImageError> {
        self.budget.exclude(rt::now().since(self.idle_since));
        let blob = &self.manifest.layers[self.layers.len()].digest;
        let diff = &self.config.rootfs.diff_ids[self.layers.len()];
        let dir = self.layer_dir(blob, diff)?;

        let sizes = &self.images.sizes;
        let is_intact = || sizes.layer_state(&dir) == LayerState::Intact;
        let new = if !is_intact() {
            Some(self.unpack(blob, diff)?)
        } else if self.check == LayerCheck::Content {
            let fresh = self.unpack(blob, diff)?;
            sizes.compare(&fresh.0, &dir)?;
            if is_intact() { None } else { Some(fresh) }
        } else {
            None
        };
        self.layers.insert(0, Layer { dir, new });
        self.idle_since = rt::now();
        Ok(())
    }

    /// Whether any layer had to be unpacked so far.
    pub(super) fn has_new_layers(&self) -> bool {
        self.layers.iter().any(|layer| layer.new.is_some())
    }

    /// Moves the new layers into the store. The image is not yet registered under its name.
    pub(super) fn commit(mut self, reference: &Reference) -> Result<Image, ImageError> {
        assert!(self.next_blob().is_none(), "all layers are added before the commit");
        // overlayfs needs a lower directory.
        if self.layers.is_empty() {
            let empty = TemporaryPath(self.images.temporary_path());
            unpack::create_directory(&empty.0).at(&empty.0)?;
            self.layers.push(Layer { dir: self.images.dir.join("layers/empty"), new: Some(empty) });
        }

        let mut moves = Vec::new();
        for Layer { dir, new } in self.layers.iter().rev() {
            moves.extend(new.as_ref().map(|new| (new.0.as_path(), dir.as_path())));
        }
        self.images.sizes.commit_layers(&moves)?;
        Ok(Image {
            id: format!("{}@{}", reference.repository(), self.manifest_digest),
            names: vec![reference.to_string()],
            bytes: self.manifest.bytes(),
            config: self.config.config,
            lowers: self.layers.into_iter().map(|layer| layer.dir).collect(),
            ..Image::default()
        })
    }

    fn unpack(&self, blob: &str, diff: &str) -> Result<TemporaryPath, ImageError> {
        let number = self.layers.len() + 1;
        let step = format!("unpacking layer {number} of {}", self.manifest.layers.len());
        let temporary = TemporaryPath(self.images.temporary_path());
        let mut layers = vec![temporary.0.clone()];
        layers.extend(self.layers.iter().map(|layer| layer.location().to_owned()));

        let found = progress::open(&self.images.blob(blob)?, &step, &self.images.progress)
            .and_then(|blob| unpack::layer(blob, &layers, &self.budget))
            .map_err(|source| ImageError::Unpack { step: step.clone(), source })?;
        if found != diff {
            return Err(ImageError::LayerDigest { found, expected: diff.to_owned() });
        }
        Ok(temporary)
    }

    /// The directory of the next layer. An unpacked layer depends on those below it, so its name
    /// covers theirs, as a ChainID does. It also covers the `blob`, so that an image cannot get a
    /// private layer by naming its `diff`.
    fn layer_dir(&self, blob: &str, diff: &str) -> Result<PathBuf, ImageError> {
        let below = self.layers.first().and_then(|lower| lower.dir.file_name()).unwrap_or_default();
        let chain = format!("{} {} {} {}", format(), below.display(), hex(diff)?, hex(blob)?);
        Ok(self.images.dir.join("layers").join(hex(&digest_of(chain.as_bytes()))?))
    }
}

impl Layer {
    /// Where its content is now.
    fn location(&self) -> &Path {
        self.new.as_ref().map_or(&self.dir, |new| &new.0)
    }
}
