//! The error of image names, image content and the local image store.
use crate::system_error::SystemError;
use std::io;

/// Why an image cannot be named, read, stored or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("couldn't parse image name {name:?}: {reason}")]
    InvalidName { name: String, reason: &'static str },
    #[error("{0:?} is not a sha256 digest")]
    InvalidDigest(String),
    /// A CRI runtime has refused the image, with this message.
    #[error("{0}")]
    Refused(String),

    #[error("{image} has no manifest for linux/{architecture}")]
    NoPlatform { image: String, architecture: &'static str },
    #[error("the manifest of {image} cannot be read: {source}")]
    MalformedManifest { image: String, source: serde_json::Error },
    #[error("the image manifest has {manifest} layers, but its configuration lists {config}")]
    LayerCount { manifest: usize, config: usize },
    #[error("a layer has {bytes} bytes; the limit is {limit}")]
    LayerDeclaredTooLarge { bytes: u64, limit: u64 },
    #[error("a layer is larger than {limit} bytes")]
    LayerTooLarge { limit: u64 },
    /// `content` names what was downloaded.
    #[error("the registry sent {content} with digest {found} for {expected}")]
    RegistryDigest { content: &'static str, found: String, expected: String },
    #[error("a blob has digest {found}, expected {expected}")]
    BlobDigest { found: String, expected: String },
    #[error("a layer has digest {found}, but the image configuration expects {expected}")]
    LayerDigest { found: String, expected: String },

    /// `step` names the layer, as the progress report does.
    #[error("{step}: {source}")]
    OpenLayer { step: String, source: io::Error },
    #[error("cannot unpack a layer: {0}{cause}", cause = cause_of(.0))]
    Unpack(#[source] io::Error),
    #[error("the metadata of image {image} is corrupt ({source}); pull it again")]
    CorruptMetadata { image: String, source: serde_json::Error },
    #[error(transparent)]
    System(#[from] SystemError),
}

/// The errors of `tar` have the failed system call only in their source.
fn cause_of(error: &io::Error) -> String {
    std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default()
}
