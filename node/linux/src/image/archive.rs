//! Loads images from a tar archive: an OCI image layout or the output of `docker save`. Names and
//! digests in it are untrusted.
use super::hasher::Hasher;
use super::store::{ImageStore, LayerCheck, TemporaryPath};
use super::tar_reader::{Kind, TarReader};
use super::unpack::{decompressed, normalize};
use super::{Image, Index, IndexOrManifest};
use crate::context::Context as _;
use crate::limits::INDEX_DEPTH_MAX;
use node::image::ImageError;
use node::image::reference::Reference;
use node::system_error::SystemError;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::io::{Read, Write as _};
use std::path::Path;
use std::path::PathBuf;

/// Why the images of an archive cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("{0} is not a tar archive")]
    NotTar(PathBuf),
    #[error("{path} is damaged: {source}")]
    Damaged { path: PathBuf, source: io::Error },
    #[error("{path} is truncated or damaged: {file} has digest {digest}")]
    WrongDigest { path: PathBuf, file: String, digest: String },
    #[error("{0} is not an image archive: it has neither index.json nor manifest.json")]
    NoManifest(PathBuf),
    #[error("the archive refers to {0} but does not contain it")]
    MissingFile(String),
    #[error("the archive contains no image")]
    NoImage,
    #[error("the image in the archive has no name; give it one")]
    NoName,
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    System(#[from] SystemError),
}

/// One image in Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// Loads every image in the archive, which may be compressed with gzip or zstd.
/// `name` overrides the names in the archive.
///
/// # Errors
/// If the archive is corrupt or lacks a file that it refers to.
pub fn load(
    images: &ImageStore,
    path: &Path,
    name: Option<&str>,
) -> Result<Vec<Image>, ArchiveError> {
    load_file(images, File::open(path).cannot_on("open", path)?, path, name)
}

/// Like [`load`], for an open file or a pipe. The errors call it `path`.
///
/// # Errors
/// As [`load`].
pub fn load_file(
    images: &ImageStore,
    file: File,
    path: &Path,
    name: Option<&str>,
) -> Result<Vec<Image>, ArchiveError> {
    let _lock = images.hold()?;
    let file = super::progress::report(file, "reading the archive", &images.progress)
        .cannot_on("open", path)?;
    let mut source = io::BufReader::new(decompressed(file).cannot_on("read", path)?);
    let mut archive = TarReader::new(&mut source);
    let mut files: BTreeMap<String, (String, u64)> = BTreeMap::new();
    let mut links = Vec::new();
    loop {
        let entry = archive.next_entry().map_err(|error| {
            if files.is_empty() {
                ArchiveError::NotTar(path.to_owned())
            } else {
                ArchiveError::Damaged { path: path.to_owned(), source: error }
            }
        })?;
        let Some(entry) = entry else { break };
        let inside = file_key(&entry.path);
        let stored = match entry.kind {
            Kind::File => store_file(images, &mut archive)?,
            Kind::Symlink(target) => {
                links.push((inside, file_key(&entry.path.with_file_name("").join(target))));
                continue;
            }
            Kind::HardLink(target) => {
                links.push((inside, file_key(&target)));
                continue;
            }
            _ => continue,
        };
        if let Some(claimed) = claimed_digest(&inside)
            && stored.0 != format!("sha256:{claimed}")
        {
            return Err(ArchiveError::WrongDigest {
                path: path.to_owned(),
                file: inside,
                digest: stored.0,
            });
        }
        files.insert(inside, stored);
    }
    // The checksum of a compressed file follows the end of the tar archive.
    io::copy(&mut source, &mut io::sink())
        .map_err(|source| ArchiveError::Damaged { path: path.to_owned(), source })?;

    // `docker save` writes a repeated layer as a link.
    for (link, target) in links {
        if let Some(stored) = files.get(&target).cloned() {
            files.insert(link, stored);
        }
    }

    if let Some((digest, _)) = files.get("index.json") {
        return load_oci_layout(images, digest, name);
    }
    match files.get("manifest.json") {
        Some((digest, _)) => load_docker_archive(images, digest, &files, name),
        None => Err(ArchiveError::NoManifest(path.to_owned())),
    }
}

/// Returns the hex digits of the digest after which a file is named: a blob of an OCI layout, or
/// the configuration of an image from `docker save` or crane.
fn claimed_digest(name: &str) -> Option<&str> {
    let is_digest = |hex: &&str| node::image::hex(&format!("sha256:{hex}")).is_ok();
    let of_configuration = name.strip_suffix(".json").or(name.strip_prefix("sha256:"));
    name.strip_prefix("blobs/sha256/").or(of_configuration.filter(is_digest))
}

fn file_key(path: &Path) -> String {
    normalize(path).to_string_lossy().into_owned()
}

/// Streams one file into the store and returns its digest and size.
fn store_file(images: &ImageStore, from: &mut impl Read) -> Result<(String, u64), ArchiveError> {
    const OPERATION: &str = "copy a file from the archive";
    let temporary = TemporaryPath(images.temporary_path());
    let mut file = File::create(&temporary.0).cannot(OPERATION)?;
    let mut hasher = Hasher::new();
    let mut size = 0_u64;
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let count = from.read(&mut buffer).cannot(OPERATION)?;
        if count == 0 {
            break;
        }
        size += count as u64;
        hasher.update(&buffer[..count]);
        file.write_all(&buffer[..count]).cannot(OPERATION)?;
    }
    let digest = hasher.digest();
    // Most of an archive is its base layers, and syncing them again would be most of the load.
    let is_stored = images.blob(&digest)?.metadata().is_ok_and(|stored| stored.len() == size);
    if !is_stored || images.load_check == LayerCheck::Content {
        images.commit_blob(&temporary.0, &digest)?;
    }
    Ok((digest, size))
}

fn load_oci_layout(
    images: &ImageStore,
    digest: &str,
    name: Option<&str>,
) -> Result<Vec<Image>, ArchiveError> {
    let index: Index = images.read_json(digest)?;
    let mut loaded = Vec::new();
    for descriptor in &index.manifests {
        let annotated = ["io.containerd.image.name", "org.opencontainers.image.ref.name"]
            .iter()
            .find_map(|key| descriptor.annotations.get(*key));
        let name = name.or(annotated.map(String::as_str)).ok_or(ArchiveError::NoName)?;
        let reference = Reference::parse(name)?;
        let manifest = resolve(images, &descriptor.digest, &reference)?;
        loaded.push(images.register(&reference, &manifest)?);
    }
    if loaded.is_empty() { Err(ArchiveError::NoImage) } else { Ok(loaded) }
}

/// The digest of the manifest for this machine, behind the index or manifest `digest`.
fn resolve(images: &ImageStore, digest: &str, image: &Reference) -> Result<String, ImageError> {
    let mut digest = digest.to_owned();
    for _ in 0..=INDEX_DEPTH_MAX {
        match IndexOrManifest::parse(&images.read_document(&digest)?, image)? {
            IndexOrManifest::Manifest(_) => return Ok(digest),
            IndexOrManifest::Index(index) => digest.clone_from(&index.choose(image)?.digest),
        }
    }
    Err(ImageError::IndexesTooDeep { image: image.to_string(), limit: INDEX_DEPTH_MAX })
}

fn load_docker_archive(
    images: &ImageStore,
    digest: &str,
    files: &BTreeMap<String, (String, u64)>,
    name: Option<&str>,
) -> Result<Vec<Image>, ArchiveError> {
    let all: Vec<DockerManifest> = images.read_json(digest)?;
    let find = |path: &String| {
        files.get(&file_key(Path::new(path))).ok_or_else(|| ArchiveError::MissingFile(path.clone()))
    };
    let mut loaded = Vec::new();
    for saved in &all {
        let (config, size) = find(&saved.config)?;
        let layers = saved
            .layers
            .iter()
            .map(|layer| find(layer).map(|(digest, size)| json!({"digest": digest, "size": size})))
            .collect::<Result<Vec<_>, _>>()?;
        let manifest = json!({
            "schemaVersion": 2,
            "config": {"digest": config, "size": size},
            "layers": layers,
        })
        .to_string();
        let digest = node::image::digest_of(manifest.as_bytes());
        images.put(&digest, manifest.as_bytes())?;
        let tags = saved.repo_tags.clone().unwrap_or_default();
        let names: Vec<&str> = match name {
            Some(name) => vec![name],
            None => tags.iter().map(String::as_str).collect(),
        };
        for name in names {
            loaded.push(images.register(&Reference::parse(name)?, &digest)?);
        }
    }
    if loaded.is_empty() { Err(ArchiveError::NoName) } else { Ok(loaded) }
}
