//! The local image store: blobs by digest, unpacked layers, and image names.
use super::builtin;
use super::endpoint::RegistryEndpoint;
use super::progress::{self, Progress};
use super::unpack;
use super::{Image, ImageConfig, Manifest};
use crate::context::Context as _;
use crate::limits::UNPACKS_MAX;
use node::image::ImageError;
use node::image::reference::Reference;
use node::image::{digest_of, hex};
use node::runtime::ImageInfo;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// An image store in one directory.
pub struct ImageStore {
    pub(super) dir: PathBuf,
    /// The binary for the built-in image.
    binary: PathBuf,
    /// Configured registry endpoints, such as mirrors.
    pub(super) endpoints: Vec<RegistryEndpoint>,
    /// Locks of the images and blobs that are being downloaded.
    pub(super) fetching: KeyedLocks,
    /// Limits how many images are unpacked concurrently.
    pub(super) unpacking: Semaphore,
    pub(super) progress: Box<Progress>,
}

/// A mutex for each name.
#[derive(Default)]
pub(super) struct KeyedLocks(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl KeyedLocks {
    pub(super) async fn hold(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, lock| Arc::strong_count(lock) > 1);
            all.entry(name.to_owned()).or_default().clone()
        };
        lock.lock_owned().await
    }
}

impl ImageStore {
    /// Opens the store in `dir`. `binary` goes into the built-in image.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open(dir: &Path, binary: &Path) -> Result<Self, ImageError> {
        for part in ["blobs/sha256", "layers", "names", "coming"] {
            std::fs::create_dir_all(dir.join(part)).cannot("create the image store")?;
        }
        // The path must be absolute: the shim mounts layers from another working directory.
        let dir = dir.canonicalize().at(dir)?;
        let images = Self {
            dir,
            binary: binary.to_owned(),
            endpoints: Vec::new(),
            fetching: KeyedLocks::default(),
            unpacking: Semaphore::new(UNPACKS_MAX),
            progress: Box::new(|_, _, _| ()),
        };
        images.remove_unfinished();
        Ok(images)
    }

    /// Sets the registry endpoints for pulls.
    #[must_use]
    pub fn with_endpoints(self, endpoints: Vec<RegistryEndpoint>) -> Self {
        Self { endpoints, ..self }
    }

    /// Sets the callback for progress in reading archives and unpacking layers.
    #[must_use]
    pub fn with_progress(self, progress: Box<Progress>) -> Self {
        Self { progress, ..self }
    }

    /// Looks up a local image.
    ///
    /// # Errors
    /// If the name is invalid or the metadata cannot be read.
    pub fn find(&self, name: &str) -> Result<Option<Image>, ImageError> {
        let reference = Reference::parse(name)?;
        if reference.is_builtin() {
            return builtin::image(&self.dir, &self.binary, &reference).map(Some);
        }
        let path = self.dir.join("names").join(reference.file());
        match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            result => {
                let bytes = result.cannot(format_args!("read the metadata of image {name}"))?;
                self.read(&bytes).map_err(|source| ImageError::CorruptMetadata {
                    image: name.to_owned(),
                    source,
                })
            }
        }
    }

    /// Lists the local images.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn all(&self) -> Result<Vec<ImageInfo>, ImageError> {
        let entries = std::fs::read_dir(self.dir.join("names")).cannot("list images")?;
        let mut by_id: BTreeMap<String, ImageInfo> = BTreeMap::new();
        for entry in entries.flatten() {
            let Some(image) =
                std::fs::read(entry.path()).ok().and_then(|bytes| self.read(&bytes).ok().flatten())
            else {
                continue;
            };
            let info = image.info();
            by_id
                .entry(info.id.clone())
                .and_modify(|known| known.names.extend(info.names.clone()))
                .or_insert(info);
        }
        Ok(by_id.into_values().collect())
    }

    /// Unpacks the layers of a stored manifest and registers the image under `reference`.
    ///
    /// # Errors
    /// If a blob is missing or does not match the manifest.
    pub fn register(
        &self,
        reference: &Reference,
        manifest_digest: &str,
    ) -> Result<Image, ImageError> {
        let manifest: Manifest = self.read_json(manifest_digest)?;
        let config: ConfigFile = self.read_json(&manifest.config.digest)?;
        if config.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err(ImageError::LayerCount {
                manifest: manifest.layers.len(),
                config: config.rootfs.diff_ids.len(),
            });
        }
        let mut lowers = Vec::new();
        for (layer, diff) in manifest.layers.iter().zip(&config.rootfs.diff_ids) {
            let step = format!("unpacking layer {} of {}", lowers.len() + 1, manifest.layers.len());
            lowers.insert(0, self.layer(&layer.digest, diff, &step)?);
        }
        let bytes = manifest.layers.iter().map(|layer| layer.size).sum();
        let id = format!("{}@{manifest_digest}", reference.repository());
        let image = Image {
            id,
            names: vec![reference.to_string()],
            bytes,
            config: config.config,
            lowers,
            builtin: false,
        };
        let names =
            image.lowers.iter().filter_map(|lower| lower.file_name()).map(PathBuf::from).collect();
        let text = serde_json::to_vec(&Image { lowers: names, ..image.clone() })
            .cannot("encode the image's metadata")?;
        self.write(&self.dir.join("names").join(reference.file()), &text)?;
        Ok(image)
    }

    /// Parses a file of `names`; `None` if a layer is missing. Layers are recorded by digest, so
    /// that the store can be moved. Older files have full paths that end in the digest.
    fn read(&self, bytes: &[u8]) -> Result<Option<Image>, serde_json::Error> {
        let mut image: Image = serde_json::from_slice(bytes)?;
        for lower in &mut image.lowers {
            *lower = self.dir.join("layers").join(lower.file_name().unwrap_or_default());
        }
        Ok(image.lowers.iter().all(|lower| lower.is_dir()).then_some(image))
    }

    /// Removes an image name. `remove_unused` removes its content later.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove(&self, name: &str) -> Result<(), ImageError> {
        let reference = Reference::parse(name)?;
        match std::fs::remove_file(self.dir.join("names").join(reference.file())) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            result => Ok(result.cannot(format_args!("remove image {name}"))?),
        }
    }

    /// Returns the layer's directory, unpacking it if necessary.
    fn layer(&self, digest: &str, diff: &str, step: &str) -> Result<PathBuf, ImageError> {
        let blob = self.blob(digest)?;
        let layer_dir = self.dir.join("layers").join(hex(diff)?);
        if layer_dir.is_dir() {
            return Ok(layer_dir);
        }
        let temporary = self.dir.join("coming").join(format!("{:016x}", rt::random()));
        let unpacked = std::fs::create_dir_all(&temporary)
            .and_then(|()| progress::open(&blob, step, &self.progress))
            .map_err(|source| ImageError::OpenLayer { step: step.to_owned(), source })
            .and_then(|blob| unpack::layer(blob, &temporary));
        let unpacked = unpacked.and_then(|digest| match digest == diff {
            true => match std::fs::rename(&temporary, &layer_dir) {
                // Another image with this layer was faster.
                Err(_) if layer_dir.is_dir() => {
                    let _ = std::fs::remove_dir_all(&temporary);
                    Ok(())
                }
                done => Ok(done.cannot("move a layer into the image store")?),
            },
            false => Err(ImageError::LayerDigest { found: digest, expected: diff.to_owned() }),
        });
        if let Err(error) = unpacked {
            let _ = std::fs::remove_dir_all(&temporary);
            return Err(error);
        }
        Ok(layer_dir)
    }

    /// The path of a blob.
    ///
    /// # Errors
    /// If the digest is not sha256.
    pub fn blob(&self, digest: &str) -> Result<PathBuf, ImageError> {
        Ok(self.dir.join("blobs/sha256").join(hex(digest)?))
    }

    /// Stores a blob.
    ///
    /// # Errors
    /// If the bytes do not match the digest.
    pub fn put(&self, digest: &str, bytes: &[u8]) -> Result<(), ImageError> {
        let found = digest_of(bytes);
        if found != digest {
            return Err(ImageError::BlobDigest { found, expected: digest.to_owned() });
        }
        self.write(&self.blob(digest)?, bytes)
    }

    /// A new path for an incomplete download.
    #[must_use]
    pub fn temporary_path(&self) -> PathBuf {
        self.dir.join("coming").join(format!("{:016x}", rt::random()))
    }

    /// Moves a verified temporary file into the store.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn commit_blob(&self, temporary: &Path, digest: &str) -> Result<(), ImageError> {
        std::fs::rename(temporary, self.blob(digest)?)
            .cannot("move a blob into the image store")?;
        Ok(())
    }

    pub(super) fn read_json<T: serde::de::DeserializeOwned>(
        &self,
        digest: &str,
    ) -> Result<T, ImageError> {
        let bytes = std::fs::read(self.blob(digest)?).cannot(format_args!("read blob {digest}"))?;
        Ok(serde_json::from_slice(&bytes).cannot(format_args!("parse blob {digest}"))?)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), ImageError> {
        let temporary = self.temporary_path();
        std::fs::write(&temporary, bytes)
            .and_then(|()| std::fs::rename(&temporary, path))
            .cannot_on("write", path)?;
        Ok(())
    }
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(default)]
    config: ImageConfig,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// An image with one layer, whose archive is empty.
    fn load(images: &ImageStore) -> Image {
        let layer = vec![0_u8; 1_024];
        let config =
            json!({"rootfs": {"type": "layers", "diff_ids": [digest_of(&layer)]}}).to_string();
        let manifest = json!({
            "config": {"digest": digest_of(config.as_bytes())},
            "layers": [{"digest": digest_of(&layer)}],
        })
        .to_string();
        for bytes in [&layer[..], config.as_bytes(), manifest.as_bytes()] {
            images.put(&digest_of(bytes), bytes).expect("the blob is stored");
        }
        let reference = Reference::parse("localhost/a:1").expect("a name");
        images.register(&reference, &digest_of(manifest.as_bytes())).expect("an image")
    }

    #[test]
    fn temporary_files_of_an_interrupted_load_are_removed_at_the_next_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let (loading, part) = (open().hold(), open().temporary_path());
        std::fs::create_dir(&part).expect("a directory");
        open();
        assert!(part.exists(), "its load still runs");
        drop(loading);
        open();
        assert!(!part.exists());
    }

    #[test]
    fn unpacking_reports_its_progress() {
        let dir = tempfile::tempdir().expect("a directory");
        let (report, reports) = std::sync::mpsc::channel();
        let progress = move |step: &str, done, total| {
            report.send((step.to_owned(), done, total)).expect("the receiver exists")
        };
        load(
            &ImageStore::open(dir.path(), Path::new("/none"))
                .expect("opens")
                .with_progress(Box::new(progress)),
        );
        assert_eq!(
            reports.try_iter().last(),
            Some(("unpacking layer 1 of 1".into(), 1_024, 1_024))
        );
    }

    #[test]
    fn images_are_found_in_a_store_that_has_a_relative_path_or_was_moved() {
        let dir = tempfile::tempdir().expect("a directory");
        let here = std::env::current_dir().expect("a working directory");
        let up: PathBuf = here.components().skip(1).map(|_| "..").collect();
        let relative = up.join(dir.path().strip_prefix("/").expect("an absolute path")).join("old");
        let made = load(&ImageStore::open(&relative, Path::new("/none")).expect("opens"));
        assert!(made.lowers.iter().all(|lower| lower.is_absolute() && lower.is_dir()), "{made:?}");

        std::fs::rename(dir.path().join("old"), dir.path().join("new")).expect("moves");
        let moved = ImageStore::open(&dir.path().join("new"), Path::new("/none")).expect("opens");
        let found = moved.find("localhost/a:1").expect("reads").expect("the image");
        assert!(found.lowers.len() == 1 && found.lowers[0].is_dir(), "{found:?}");

        // The older format has the path with which the store was opened.
        let digest = found.lowers[0].file_name().unwrap_or_default();
        let old = Image {
            lowers: vec![Path::new(".rutter/images/layers").join(digest)],
            ..found.clone()
        };
        let file =
            moved.dir.join("names").join(Reference::parse("localhost/a:1").expect("a name").file());
        std::fs::write(&file, serde_json::to_vec(&old).expect("encodes")).expect("writes");
        assert_eq!(moved.find("localhost/a:1").expect("reads"), Some(found.clone()));

        std::fs::remove_dir_all(&found.lowers[0]).expect("removes");
        assert_eq!(
            (moved.find("localhost/a:1").expect("reads"), moved.all().expect("lists")),
            (None, vec![]),
            "an image without its layer is not found"
        );
    }
}
