//! Loads images from a tar archive: an OCI image layout or the output of `docker save`. Names and
//! digests in it are untrusted.
use super::store::ImageStore;
use super::{Descriptor, Image, Index};
use crate::limits::{LAYER_BYTES_MAX, MANIFEST_BYTES_MAX};
use node::image::digest_text;
use node::image::reference::Reference;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::{Read, Write as _};
use std::path::Path;

/// One image in Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// Loads every image in the archive. `name` overrides the names in the archive.
///
/// # Errors
/// If the archive is corrupt or lacks a file that it refers to.
pub fn load(images: &ImageStore, path: &Path, name: Option<&str>) -> Result<Vec<Image>, String> {
    let _held = images.hold()?;
    let file = super::progress::open(path, "reading the archive", &images.progress)
        .map_err(|error| format!("cannot open {}: {error}", path.display()))?;
    let mut archive = tar::Archive::new(file);
    let mut files: BTreeMap<String, (String, u64)> = BTreeMap::new();
    for entry in archive
        .entries()
        .map_err(|error| format!("{} is not a tar archive: {error}", path.display()))?
    {
        let mut entry = entry.map_err(|error| {
            if files.is_empty() {
                format!("{} is not a tar archive", path.display())
            } else {
                format!("{} is damaged: {error}", path.display())
            }
        })?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let inside = entry
            .path()
            .map_err(|error| error.to_string())?
            .to_string_lossy()
            .trim_start_matches("./")
            .to_owned();
        let stored = store_file(images, &mut entry)?;
        if let Some(claimed) = inside.strip_prefix("blobs/sha256/")
            && stored.0 != format!("sha256:{claimed}")
        {
            return Err(format!(
                "{} is truncated or damaged: {inside} has digest {}",
                path.display(),
                stored.0
            ));
        }
        files.insert(inside, stored);
    }
    if let Some((digest, _)) = files.get("index.json") {
        return load_oci_layout(images, digest, name);
    }
    match files.get("manifest.json") {
        Some((digest, _)) => load_docker_archive(images, digest, &files, name),
        None => Err(format!(
            "{} is not an image archive: it has neither index.json nor manifest.json",
            path.display()
        )),
    }
}

/// Streams one file into the store and returns its digest and size.
fn store_file(images: &ImageStore, from: &mut impl Read) -> Result<(String, u64), String> {
    let failed = |error: std::io::Error| format!("cannot copy a file from the archive: {error}");
    let temporary = images.temporary_path();
    let mut file = std::fs::File::create(&temporary).map_err(failed)?;
    let (mut digest, mut size, mut buffer) = (Sha256::new(), 0_u64, vec![0; 64 * 1024]);
    loop {
        let count = from.read(&mut buffer).map_err(failed)?;
        if count == 0 {
            break;
        }
        size += count as u64;
        if size > LAYER_BYTES_MAX {
            let _ = std::fs::remove_file(&temporary);
            return Err(format!("a file in the archive is larger than {LAYER_BYTES_MAX} bytes"));
        }
        digest.update(&buffer[..count]);
        file.write_all(&buffer[..count]).map_err(failed)?;
    }
    let digest = digest_text(&digest.finalize());
    images.commit_blob(&temporary, &digest)?;
    Ok((digest, size))
}

fn load_oci_layout(
    images: &ImageStore,
    digest: &str,
    name: Option<&str>,
) -> Result<Vec<Image>, String> {
    let index: Index = images.read_json(digest)?;
    let mut loaded = Vec::new();
    for descriptor in &index.manifests {
        let annotated = ["io.containerd.image.name", "org.opencontainers.image.ref.name"]
            .iter()
            .find_map(|key| descriptor.annotations.get(*key));
        let name = name
            .or(annotated.map(String::as_str))
            .ok_or("the image in the archive has no name; give it one")?;
        let manifest = resolve(images, descriptor)?;
        loaded.push(images.register(&Reference::parse(name)?, &manifest)?);
    }
    if loaded.is_empty() { Err("the archive contains no image".into()) } else { Ok(loaded) }
}

/// The digest of the manifest for this platform. Follows at most one index.
fn resolve(images: &ImageStore, descriptor: &Descriptor) -> Result<String, String> {
    if !descriptor.media_type.contains("index") && !descriptor.media_type.contains("manifest.list")
    {
        return Ok(descriptor.digest.clone());
    }
    let index: Index = images.read_json(&descriptor.digest)?;
    let chosen = index.choose().ok_or_else(|| {
        format!("the image has no manifest for linux/{}", node::image::architecture())
    })?;
    Ok(chosen.digest.clone())
}

fn load_docker_archive(
    images: &ImageStore,
    digest: &str,
    files: &BTreeMap<String, (String, u64)>,
    name: Option<&str>,
) -> Result<Vec<Image>, String> {
    let all: Vec<DockerManifest> = images.read_json(digest)?;
    let find = |path: &String| {
        files
            .get(path)
            .ok_or_else(|| format!("the archive refers to {path} but does not contain it"))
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
        if manifest.len() > MANIFEST_BYTES_MAX {
            return Err("the image has too many layers".into());
        }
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
    if loaded.is_empty() {
        Err("the image in the archive has no name; give it one".into())
    } else {
        Ok(loaded)
    }
}
