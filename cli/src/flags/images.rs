//! The flags that set how a node pulls images.
use crate::failure::{EXIT_USAGE, Failure};
use crate::output;
use node::agent::ImageSharing;
use node_linux::agent::ImageSettings;
use node_linux::image::endpoint::RegistryEndpoint;
use node_linux::image::registries::Registries;
use node_linux::image::registries::file::RegistriesFile;
use node_linux::limits::IMAGE_GIBIBYTES_MAX;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct ImageFlags {
    /// Pull images of the registry HOST from URL first: a mirror, or the registry itself over plain
    /// HTTP. The server at URL may redirect the node to any address. May be repeated.
    #[arg(long = "registry", value_name = "HOST=URL")]
    registries: Vec<RegistryEndpoint>,
    /// Mirrors, rewrites, credentials and TLS settings, in the format of k3s' registries.yaml.
    #[arg(long, value_name = "FILE")]
    private_registry: Option<PathBuf>,
    /// Never ask a registry itself if it has mirrors.
    #[arg(long)]
    disable_default_registry_endpoint: bool,
    /// Import the image archives in this folder at the start: .tar, .tar.gz or .tar.zst.
    #[arg(long, value_name = "DIR")]
    images_dir: Option<PathBuf>,
    /// Refuse to pull an image that is larger than this many GiB, compressed or unpacked.
    #[arg(
        long, value_name = "GIB", default_value_t = IMAGE_GIBIBYTES_MAX,
        value_parser = clap::value_parser!(u32).range(1..),
    )]
    max_image_gib: u32,
    /// Let every pod use an image that another pod has pulled with its imagePullSecrets.
    #[arg(long)]
    share_private_images: bool,
}

impl ImageFlags {
    pub(crate) fn settings(&self) -> Result<ImageSettings, Failure> {
        let mut registries = match &self.private_registry {
            Some(path) => read_registries(path)?,
            None => Registries::default(),
        };
        if self.disable_default_registry_endpoint {
            registries = registries.without_default_endpoints();
        }
        if let Some(dir) = &self.images_dir
            && let Err(error) = std::fs::read_dir(dir)
        {
            let error = format!("--images-dir {}: {error}", dir.display());
            return Err(Failure::new(error, "create the folder, or remove the setting"));
        }

        Ok(ImageSettings {
            registries: registries.with_endpoints(self.registries.clone()),
            archives: self.images_dir.clone(),
            gibibytes_max: self.max_image_gib,
            sharing: match self.share_private_images {
                true => ImageSharing::WithAll,
                false => ImageSharing::WithCredentials,
            },
        })
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let registries = self.registries.iter().map(|registry| format!("--registry={registry}"));
        let mut arguments: Vec<String> = registries.collect();
        arguments.push(format!("--max-image-gib={}", self.max_image_gib));
        if self.share_private_images {
            arguments.push("--share-private-images".into());
        }
        if let Some(path) = &self.private_registry {
            arguments.push(format!("--private-registry={}", path.display()));
        }
        if self.disable_default_registry_endpoint {
            arguments.push("--disable-default-registry-endpoint".into());
        }
        if let Some(dir) = &self.images_dir {
            arguments.push(format!("--images-dir={}", dir.display()));
        }
        arguments
    }
}

/// Prints the file's warnings.
fn read_registries(path: &Path) -> Result<Registries, Failure> {
    let flag = format!("--private-registry {}", path.display());
    let file = RegistriesFile::read(path).map_err(|error| {
        Failure::new(format!("{flag}: {error}"), "correct the file").with_code(EXIT_USAGE)
    })?;
    for warning in &file.warnings {
        output::remark(&format!("warning: {flag}: {warning}"));
    }
    Ok(file.registries)
}
