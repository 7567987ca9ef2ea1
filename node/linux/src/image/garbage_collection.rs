//! Garbage collection of layers and blobs that no image or container uses, for example after a tag
//! has moved.
use super::store::ImageStore;
use super::{Image, Manifest};
use crate::context::Context as _;
use crate::{overlay, tree};
use node::image::ImageError;
use node::image::hex;
use node::system_error::SystemError;
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

impl ImageStore {
    /// Takes a shared lock that blocks garbage collection in all processes. Hold it while adding an
    /// image or creating a container.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn hold(&self) -> Result<File, SystemError> {
        let file = self.lock_file()?;
        file.lock_shared().cannot("lock the image store")?;
        Ok(file)
    }

    /// Whether garbage collection is blocked now. The collection reports I/O errors.
    pub(crate) fn is_locked(&self) -> bool {
        self.lock_file().is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
    }

    fn lock_file(&self) -> Result<File, SystemError> {
        let opened = File::options().create(true).append(true).open(self.dir.join("lock"));
        opened.cannot("lock the image store")
    }

    /// Removes the temporary files of interrupted loads and pulls. Does nothing while the store is
    /// locked.
    pub(super) fn remove_unfinished(&self) {
        let Some(_lock) = self.lock_file().ok().filter(|lock| lock.try_lock().is_ok()) else {
            return;
        };
        // The built-in image is made without the lock, under a name with an extension.
        let dir = self.dir.join("coming");
        let left = tree::names_or_warn(&dir).into_iter().map(|name| dir.join(name));
        for path in left.filter(|path| path.extension().is_none()) {
            if let Err(error) = remove(&path) {
                tracing::warn!(%error,
                    "cannot remove a part of an unfinished image; the next start tries again"
                );
            }
        }
    }

    /// Removes layers and blobs that no image refers to, except the layers `used` by containers,
    /// and returns their number. Does nothing while the store is locked.
    ///
    /// # Errors
    /// If the store cannot be read or changed.
    pub fn remove_unused(
        &self,
        used: impl FnOnce() -> Result<BTreeSet<PathBuf>, SystemError>,
    ) -> Result<usize, ImageError> {
        let lock = self.lock_file()?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(0),
            result => result.map_err(std::io::Error::from).cannot("lock the image store")?,
        }
        let file_name =
            |path: &PathBuf| path.file_stem().map(|name| name.to_string_lossy().into_owned());
        let mut layers: BTreeSet<String> = used()?.iter().filter_map(file_name).collect();
        let mut blobs = BTreeSet::new();
        // Image volumes mount layers too.
        let mounts = std::fs::read("/proc/self/mountinfo").cannot("read the mounts")?;
        let mounts = String::from_utf8_lossy(&mounts);
        for name in files(&self.dir.join("names"))? {
            let bytes = std::fs::read(&name).cannot_on("read", &name)?;
            // What only a damaged record or manifest names is of no use.
            let Ok(image) = serde_json::from_slice::<Image>(&bytes) else { continue };
            layers.extend(image.lowers.iter().filter_map(file_name));
            let digest = image.manifest_digest();
            let manifest = match self.read_json::<Manifest>(digest) {
                Ok(manifest) => manifest,
                Err(ImageError::System(error)) if !tree::is_lost(error.kind()) => {
                    return Err(error.into());
                }
                Err(_) => continue,
            };
            let content =
                manifest.layers.iter().chain([&manifest.config]).map(|blob| blob.digest.as_str());
            let documents = image.documents.iter().map(String::as_str).chain([digest]);
            for digest in content.chain(documents) {
                blobs.insert(hex(digest)?.to_owned());
            }
        }
        let mut unlinked = Vec::new();
        for (dir, needed) in [("layers", &layers), ("blobs/sha256", &blobs), ("origins", &blobs)] {
            let dir = self.dir.join(dir);
            // Only layers of the built-in image are not named by a digest.
            let ours = |name: &String| hex(&format!("sha256:{name}")).is_ok();
            let unused = |path: &PathBuf| {
                file_name(path).is_some_and(|name| {
                    ours(&name)
                        && !needed.contains(&name)
                        && !overlay::is_in_volume(&mounts, &dir.join(name))
                })
            };
            for path in files(&dir)?.into_iter().filter(unused) {
                // Deleting is slow, so only rename while the lock is held.
                let temporary = self.temporary_path();
                std::fs::rename(&path, &temporary).cannot_on("remove", &path)?;
                unlinked.push(temporary);
            }
        }
        for size in files(&self.dir.join("sizes"))? {
            if !self.dir.join("layers").join(size.file_name().unwrap_or_default()).exists() {
                remove(&size)?;
            }
        }
        drop(lock);
        unlinked.iter().try_for_each(|path| remove(path))?;
        Ok(unlinked.len())
    }
}

fn remove(path: &Path) -> Result<(), SystemError> {
    tree::remove(path).cannot_on("remove", path)
}

fn files(dir: &Path) -> Result<Vec<PathBuf>, SystemError> {
    let entries = std::fs::read_dir(dir).cannot_on("list", dir)?;
    entries.map(|entry| entry.map(|entry| entry.path()).at(dir)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::image::digest_of;
    use serde_json::json;

    #[test]
    fn layers_stay_while_an_image_or_a_container_needs_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let images = ImageStore::open(dir.path(), Path::new("/none")).expect("opens");
        let [named, in_use, old] =
            ["named", "in_use", "old"].map(|text| digest_of(text.as_bytes()));
        let layer = |digest: &str| dir.path().join("layers").join(&digest["sha256:".len()..]);
        for digest in [&named, &in_use, &old] {
            std::fs::create_dir_all(layer(digest).join("etc")).expect("a layer");
        }
        let builtin = dir.path().join("layers/builtin");
        std::fs::create_dir(&builtin).expect("a layer");
        for text in ["named", "old"] {
            images.put(&digest_of(text.as_bytes()), text.as_bytes()).expect("content");
        }
        let manifest =
            json!({"config": {"digest": named}, "layers": [{"digest": named}]}).to_string();
        let digest = digest_of(manifest.as_bytes());
        images.put(&digest, manifest.as_bytes()).expect("a manifest");
        let image =
            Image { id: format!("r@{digest}"), lowers: vec![layer(&named)], ..Image::default() };
        std::fs::write(dir.path().join("names/r"), serde_json::to_vec(&image).expect("JSON"))
            .expect("a name");
        let used = BTreeSet::from([layer(&in_use)]);
        let temporary = images.hold().expect("holds");
        assert_eq!(
            images.remove_unused(|| Ok(used.clone())).ok(),
            Some(0),
            "an image is being added"
        );
        assert!(images.is_locked());
        drop(temporary);
        assert_eq!(images.remove_unused(|| Ok(used.clone())).ok(), Some(2), "a layer and a blob");
        assert!(
            layer(&named).is_dir()
                && layer(&in_use).is_dir()
                && builtin.is_dir()
                && !layer(&old).exists()
        );
        let blob = |digest: &str| images.blob(digest).expect("a digest").exists();
        assert!(blob(&named) && blob(&digest) && !blob(&old));

        let manifest = images.blob(&digest).expect("a digest");
        std::fs::remove_file(&manifest).expect("removes");
        std::fs::create_dir(&manifest).expect("a directory blocks the file");
        assert!(images.remove_unused(|| Ok(used)).is_err());
        assert!(blob(&named), "the blobs of an unreadable manifest stay");
    }
}
