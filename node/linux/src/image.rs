//! OCI images: manifests, configuration and digests. The submodules pull, load, unpack and store
//! them.
pub mod archive;
pub(crate) mod attributes;
mod budget;
pub mod builtin;
pub mod endpoint;
pub(crate) mod folder;
pub mod garbage_collection;
mod hasher;
mod integrity;
pub(crate) mod layers;
pub mod local_registry;
mod platform;
pub mod progress;
pub mod registries;
pub mod registry;
pub mod removal;
mod stack;
pub mod store;
mod tar_reader;
mod unpack;
mod zstd;

use crate::limits::IMAGE_LAYERS_MAX;
use node::image::ImageError;
use node::image::reference::Reference;
use node::runtime::ImageInfo;
use platform::Platform;
use rt::process::architecture;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A local image that is unpacked and ready to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The `imageID`: `repository@digest`. A pulled image has the digest of its outermost index,
    /// and any other that of its manifest.
    pub id: String,
    /// The digests of a pulled image's indexes, outermost first, and then that of its manifest. If
    /// it is empty, `id` has the manifest's digest.
    #[serde(default)]
    pub documents: Vec<String>,
    pub names: Vec<String>,
    pub bytes: u64,
    pub config: ImageConfig,
    /// Unpacked layers, top first.
    pub lowers: Vec<PathBuf>,
    pub builtin: bool,
    /// A registry has the image. False if it was imported.
    #[serde(default)]
    pub pulled: bool,
}

/// The execution parameters of the OCI image configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageConfig {
    #[serde(rename = "Entrypoint")]
    pub entrypoint: Option<Vec<String>>,
    #[serde(rename = "Cmd")]
    pub cmd: Option<Vec<String>>,
    #[serde(rename = "Env")]
    pub env: Option<Vec<String>>,
    #[serde(rename = "WorkingDir", deserialize_with = "nullable")]
    pub working_dir: String,
    #[serde(rename = "User", deserialize_with = "nullable")]
    pub user: String,
    #[serde(rename = "StopSignal", deserialize_with = "nullable")]
    pub stop_signal: String,
    /// The keys are paths.
    #[serde(rename = "Volumes", deserialize_with = "nullable")]
    pub volumes: BTreeMap<String, Option<EmptyObject>>,
}

/// `{}`, with which Go's JSON marks the members of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyObject {}

impl Image {
    #[must_use]
    pub fn info(&self) -> ImageInfo {
        let user = self.config.user.split(':').next().unwrap_or_default();
        let user = if user.is_empty() { Some(0) } else { user.parse().ok() };
        let id = self.id.clone();
        let names = self.names.clone();
        ImageInfo { id, names, bytes: self.bytes, user, pinned: !self.pulled }
    }

    fn manifest_digest(&self) -> &str {
        let of_id = || self.id.rsplit('@').next().unwrap_or_default();
        self.documents.last().map_or_else(of_id, String::as_str)
    }

    /// The command line: the container's command or the image's entrypoint, then the container's or
    /// the image's arguments.
    #[must_use]
    pub fn command(&self, command: &[String], args: &[String]) -> Vec<String> {
        let own = |list: &Option<Vec<String>>| list.clone().unwrap_or_default();
        let mut all =
            if command.is_empty() { own(&self.config.entrypoint) } else { command.to_vec() };
        match (command.is_empty(), args.is_empty()) {
            (_, false) => all.extend_from_slice(args),
            (true, true) => all.extend(own(&self.config.cmd)),
            (false, true) => {}
        }
        all
    }

    /// The image's environment, with a default PATH if it has none.
    #[must_use]
    pub fn environment(&self) -> Vec<(String, String)> {
        let split = |text: &String| {
            text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let mut env: Vec<_> = self.config.env.iter().flatten().filter_map(split).collect();
        if !env.iter().any(|(name, _)| name == "PATH") {
            env.insert(
                0,
                (
                    "PATH".into(),
                    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into(),
                ),
            );
        }
        env
    }
}

/// What a tag or an entry of an index stands for.
enum IndexOrManifest {
    Index(Index),
    Manifest(Manifest),
}

impl IndexOrManifest {
    /// The fields decide the kind, because registries send wrong media types.
    fn parse(bytes: &[u8], image: &Reference) -> Result<Self, ImageError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Fields {
            manifests: Option<IgnoredAny>,
            layers: Option<IgnoredAny>,
            fs_layers: Option<IgnoredAny>,
        }

        let parsed = serde_json::from_slice(bytes).and_then(|fields| match fields {
            Fields { fs_layers: Some(_), .. } => Err(serde_json::Error::custom(
                "it has Docker's obsolete schema 1; push the image again with a current tool",
            )),
            // Two programs could see different images under one digest (CVE-2021-41190).
            Fields { manifests: Some(_), layers: Some(_), .. } => {
                Err(serde_json::Error::custom("it is both an index and a manifest"))
            }
            Fields { manifests: Some(_), .. } => serde_json::from_slice(bytes).map(Self::Index),
            Fields { .. } => serde_json::from_slice(bytes).map(Self::Manifest),
        });
        parsed.map_err(|source| ImageError::MalformedManifest { image: image.to_string(), source })
    }
}

/// The used fields of an OCI image manifest or a Docker schema 2 manifest.
#[derive(Clone, Debug, Deserialize)]
pub struct Manifest {
    pub config: Descriptor,
    #[serde(default, deserialize_with = "nullable")]
    pub layers: Vec<Descriptor>,
}

impl Manifest {
    /// Checks that overlayfs can mount the layers.
    fn check_layer_count(&self) -> Result<(), ImageError> {
        match self.layers.len() {
            0..=IMAGE_LAYERS_MAX => Ok(()),
            count => Err(ImageError::TooManyLayers { count, limit: IMAGE_LAYERS_MAX }),
        }
    }

    /// The declared size of the compressed layers.
    fn bytes(&self) -> u64 {
        self.layers.iter().map(|layer| layer.size).fold(0, u64::saturating_add)
    }
}

/// An index or manifest list.
#[derive(Clone, Debug, Deserialize)]
pub struct Index {
    pub manifests: Vec<Descriptor>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Descriptor {
    pub digest: String,
    #[serde(default)]
    pub size: u64,
    #[serde(default)]
    platform: Option<Platform>,
    #[serde(default, deserialize_with = "nullable")]
    pub annotations: BTreeMap<String, String>,
}

impl Index {
    /// The first of the entries that fit this machine best. An entry without a platform, such as
    /// another index, fits least.
    fn choose(&self, image: &Reference) -> Result<&Descriptor, ImageError> {
        let ranked = self.manifests.iter().filter_map(|entry| match &entry.platform {
            Some(platform) => Some((platform.rank(architecture())?, entry)),
            None => Some((usize::MAX, entry)),
        });
        let best = ranked.min_by_key(|(rank, _)| *rank);
        best.map(|(_, entry)| entry).ok_or_else(|| no_platform(image))
    }
}

fn no_platform(image: &Reference) -> ImageError {
    ImageError::NoPlatform { image: image.to_string(), architecture: architecture() }
}

/// Reads `null` as the default, as Go does.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
