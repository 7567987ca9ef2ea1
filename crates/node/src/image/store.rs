//! Images on this machine: content by digest, layers unpacked once, names that point at them. It fetches nothing.
use super::builtin;
use super::endpoint::Endpoint;
use super::progress::{self, Progress};
use super::reference::Reference;
use super::unpack;
use super::{Config, Image, Manifest, digest_of, hex};
use crate::limits::UNPACKS_MAX;
use crate::runtime::ImageInfo;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// Content and names below one directory.
pub struct Images {
    pub(super) dir: PathBuf,
    /// The binary that the built-in image holds.
    binary: PathBuf,
    /// Addresses of registries that differ from their names.
    pub(super) endpoints: Vec<Endpoint>,
    /// Images and content that are being fetched.
    pub(super) fetching: Locks,
    /// Images that are unpacked at the same time.
    pub(super) unpacking: Semaphore,
    pub(super) progress: Box<Progress>,
}

/// One holder at a time for each name.
#[derive(Default)]
pub(super) struct Locks(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl Locks {
    /// Waits until nobody else holds `name`.
    pub(super) async fn hold(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, lock| Arc::strong_count(lock) > 1);
            all.entry(name.to_owned()).or_default().clone()
        };
        lock.lock_owned().await
    }
}

impl Images {
    /// The images below `dir`; `binary` is what the built-in one holds.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open(dir: &Path, binary: &Path) -> Result<Self, String> {
        for part in ["blobs/sha256", "layers", "names", "coming"] {
            std::fs::create_dir_all(dir.join(part)).map_err(|why| format!("making the image store: {why}"))?;
        }
        // Whole: a container's root is mounted by a process that works elsewhere.
        let dir = dir.canonicalize().map_err(|why| format!("{}: {why}", dir.display()))?;
        let images = Self {
            dir,
            binary: binary.to_owned(),
            endpoints: Vec::new(),
            fetching: Locks::default(),
            unpacking: Semaphore::new(UNPACKS_MAX),
            progress: Box::new(|_, _, _| ()),
        };
        images.remove_unfinished();
        Ok(images)
    }

    /// The same store, whose pulls ask for images at these addresses too.
    #[must_use]
    pub fn with_endpoints(self, endpoints: Vec<Endpoint>) -> Self {
        Self { endpoints, ..self }
    }

    /// The same store, which reports to `progress` while it reads archives and unpacks layers.
    #[must_use]
    pub fn with_progress(self, progress: Box<Progress>) -> Self {
        Self { progress, ..self }
    }

    /// The image of that name, if it is here.
    ///
    /// # Errors
    /// If the name is none, or what is kept of it cannot be read.
    pub fn find(&self, name: &str) -> Result<Option<Image>, String> {
        let reference = Reference::parse(name)?;
        if reference.is_builtin() {
            return builtin::image(&self.dir, &self.binary, &reference).map(Some);
        }
        let path = self.dir.join("names").join(reference.file());
        match std::fs::read(&path) {
            Ok(bytes) => self
                .read(&bytes)
                .map_err(|why| format!("what is kept of image {name} is damaged ({why}); pull it again")),
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(why) => Err(format!("reading what is kept of image {name}: {why}")),
        }
    }

    /// Every image that is here.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn all(&self) -> Result<Vec<ImageInfo>, String> {
        let entries = std::fs::read_dir(self.dir.join("names")).map_err(|why| format!("listing images: {why}"))?;
        let mut by_id: BTreeMap<String, ImageInfo> = BTreeMap::new();
        for entry in entries.flatten() {
            let Some(image) = std::fs::read(entry.path()).ok().and_then(|bytes| self.read(&bytes).ok().flatten())
            else {
                continue;
            };
            let info = image.info();
            by_id.entry(info.id.clone()).and_modify(|known| known.names.extend(info.names.clone())).or_insert(info);
        }
        Ok(by_id.into_values().collect())
    }

    /// Unpacks what a manifest in the store names, and gives it the name.
    ///
    /// # Errors
    /// If content is missing or is not what the manifest says.
    pub fn keep(&self, reference: &Reference, manifest_digest: &str) -> Result<Image, String> {
        let manifest: Manifest = self.json(manifest_digest)?;
        let config: ConfigFile = self.json(&manifest.config.digest)?;
        if config.rootfs.diff_ids.len() != manifest.layers.len() {
            return Err(format!(
                "the image has {} layers and names {} of them",
                manifest.layers.len(),
                config.rootfs.diff_ids.len()
            ));
        }
        let mut lowers = Vec::new();
        for (layer, diff) in manifest.layers.iter().zip(&config.rootfs.diff_ids) {
            let step = format!("unpacking layer {} of {}", lowers.len() + 1, manifest.layers.len());
            lowers.insert(0, self.layer(&layer.digest, diff, &step)?);
        }
        let bytes = manifest.layers.iter().map(|layer| layer.size).sum();
        let id = format!("{}@{manifest_digest}", reference.repository());
        let image =
            Image { id, names: vec![reference.to_string()], bytes, config: config.config, lowers, builtin: false };
        let names = image.lowers.iter().filter_map(|lower| lower.file_name()).map(PathBuf::from).collect();
        let text = serde_json::to_vec(&Image { lowers: names, ..image.clone() }).map_err(|why| why.to_string())?;
        self.write(&self.dir.join("names").join(reference.file()), &text)?;
        Ok(image)
    }

    /// The image of a file in `names`; `None` if a layer of it is missing. A file names layers by their digests, so that the store
    /// may be moved; older ones have whole paths, whose last part is the digest.
    fn read(&self, bytes: &[u8]) -> Result<Option<Image>, serde_json::Error> {
        let mut image: Image = serde_json::from_slice(bytes)?;
        for lower in &mut image.lowers {
            *lower = self.dir.join("layers").join(lower.file_name().unwrap_or_default());
        }
        Ok(image.lowers.iter().all(|lower| lower.is_dir()).then_some(image))
    }

    /// Forgets a name. Content that no name needs goes with `remove_unused`.
    ///
    /// # Errors
    /// The disk's.
    pub fn remove(&self, name: &str) -> Result<(), String> {
        let reference = Reference::parse(name)?;
        match std::fs::remove_file(self.dir.join("names").join(reference.file())) {
            Err(why) if why.kind() != std::io::ErrorKind::NotFound => Err(format!("removing image {name}: {why}")),
            _ => Ok(()),
        }
    }

    /// The unpacked layer; unpacks it if need be.
    fn layer(&self, digest: &str, diff: &str, step: &str) -> Result<PathBuf, String> {
        let blob = self.blob(digest)?;
        let place = self.dir.join("layers").join(hex(diff)?);
        if place.is_dir() {
            return Ok(place);
        }
        let coming = self.dir.join("coming").join(format!("{:016x}", rt::random()));
        let unpacked = std::fs::create_dir_all(&coming)
            .and_then(|()| progress::open(&blob, step, &self.progress))
            .map_err(|why| format!("{step}: {why}"))
            .and_then(|blob| unpack::layer(blob, &coming));
        let unpacked = unpacked.and_then(|digest| match digest == diff {
            true => match std::fs::rename(&coming, &place) {
                // Another image with this layer was faster.
                Err(_) if place.is_dir() => {
                    let _ = std::fs::remove_dir_all(&coming);
                    Ok(())
                }
                done => done.map_err(|why| format!("placing a layer: {why}")),
            },
            false => Err(format!("a layer's content is {digest}, the image says {diff}")),
        });
        if let Err(why) = unpacked {
            let _ = std::fs::remove_dir_all(&coming);
            return Err(why);
        }
        Ok(place)
    }

    /// Where content of that digest stands.
    ///
    /// # Errors
    /// If the digest is not of a kind we know.
    pub fn blob(&self, digest: &str) -> Result<PathBuf, String> {
        Ok(self.dir.join("blobs/sha256").join(hex(digest)?))
    }

    /// Takes content in under its digest.
    ///
    /// # Errors
    /// If it has another digest.
    pub fn put(&self, digest: &str, bytes: &[u8]) -> Result<(), String> {
        let found = digest_of(bytes);
        if found != digest {
            return Err(format!("content with digest {found} came for {digest}"));
        }
        self.write(&self.blob(digest)?, bytes)
    }

    /// A place for content that is still coming.
    #[must_use]
    pub fn coming(&self) -> PathBuf {
        self.dir.join("coming").join(format!("{:016x}", rt::random()))
    }

    /// Takes a file in that was written to `coming` and whose digest is known.
    ///
    /// # Errors
    /// The disk's.
    pub fn take(&self, coming: &Path, digest: &str) -> Result<(), String> {
        std::fs::rename(coming, self.blob(digest)?).map_err(|why| format!("placing content: {why}"))
    }

    pub(super) fn json<T: serde::de::DeserializeOwned>(&self, digest: &str) -> Result<T, String> {
        let bytes = std::fs::read(self.blob(digest)?).map_err(|why| format!("content {digest} is missing: {why}"))?;
        serde_json::from_slice(&bytes).map_err(|why| format!("content {digest} is not what an image needs: {why}"))
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), String> {
        let coming = self.coming();
        std::fs::write(&coming, bytes)
            .and_then(|()| std::fs::rename(&coming, path))
            .map_err(|why| format!("writing {}: {why}", path.display()))
    }
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(default)]
    config: Config,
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
    fn load(images: &Images) -> Image {
        let layer = vec![0_u8; 1_024];
        let config = json!({"rootfs": {"type": "layers", "diff_ids": [digest_of(&layer)]}}).to_string();
        let manifest =
            json!({"config": {"digest": digest_of(config.as_bytes())}, "layers": [{"digest": digest_of(&layer)}]})
                .to_string();
        for bytes in [&layer[..], config.as_bytes(), manifest.as_bytes()] {
            images.put(&digest_of(bytes), bytes).expect("keeps");
        }
        let reference = Reference::parse("localhost/a:1").expect("a name");
        images.keep(&reference, &digest_of(manifest.as_bytes())).expect("an image")
    }

    #[test]
    fn what_a_killed_load_has_left_is_removed_at_the_next_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || Images::open(dir.path(), Path::new("/none")).expect("opens");
        let (loading, part) = (open().hold(), open().coming());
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
        let progress = move |step: &str, done, total| report.send((step.to_owned(), done, total)).expect("is heard");
        load(&Images::open(dir.path(), Path::new("/none")).expect("opens").with_progress(Box::new(progress)));
        assert_eq!(reports.try_iter().last(), Some(("unpacking layer 1 of 1".into(), 1_024, 1_024)));
    }

    #[test]
    fn an_image_is_whole_wherever_its_store_is_named_from_or_moved_to() {
        let dir = tempfile::tempdir().expect("a directory");
        let here = std::env::current_dir().expect("a working directory");
        let up: PathBuf = here.components().skip(1).map(|_| "..").collect();
        let relative = up.join(dir.path().strip_prefix("/").expect("a whole path")).join("old");
        let made = load(&Images::open(&relative, Path::new("/none")).expect("opens"));
        assert!(made.lowers.iter().all(|lower| lower.is_absolute() && lower.is_dir()), "{made:?}");

        std::fs::rename(dir.path().join("old"), dir.path().join("new")).expect("moves");
        let moved = Images::open(&dir.path().join("new"), Path::new("/none")).expect("opens");
        let found = moved.find("localhost/a:1").expect("reads").expect("the image");
        assert!(found.lowers.len() == 1 && found.lowers[0].is_dir(), "{found:?}");

        // As it was written before: the path by which the store was opened.
        let digest = found.lowers[0].file_name().unwrap_or_default();
        let old = Image { lowers: vec![Path::new(".rutter/images/layers").join(digest)], ..found.clone() };
        let file = moved.dir.join("names").join(Reference::parse("localhost/a:1").expect("a name").file());
        std::fs::write(&file, serde_json::to_vec(&old).expect("encodes")).expect("writes");
        assert_eq!(moved.find("localhost/a:1"), Ok(Some(found.clone())));

        std::fs::remove_dir_all(&found.lowers[0]).expect("removes");
        assert_eq!((moved.find("localhost/a:1"), moved.all()), (Ok(None), Ok(vec![])), "what cannot run is not there");
    }
}
