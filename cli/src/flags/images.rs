//! The flags that set how a node pulls images.
use node::agent::ImageSharing;
use node_linux::agent::ImageSettings;
use node_linux::image::endpoint::RegistryEndpoint;
use node_linux::limits::IMAGE_GIBIBYTES_MAX;

#[derive(Debug, clap::Args)]
pub(crate) struct ImageFlags {
    /// Pull images of the registry HOST from URL first: a mirror, or the registry itself over plain
    /// HTTP. The server at URL may redirect the node to any address. May be repeated.
    #[arg(long = "registry", value_name = "HOST=URL")]
    registries: Vec<RegistryEndpoint>,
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
    pub(crate) fn settings(&self) -> ImageSettings {
        ImageSettings {
            registries: self.registries.clone(),
            gibibytes_max: self.max_image_gib,
            sharing: match self.share_private_images {
                true => ImageSharing::WithAll,
                false => ImageSharing::WithCredentials,
            },
        }
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let registries = self.registries.iter().map(|registry| format!("--registry={registry}"));
        let mut arguments: Vec<String> = registries.collect();
        arguments.push(format!("--max-image-gib={}", self.max_image_gib));
        if self.share_private_images {
            arguments.push("--share-private-images".into());
        }
        arguments
    }
}
