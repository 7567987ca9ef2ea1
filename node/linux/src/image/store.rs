//! The local image store: blobs by digest, unpacked layers, and image names.
use super::builtin;
use super::integrity::{LayerSizes, LayerState, digest_of_file};
use super::progress::Progress;
use super::registries::Registries;
use super::{Image, Manifest};
use crate::context::Context as _;
use crate::limits::{MANIFEST_BYTES_MAX, REGISTRY_DOCUMENTS_BYTES_MAX, UNPACKS_MAX};
use crate::tree;
use node::image::ImageError;
use node::image::reference::Reference;
use node::image::{digest_of, hex};
use node::runtime::ImageInfo;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// How layers are unpacked. It is part of each layer's name. A process that may not mount writes
/// whiteouts that overlayfs ignores, so one that may mount unpacks such an image again.
pub(super) fn format() -> u32 {
    if crate::privileges::may_mount() { 2 } else { 1 }
}

/// An image store in one directory.
pub struct ImageStore {
    pub(super) dir: PathBuf,
    /// The binary for the built-in image.
    binary: PathBuf,
    pub(super) registries: Registries,
    /// Locked for writing while the archives of `--images-dir` are imported.
    pub(super) importing: Arc<tokio::sync::RwLock<()>>,
    pub(super) allows_local_registries: bool,
    /// The size limit of one image, if there is one.
    pub(super) gibibytes_max: Option<u32>,
    /// For the layers of an archive.
    pub(super) load_check: LayerCheck,
    /// Held while a file of `names` is replaced.
    naming: Mutex<()>,
    /// Held while an image is unpacked again.
    upgrading: Mutex<()>,
    pub(super) sizes: LayerSizes,
    /// Locks of the images and blobs that are being downloaded.
    pub(super) fetching: KeyedLocks,
    /// The memory for the answers of registries, by the name of the registry.
    pub(super) documents: https::body::Budget<String>,
    /// Limits how many images are unpacked concurrently.
    pub(super) unpacking: Semaphore,
    pub(super) progress: Box<Progress>,
}

/// What must be right in a stored layer, so that it is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LayerCheck {
    /// The number and the size of its files.
    Size,
    /// Each byte, for which the layer is unpacked again.
    Content,
}

/// A mutex for each name.
#[derive(Default)]
pub(super) struct KeyedLocks(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl KeyedLocks {
    pub(super) async fn hold(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut all = self.0.lock();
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
        for part in ["blobs/sha256", "layers", "names", "origins", "sizes", "coming"] {
            durable::create_directory(&dir.join(part)).cannot("create the image store")?;
        }
        // The path must be absolute: the shim mounts layers from another working directory.
        let dir = dir.canonicalize().at(dir)?;
        let images = Self {
            sizes: LayerSizes::new(dir.join("sizes")),
            dir,
            binary: binary.to_owned(),
            registries: Registries::default(),
            importing: Arc::default(),
            allows_local_registries: false,
            gibibytes_max: None,
            load_check: LayerCheck::Size,
            naming: Mutex::default(),
            upgrading: Mutex::default(),
            fetching: KeyedLocks::default(),
            documents: https::body::Budget::new(REGISTRY_DOCUMENTS_BYTES_MAX),
            unpacking: Semaphore::new(UNPACKS_MAX),
            progress: Box::new(|_, _, _| ()),
        };
        images.remove_unfinished();
        for file in tree::names_or_warn(&images.dir.join("names")) {
            if let Err(error) = images.normalize_name(&images.dir.join("names").join(file)) {
                tracing::warn!(%error, "cannot rename an image; the next start tries again");
            }
        }
        Ok(images)
    }

    /// Moves a record of `index.docker.io/…`, which earlier versions wrote, to the name at
    /// `docker.io` that pods now look for. An image that has that name already keeps it.
    fn normalize_name(&self, file: &Path) -> Result<(), ImageError> {
        let Some(bytes) = tree::if_present(std::fs::read(file)).at(file)? else { return Ok(()) };
        // A damaged record is no image.
        let Ok(Some(mut record)) = self.read(&bytes) else { return Ok(()) };
        let name = record.image.names.first();
        let Some(name) = name.filter(|name| name.starts_with("index.docker.io/")) else {
            return Ok(());
        };

        let reference = Reference::parse(name)?;
        if self.record(&reference)?.is_none() {
            record.image.names = vec![reference.to_string()];
            let text = serde_json::to_vec(&record).cannot("encode the image's metadata")?;
            self.write(&file.with_file_name(reference.file()), &text)?;
        }
        Ok(durable::remove(file).cannot_on("remove", file)?)
    }

    /// Sets the mirrors, credentials and TLS settings for pulls.
    #[must_use]
    pub fn with_registries(self, registries: Registries) -> Self {
        Self { registries, ..self }
    }

    /// Also pulls from registries on this machine that are not configured, such as those of tests.
    #[must_use]
    pub fn with_local_registries(mut self) -> Self {
        self.allows_local_registries = true;
        self
    }

    /// Limits the size of each image that is downloaded or unpacked.
    #[must_use]
    pub fn with_size_limit(self, gibibytes: u32) -> Self {
        Self { gibibytes_max: Some(gibibytes), ..self }
    }

    /// Sets how a load checks the layers that the store has already.
    #[must_use]
    pub fn with_load_check(self, load_check: LayerCheck) -> Self {
        Self { load_check, ..self }
    }

    /// Sets the callback for progress in reading archives and unpacking layers.
    #[must_use]
    pub fn with_progress(self, progress: Box<Progress>) -> Self {
        Self { progress, ..self }
    }

    /// Looks up a local image. If it is damaged or of an earlier format, this unpacks it again.
    ///
    /// # Errors
    /// If the name is invalid or the metadata cannot be read.
    pub fn find(&self, name: &str) -> Result<Option<Image>, ImageError> {
        let reference = Reference::parse(name)?;
        if reference.is_builtin() {
            return builtin::image(&self.sizes, &self.dir, &self.binary, &reference).map(Some);
        }
        let Some(record) = self.record(&reference)? else { return Ok(None) };
        // Without its blobs, a layer of unknown size is all that the node has.
        let is_unknown = |layer: &PathBuf| self.sizes.layer_state(layer) == LayerState::Unknown;
        let is_unchecked =
            record.image.lowers.iter().any(is_unknown) && self.has_blobs(&record.image);
        if record.format >= format() && !is_unchecked && !self.is_damaged(&record.image) {
            return Ok(Some(record.image));
        }

        if let Err(error) = self.unpack_again(&reference) {
            tracing::warn!(image = name, %error, "cannot unpack an image again, will retry");
        }
        let image = self.record(&reference)?.map(|record| record.image);
        Ok(image.filter(|image| !self.is_damaged(image)))
    }

    fn has_blobs(&self, image: &Image) -> bool {
        let manifest = self.read_json::<Manifest>(image.manifest_digest());
        manifest.is_ok_and(|manifest| {
            let mut blobs = manifest.layers.iter().chain([&manifest.config]);
            blobs.all(|blob| self.blob(&blob.digest).is_ok_and(|path| path.is_file()))
        })
    }

    fn is_damaged(&self, image: &Image) -> bool {
        image.lowers.iter().any(|layer| self.sizes.layer_state(layer) == LayerState::Damaged)
    }

    /// Lists the local images.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn all(&self) -> Result<Vec<ImageInfo>, ImageError> {
        let entries = std::fs::read_dir(self.dir.join("names")).cannot("list images")?;
        let mut by_id: BTreeMap<String, ImageInfo> = BTreeMap::new();
        for entry in entries {
            let path = entry.cannot("list images")?.path();
            let Some(bytes) = tree::if_present(std::fs::read(&path)).at(&path)? else { continue };
            // A damaged record is no image. `record` logs it when a pod needs the image.
            let Ok(Some(Record { image, .. })) = self.read(&bytes) else { continue };
            let info = image.info();
            by_id
                .entry(info.id.clone())
                .and_modify(|known| {
                    known.names.extend(info.names.clone());
                    known.pinned |= info.pinned;
                })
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
        self.name(reference, self.unpack(reference, manifest_digest, self.load_check)?)
    }

    /// The ID of the image that was last pulled under `reference`, if it still has that name.
    pub(super) fn pulled_id(&self, reference: &Reference) -> Result<Option<String>, ImageError> {
        let image = self.record(reference)?.map(|record| record.image);
        Ok(image.filter(|image| image.pulled).map(|image| image.id))
    }

    /// Registers an unpacked image under `reference`.
    pub(super) fn name(&self, reference: &Reference, image: Image) -> Result<Image, ImageError> {
        let _naming = self.naming.lock();
        // The pull policy `Always` mostly finds the same image, which then costs no sync.
        let is_same = |record: Record| record.format == format() && record.image == image;
        if !self.record(reference)?.is_some_and(is_same) {
            self.write_record(reference, &image)?;
        }
        Ok(image)
    }

    /// Removes the image's blobs that do not match their digests, so that a pull downloads them.
    pub(super) fn remove_damaged_blobs(&self, manifest_digest: &str) {
        let manifest = self.read_json::<Manifest>(manifest_digest);
        let content = manifest.iter().flat_map(|one| one.layers.iter().chain([&one.config]));
        let digests: std::collections::BTreeSet<&str> = content.map(|blob| &*blob.digest).collect();
        for digest in digests {
            if let Ok(path) = self.blob(digest)
                && digest_of_file(&path).is_ok_and(|found| found != digest)
            {
                let error = durable::remove(&path).err().map(|error| error.to_string());
                tracing::warn!(digest, error, "a blob of an image is damaged; removing it");
            }
        }
    }

    /// Unpacks a damaged image, or one of an earlier format, from its blobs. Without them, the
    /// damaged one is removed, and the other keeps its layers until it is pulled or loaded again.
    fn unpack_again(&self, reference: &Reference) -> Result<(), ImageError> {
        let _upgrading = self.upgrading.lock();
        let _store_lock = self.hold()?;
        let current = || Ok::<_, ImageError>(self.record(reference)?.map(|record| record.image));
        let Some(old) = current()? else { return Ok(()) };
        let is_damaged = self.is_damaged(&old);
        tracing::warn!(image = %reference, is_damaged, "unpacking an image again");
        let unpacked = self.unpack(reference, old.manifest_digest(), LayerCheck::Size);

        // A pull may have moved the name meanwhile.
        let _naming = self.naming.lock();
        if current()?.as_ref() != Some(&old) {
            return Ok(());
        }
        match unpacked {
            Ok(image) => self.write_record(
                reference,
                &Image { lowers: image.lowers, config: image.config, ..old },
            ),
            // The disk may be full.
            Err(error) if is_damaged && self.has_blobs(&old) => Err(error),
            Err(error) if is_damaged => {
                tracing::warn!(image = %reference, %error, "the image must be pulled or loaded");
                self.remove(&reference.to_string())
            }
            Err(error) => {
                tracing::warn!(image = %reference, %error, "the image keeps its old layers");
                self.write_record(reference, &old)
            }
        }
    }

    fn record(&self, reference: &Reference) -> Result<Option<Record>, ImageError> {
        let bytes = match std::fs::read(self.dir.join("names").join(reference.file())) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            result => result.cannot(format_args!("read the metadata of image {reference}"))?,
        };
        Ok(self.read(&bytes).unwrap_or_else(|error| {
            tracing::warn!(image = %reference, %error, "an image's record is damaged; ignoring it");
            None
        }))
    }

    fn write_record(&self, reference: &Reference, image: &Image) -> Result<(), ImageError> {
        let lowers =
            image.lowers.iter().filter_map(|lower| lower.file_name()).map(PathBuf::from).collect();
        let record = Record { image: Image { lowers, ..image.clone() }, format: format() };
        let text = serde_json::to_vec(&record).cannot("encode the image's metadata")?;
        self.write(&self.dir.join("names").join(reference.file()), &text)
    }

    /// Parses a file of `names`; `None` if a layer is missing. Layers are recorded by name, so that
    /// the store can be moved. Older files have full paths that end in the name.
    fn read(&self, bytes: &[u8]) -> Result<Option<Record>, serde_json::Error> {
        let mut record: Record = serde_json::from_slice(bytes)?;
        for lower in &mut record.image.lowers {
            *lower = self.dir.join("layers").join(lower.file_name().unwrap_or_default());
        }
        Ok(record.image.lowers.iter().all(|lower| lower.is_dir()).then_some(record))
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
        durable::commit(temporary, &self.blob(digest)?)
            .cannot("move a blob into the image store")?;
        Ok(())
    }

    /// Returns the registry from which a blob was downloaded with credentials, or `None` if every
    /// pod may use the blob.
    pub(super) fn private_origin(&self, digest: &str) -> Result<Option<String>, ImageError> {
        let path = self.dir.join("origins").join(hex(digest)?);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            result => Ok(Some(result.cannot_on("read", &path)?)),
        }
    }

    /// Records the result of `private_origin`.
    pub(super) fn set_private_origin(
        &self,
        digest: &str,
        origin: Option<&str>,
    ) -> Result<(), ImageError> {
        let path = self.dir.join("origins").join(hex(digest)?);
        match origin {
            Some(origin) => self.write(&path, origin.as_bytes()),
            None => Ok(tree::remove(&path).cannot_on("remove", &path)?),
        }
    }

    pub(super) fn read_json<T: serde::de::DeserializeOwned>(
        &self,
        digest: &str,
    ) -> Result<T, ImageError> {
        let bytes = self.read_document(digest)?;
        Ok(serde_json::from_slice(&bytes).cannot(format_args!("parse blob {digest}"))?)
    }

    /// The text of an index or a manifest. `None` if it cannot be read or does not match its
    /// digest, so that a pull downloads it again.
    pub(super) fn intact_document(&self, digest: &str) -> Option<Vec<u8>> {
        self.read_document(digest).ok().filter(|bytes| digest_of(bytes) == digest)
    }

    /// The text of an index, a manifest or a configuration.
    pub(super) fn read_document(&self, digest: &str) -> Result<Vec<u8>, ImageError> {
        let mut bytes = Vec::new();
        std::fs::File::open(self.blob(digest)?)
            .and_then(|file| file.take(MANIFEST_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .cannot(format_args!("read blob {digest}"))?;
        if bytes.len() > MANIFEST_BYTES_MAX {
            let digest = digest.to_owned();
            return Err(ImageError::DocumentTooLarge { digest, limit: MANIFEST_BYTES_MAX });
        }
        Ok(bytes)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), ImageError> {
        durable::write_through(&self.temporary_path(), path, bytes, Readers::All)
            .cannot_on("write", path)?;
        Ok(())
    }
}

/// A file or directory that is removed on drop, because a pull can fail or be cancelled at any
/// time.
pub(super) struct TemporaryPath(pub(super) PathBuf);

impl Drop for TemporaryPath {
    fn drop(&mut self) {
        tree::remove(&self.0).ignore_error("the next start removes what remains");
    }
}

/// A file of `names`.
#[derive(Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    image: Image,
    #[serde(default)]
    format: u32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::assert_matches;

    /// Registers an image with the `config` and with `count` layers, whose archives are empty.
    fn register(images: &ImageStore, config: &Value, count: usize) -> Result<Image, ImageError> {
        register_layers(images, config, count, vec![0; 1_024])
    }

    fn register_layers(
        images: &ImageStore,
        config: &Value,
        count: usize,
        layer: Vec<u8>,
    ) -> Result<Image, ImageError> {
        let diff_ids = vec![digest_of(&layer); count];
        let config = json!({"config": config, "rootfs": {"diff_ids": diff_ids}}).to_string();
        let manifest = json!({
            "config": {"digest": digest_of(config.as_bytes())},
            "layers": vec![json!({"digest": digest_of(&layer), "size": u64::MAX}); count],
        })
        .to_string();
        for bytes in [&layer[..], config.as_bytes(), manifest.as_bytes()] {
            images.put(&digest_of(bytes), bytes).expect("the blob is stored");
        }
        let reference = Reference::parse("localhost/a:1").expect("a name");
        images.register(&reference, &digest_of(manifest.as_bytes()))
    }

    fn load(images: &ImageStore) -> Image {
        register(images, &Value::Null, 1).expect("an image")
    }

    #[test]
    fn an_image_has_up_to_500_layers_and_a_configuration_of_4_mib() {
        let dir = tempfile::tempdir().expect("a directory");
        let images = ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let nulls = json!({"User": null, "WorkingDir": null, "Env": null});
        for (count, directories) in [(0, 1), (500, 500)] {
            let image = register(&images, &nulls, count).expect("an image");
            let distinct: std::collections::BTreeSet<_> = image.lowers.into_iter().collect();
            assert_eq!(distinct.len(), directories);
        }
        assert_matches!(register(&images, &nulls, 501), Err(ImageError::TooManyLayers { .. }));
        let large = json!({"User": "a".repeat(MANIFEST_BYTES_MAX)});
        assert_matches!(register(&images, &large, 1), Err(ImageError::DocumentTooLarge { .. }));
    }

    #[test]
    fn an_image_of_a_lower_format_is_unpacked_again_or_keeps_its_layers() {
        let dir = tempfile::tempdir().expect("a directory");
        let images = ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let new = load(&images);
        let diff = digest_of(&[0; 1_024]);
        let old_layer = images.dir.join("layers").join(hex(&diff).expect("a digest"));
        std::fs::rename(&new.lowers[0], &old_layer).expect("moves");
        let old = Image { lowers: vec![old_layer], ..new.clone() };
        let name = Reference::parse("localhost/a:1").expect("a name").file();
        let find_old = || {
            let text = serde_json::to_vec(&old).expect("encodes");
            std::fs::write(images.dir.join("names").join(&name), text).expect("writes");
            images.find("localhost/a:1").expect("reads")
        };
        assert_eq!(find_old(), Some(new.clone()));

        tree::remove(&new.lowers[0]).expect("removes");
        tree::remove(&images.blob(&diff).expect("a digest")).expect("removes");
        assert_eq!(find_old(), Some(old.clone()));
    }

    #[test]
    fn an_image_that_was_stored_for_index_docker_io_is_found_at_docker_io() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let name = "index.docker.io/a:1";
        let old = Image { names: vec![name.into()], ..load(&open()) };
        open().remove("localhost/a:1").expect("removes");
        let file = dir.path().join("names").join(hex(&digest_of(name.as_bytes())).expect("hex"));
        std::fs::write(file, serde_json::to_vec(&old).expect("encodes")).expect("writes");

        let renamed = Image { names: vec!["docker.io/library/a:1".into()], ..old };
        assert_eq!(open().all().expect("lists"), [renamed.info()]);
        assert_eq!(open().find(name).expect("reads"), Some(renamed));
    }

    #[test]
    fn only_a_load_that_checks_the_content_unpacks_a_layer_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let images = open().with_load_check(LayerCheck::Content);
        std::fs::write(dir.path().join("file"), "right").expect("writes");
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_path_with_name(dir.path().join("file"), "file").expect("appends");
        let layer = archive.into_inner().expect("an archive");
        let load = || register_layers(&images, &Value::Null, 1, layer.clone()).expect("an image");

        let file = load().lowers[0].join("file");
        load();
        let layers = std::fs::read_dir(dir.path().join("layers")).expect("lists");
        assert_eq!(layers.count(), 1, "an intact layer is kept");
        std::fs::write(&file, "wrong").expect("writes");
        register_layers(&open(), &Value::Null, 1, layer.clone()).expect("an image");
        assert_eq!(std::fs::read(&file).expect("reads"), b"wrong");
        load();
        assert_eq!(std::fs::read(file).expect("reads"), b"right");
    }

    #[test]
    fn a_damaged_image_is_unpacked_again_or_counts_as_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let find = || open().find("localhost/a:1").expect("reads");
        let image = load(&open());
        let foreign = image.lowers[0].join("x");
        let blob = open().blob(&digest_of(&[0; 1_024]));
        let damage = |path: &Path| std::fs::write(path, "x").expect("writes");

        damage(&foreign);
        assert_eq!(find().as_ref(), Some(&image));
        assert!(!foreign.exists());

        damage(&foreign);
        tree::remove(&dir.path().join("sizes")).expect("removes");
        assert!(find().is_some() && !foreign.exists(), "a layer of unknown size is not trusted");

        damage(&foreign);
        let failing = open();
        tree::remove(&dir.path().join("coming")).expect("removes");
        damage(&dir.path().join("coming"));
        assert_eq!(failing.find("localhost/a:1").expect("reads"), None);
        tree::remove(&dir.path().join("coming")).expect("removes");
        assert!(find().is_some(), "a failure of the disk removes no image");

        let blob = blob.expect("a digest");
        damage(&foreign);
        damage(&blob);
        assert_eq!(find(), None);
        assert!(!blob.exists(), "the next pull must download it");
        assert_eq!(load(&open()), image);
        assert!(!foreign.exists());

        let name = Reference::parse("localhost/a:1").expect("a name").file();
        damage(&dir.path().join("names").join(name));
        assert_eq!(find(), None);
        open().remove_unused(|| Ok(Default::default())).expect("collects");
        assert_eq!(std::fs::read_dir(dir.path().join("layers")).expect("lists").count(), 0);
    }

    #[test]
    fn temporary_files_of_an_interrupted_load_are_removed_at_the_next_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let loading = open().hold();
        let part = open().temporary_path();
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

        tree::remove(&found.lowers[0]).expect("removes");
        assert_eq!(
            (moved.find("localhost/a:1").expect("reads"), moved.all().expect("lists")),
            (None, vec![]),
            "an image without its layer is not found"
        );
    }
}
