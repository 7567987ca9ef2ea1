//! The blobs, manifests and tags of the local registry, within a limit on their bytes.
//!
//! A blob is *loose* from the start of its upload until a manifest names it. Loose blobs and images
//! each have the limit for themselves, so a push that turns out to be too large removes no image.
//! Only a new manifest does that, and it removes those that were pushed or pulled longest ago.
use crate::context::Context as _;
use crate::image::hasher::Hasher;
use crate::image::store::TemporaryPath;
use crate::limits::{LOCAL_IMAGES_MAX, LOCAL_UPLOAD_IDLE_MAX, LOCAL_UPLOADS_MAX};
use crate::tree;
use node::image::{digest_of, hex};
use node::system_error::SystemError;
use parking_lot::Mutex;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const BLOBS: &str = "blobs";
const UPLOADS: &str = "uploads";
const CATALOG: &str = "catalog.json";

#[derive(Debug, thiserror::Error)]
pub(super) enum PushError {
    #[error("the content does not have its digest, which must be of sha256")]
    WrongDigest,
    #[error("this is no manifest or index of OCI or Docker")]
    NoManifest,
    #[error("the manifest names {0}, which the registry lacks; push again")]
    MissingBlob(String),
    #[error(
        "the push exceeds the registry's limit of {mebibytes} MiB; push less at once, or start the \
         cluster with a larger --local-registry-gib"
    )]
    TooLarge { mebibytes: u64 },
    #[error("{LOCAL_UPLOADS_MAX} uploads are unfinished; push again in some minutes")]
    TooManyUploads,
    #[error(transparent)]
    System(#[from] SystemError),
}

pub(super) struct RegistryContent {
    dir: PathBuf,
    bytes_max: u64,
    /// The bytes of the unfinished uploads.
    uploading: Arc<AtomicU64>,
    holdings: Mutex<Holdings>,
}

#[derive(Default)]
struct Holdings {
    catalog: Catalog,
    /// The length of each blob. Manifests are blobs too.
    lengths: BTreeMap<String, u64>,
    /// The finished loose blobs, and when a client last named each.
    loose: BTreeMap<String, rt::Instant>,
    /// The uploads that wait for a request.
    uploads: BTreeMap<String, Upload>,
}

/// The content of `CATALOG`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Catalog {
    manifests: BTreeMap<String, PushedManifest>,
    /// The digest of each `REPOSITORY:TAG`.
    tags: BTreeMap<String, String>,
    /// Counts the pushes and pulls.
    uses: u64,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PushedManifest {
    media_type: String,
    /// The digests of its configuration and its layers, or of the manifests of an index.
    parts: Vec<String>,
    last_use: u64,
}

/// An unfinished blob. Dropping it removes its file.
pub(super) struct Upload {
    id: String,
    path: TemporaryPath,
    file: File,
    hasher: Hasher,
    bytes: u64,
    touched: rt::Instant,
    uploading: Arc<AtomicU64>,
}

impl RegistryContent {
    pub(super) fn open(dir: &Path, bytes_max: u64) -> Result<Self, SystemError> {
        tree::remove(&dir.join(UPLOADS)).at(dir)?;
        for folder in [BLOBS, UPLOADS] {
            durable::create_directory(&dir.join(folder)).at(dir)?;
        }
        let path = dir.join(CATALOG);
        let catalog = tree::read_text(&path)?.map(|text| serde_json::from_str(&text));
        let catalog: Catalog = catalog.transpose().cannot_on("read", &path)?.unwrap_or_default();
        let mut holdings = Holdings::default();
        for name in tree::names(&dir.join(BLOBS))? {
            let length = dir.join(BLOBS).join(&name).metadata().at(dir)?.len();
            holdings.lengths.insert(format!("sha256:{name}"), length);
        }

        let holdings = Mutex::new(holdings);
        let content = Self { dir: dir.into(), bytes_max, uploading: Arc::default(), holdings };
        // The limit may be lower than at the last start, and a push may have been interrupted.
        content.replace_catalog(&mut content.holdings.lock(), catalog)?;
        Ok(content)
    }

    pub(super) fn repositories(&self) -> BTreeSet<String> {
        let holdings = self.holdings.lock();
        let names = holdings.catalog.tags.keys().filter_map(|tag| tag.split_once(':'));
        names.map(|(name, _)| name.to_owned()).collect()
    }

    pub(super) fn tags(&self, repository: &str) -> Vec<String> {
        let holdings = self.holdings.lock();
        let names = holdings.catalog.tags.keys().filter_map(|tag| tag.split_once(':'));
        names.filter(|(name, _)| *name == repository).map(|(_, tag)| tag.to_owned()).collect()
    }

    /// Returns the file of a blob and its length.
    pub(super) fn open_blob(&self, digest: &str) -> Result<Option<(File, u64)>, SystemError> {
        let mut holdings = self.holdings.lock();
        let Some(&length) = holdings.lengths.get(digest) else { return Ok(None) };
        if let Some(named) = holdings.loose.get_mut(digest) {
            *named = rt::now();
        }
        let path = self.blob_path(digest);
        Ok(Some((File::open(&path).at(&path)?, length)))
    }

    /// Returns the digest and the media type of a manifest, which then counts as the last used.
    pub(super) fn use_manifest(
        &self,
        repository: &str,
        reference: &str,
    ) -> Option<(String, String)> {
        let catalog = &mut self.holdings.lock().catalog;
        let tagged = catalog.tags.get(&format!("{repository}:{reference}"));
        let digest = tagged.map_or(reference, String::as_str).to_owned();
        let media_type = catalog.manifests.get(&digest)?.media_type.clone();
        catalog.note_use(&digest);
        Some((digest, media_type))
    }

    /// Stores a manifest under a tag or its digest, frees space for it, and returns the digest.
    pub(super) fn add_manifest(
        &self,
        repository: &str,
        reference: &str,
        media_type: Option<&str>,
        text: &[u8],
    ) -> Result<String, PushError> {
        let digest = digest_of(text);
        let is_tag = !reference.contains(':');
        if !is_tag && reference != digest {
            return Err(PushError::WrongDigest);
        }
        let manifest = PushedManifest::parse(text, media_type).ok_or(PushError::NoManifest)?;

        let mut holdings = self.holdings.lock();
        let mut parts = manifest.parts.iter();
        if let Some(missing) = parts.find(|part| !holdings.lengths.contains_key(*part)) {
            return Err(PushError::MissingBlob(missing.clone()));
        }
        let mut catalog = holdings.catalog.clone();
        catalog.manifests.insert(digest.clone(), manifest);
        let own = catalog.reachable([&digest]);
        if holdings.bytes_of(own) + text.len() as u64 > self.bytes_max {
            return Err(self.too_large());
        }

        let path = self.blob_path(&digest);
        let temporary = self.dir.join(UPLOADS).join("manifest");
        durable::write_through(&temporary, &path, text, Readers::Owner).at(&path)?;
        holdings.lengths.insert(digest.clone(), text.len() as u64);
        catalog.note_use(&digest);
        if is_tag {
            catalog.tags.insert(format!("{repository}:{reference}"), digest.clone());
        }
        self.replace_catalog(&mut holdings, catalog)?;
        Ok(digest)
    }

    pub(super) fn begin_upload(&self) -> Result<Upload, PushError> {
        let mut holdings = self.holdings.lock();
        self.remove_abandoned(&mut holdings)?;
        if holdings.uploads.len() >= LOCAL_UPLOADS_MAX {
            return Err(PushError::TooManyUploads);
        }
        let id = format!("{:016x}", rt::random());
        let path = TemporaryPath(self.dir.join(UPLOADS).join(&id));
        let file = File::create_new(&path.0).at(&path.0)?;
        let uploading = self.uploading.clone();
        Ok(Upload {
            id,
            path,
            file,
            hasher: Hasher::new(),
            bytes: 0,
            touched: rt::now(),
            uploading,
        })
    }

    /// Gives an upload to one request, which passes it on to `keep_upload` or `finish_upload`.
    pub(super) fn take_upload(&self, id: &str) -> Option<Upload> {
        self.holdings.lock().uploads.remove(id)
    }

    pub(super) fn keep_upload(&self, mut upload: Upload) {
        upload.touched = rt::now();
        self.holdings.lock().uploads.insert(upload.id.clone(), upload);
    }

    pub(super) fn append(&self, upload: &mut Upload, piece: &[u8]) -> Result<(), PushError> {
        let length = piece.len() as u64;
        upload.bytes += length;
        let uploading = self.uploading.fetch_add(length, Relaxed) + length;
        let holdings = self.holdings.lock();
        if uploading + holdings.bytes_of(holdings.loose.keys()) > self.bytes_max {
            return Err(self.too_large());
        }
        drop(holdings);

        upload.hasher.update(piece);
        Ok(upload.file.write_all(piece).at(&upload.path.0)?)
    }

    pub(super) fn finish_upload(&self, upload: Upload, digest: &str) -> Result<(), PushError> {
        if upload.hasher.digest() != digest {
            return Err(PushError::WrongDigest);
        }
        // The long sync comes before the lock, so that it delays no pull.
        upload.file.sync_all().at(&upload.path.0)?;
        let mut holdings = self.holdings.lock();
        durable::rename(&upload.path.0, &self.blob_path(digest)).at(&upload.path.0)?;
        if holdings.lengths.insert(digest.into(), upload.bytes).is_none() {
            holdings.loose.insert(digest.into(), rt::now());
        }
        Ok(())
    }

    /// Cuts `catalog` down to the limits, saves it, and removes the blobs that it no longer needs.
    fn replace_catalog(
        &self,
        holdings: &mut Holdings,
        mut catalog: Catalog,
    ) -> Result<(), SystemError> {
        while catalog.manifests.len() > LOCAL_IMAGES_MAX
            || holdings.bytes_of(catalog.reachable(catalog.manifests.keys())) > self.bytes_max
        {
            catalog.remove_least_used();
        }
        let path = self.dir.join(CATALOG);
        let text = serde_json::to_vec(&catalog).at(&path)?;
        durable::write(&path, &text, Readers::Owner).at(&path)?;

        let needed = catalog.reachable(catalog.manifests.keys());
        holdings.loose.retain(|digest, _| !needed.contains(digest));
        let is_unused =
            |digest: &&String| !needed.contains(*digest) && !holdings.loose.contains_key(*digest);
        let unused = Vec::from_iter(holdings.lengths.keys().filter(is_unused).cloned());
        holdings.catalog = catalog;
        unused.iter().try_for_each(|digest| self.remove_blob(holdings, digest))
    }

    /// Removes what the pushes have left that have ended without a manifest.
    fn remove_abandoned(&self, holdings: &mut Holdings) -> Result<(), SystemError> {
        let is_idle = |since: rt::Instant| rt::now().since(since) > LOCAL_UPLOAD_IDLE_MAX;
        holdings.uploads.retain(|_, upload| !is_idle(upload.touched));
        // The first layers of a push wait for its last, however long that takes.
        if self.uploading.load(Relaxed) > 0 {
            return Ok(());
        }
        let idle = Vec::from_iter(holdings.loose.extract_if(.., |_, named| is_idle(*named)));
        idle.iter().try_for_each(|(digest, _)| self.remove_blob(holdings, digest))
    }

    fn remove_blob(&self, holdings: &mut Holdings, digest: &str) -> Result<(), SystemError> {
        holdings.lengths.remove(digest);
        let path = self.blob_path(digest);
        tree::remove(&path).cannot_on("remove", &path)
    }

    /// A file of another name in `BLOBS` is no blob, and is removed like an unused one.
    fn blob_path(&self, digest: &str) -> PathBuf {
        self.dir.join(BLOBS).join(digest.trim_start_matches("sha256:"))
    }

    fn too_large(&self) -> PushError {
        PushError::TooLarge { mebibytes: self.bytes_max >> 20 }
    }
}

impl Holdings {
    fn bytes_of<'d>(&self, digests: impl IntoIterator<Item = &'d String>) -> u64 {
        digests.into_iter().filter_map(|digest| self.lengths.get(digest)).sum()
    }
}

impl Catalog {
    /// The given manifests, and all that they name, directly or through an index.
    fn reachable<'c>(
        &'c self,
        roots: impl IntoIterator<Item = &'c String>,
    ) -> BTreeSet<&'c String> {
        let mut found = BTreeSet::new();
        let mut pending = Vec::from_iter(roots);
        while let Some(digest) = pending.pop() {
            if found.insert(digest) {
                pending.extend(self.manifests.get(digest).iter().flat_map(|one| &one.parts));
            }
        }
        found
    }

    /// An index gets a lower number than its manifests, so it is removed before them.
    fn note_use(&mut self, digest: &String) {
        self.uses += 2;
        let used = Vec::from_iter(self.reachable([digest]).into_iter().cloned());
        for part in used {
            if let Some(manifest) = self.manifests.get_mut(&part) {
                manifest.last_use = self.uses - u64::from(part == *digest);
            }
        }
    }

    fn remove_least_used(&mut self) {
        let oldest = self.manifests.iter().min_by_key(|(_, manifest)| manifest.last_use);
        let oldest = oldest.map(|(digest, _)| digest.clone()).expect("no manifest needs no bytes");
        self.manifests.remove(&oldest);
        self.tags.retain(|_, digest| *digest != oldest);
    }
}

impl PushedManifest {
    fn parse(text: &[u8], media_type: Option<&str>) -> Option<Self> {
        let document: ManifestDocument = serde_json::from_value(model::json::value(text)?).ok()?;
        let media_type = media_type.map(str::to_owned).or(document.media_type)?;
        let descriptors = match document.manifests {
            Some(manifests) => manifests,
            None => document.layers?.into_iter().chain([document.config?]).collect(),
        };
        // A layer with URLs is kept elsewhere.
        let stored = descriptors.into_iter().filter(|descriptor| descriptor.urls.is_none());
        let parts = stored.map(|part| hex(&part.digest).is_ok().then_some(part.digest));
        Some(Self { media_type, parts: parts.collect::<Option<_>>()?, last_use: 0 })
    }
}

/// The references of an image's manifest, or of an index.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManifestDocument {
    media_type: Option<String>,
    manifests: Option<Vec<PartReference>>,
    layers: Option<Vec<PartReference>>,
    config: Option<PartReference>,
}

#[derive(Deserialize)]
struct PartReference {
    digest: String,
    urls: Option<Vec<String>>,
}

impl Upload {
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.uploading.fetch_sub(self.bytes, Relaxed);
    }
}
