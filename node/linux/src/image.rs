//! OCI images: manifests, configuration and digests. The submodules pull, load, unpack and store
//! them.
pub mod archive;
pub mod builtin;
pub mod endpoint;
pub mod garbage_collection;
pub mod progress;
pub mod registry;
pub mod store;
pub mod unpack;
mod zstd;

use node::image::architecture;
use node::runtime::ImageInfo;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A local image that is unpacked and ready to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The `imageID`: `name@digest`, or the configuration's digest.
    pub id: String,
    pub names: Vec<String>,
    pub bytes: u64,
    pub config: ImageConfig,
    /// Unpacked layers, top first.
    pub lowers: Vec<PathBuf>,
    pub builtin: bool,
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
    #[serde(rename = "WorkingDir")]
    pub working_dir: String,
    #[serde(rename = "User")]
    pub user: String,
    #[serde(rename = "StopSignal")]
    pub stop_signal: String,
}

impl Image {
    #[must_use]
    pub fn info(&self) -> ImageInfo {
        let user = self.config.user.split(':').next().unwrap_or_default();
        let user = if user.is_empty() { Some(0) } else { user.parse().ok() };
        ImageInfo { id: self.id.clone(), names: self.names.clone(), bytes: self.bytes, user }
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

/// The used fields of an OCI image manifest or a Docker schema 2 manifest.
#[derive(Clone, Debug, Deserialize)]
pub struct Manifest {
    pub config: Descriptor,
    #[serde(default)]
    pub layers: Vec<Descriptor>,
}

/// An index or manifest list.
#[derive(Clone, Debug, Deserialize)]
pub struct Index {
    pub manifests: Vec<Descriptor>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    #[serde(default)]
    pub media_type: String,
    pub digest: String,
    #[serde(default)]
    pub size: u64,
    #[serde(default)]
    pub platform: Option<Platform>,
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Platform {
    #[serde(default)]
    pub architecture: String,
    #[serde(default)]
    pub os: String,
}

impl Index {
    /// The manifest for this machine.
    #[must_use]
    pub fn choose(&self) -> Option<&Descriptor> {
        let fits = |descriptor: &&Descriptor| {
            descriptor
                .platform
                .as_ref()
                .is_some_and(|p| p.os == "linux" && p.architecture == architecture())
        };
        self.manifests.iter().find(fits).or_else(|| match &self.manifests[..] {
            [only] => Some(only),
            _ => None,
        })
    }
}
