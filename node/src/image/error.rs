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
    #[error("{image} has more than {limit} indexes within each other")]
    IndexesTooDeep { image: String, limit: usize },
    #[error("the manifest of {image} cannot be read: {source}")]
    MalformedManifest { image: String, source: serde_json::Error },
    #[error("the image manifest has {manifest} layers, but its configuration lists {config}")]
    LayerCount { manifest: usize, config: usize },
    #[error("the image has {count} layers; overlayfs can mount {limit}")]
    TooManyLayers { count: usize, limit: usize },
    #[error("the image is larger than {gibibytes} GiB; the node's --max-image-gib sets this limit")]
    TooLarge { gibibytes: u32 },
    #[error("the image is not ready after {minutes} minutes; import it with `rutter image load`")]
    TooSlow { minutes: u64 },
    #[error("the manifest or configuration {digest} is larger than {limit} bytes")]
    DocumentTooLarge { digest: String, limit: usize },
    /// `content` names what was downloaded.
    #[error("the registry sent {content} with digest {found} for {expected}")]
    RegistryDigest { content: &'static str, found: String, expected: String },
    #[error("a blob has digest {found}, expected {expected}")]
    BlobDigest { found: String, expected: String },
    #[error("a layer has digest {found}, but the image configuration expects {expected}")]
    LayerDigest { found: String, expected: String },

    /// `step` names the layer, as the progress report does.
    #[error("{step}: {source}")]
    Unpack { step: String, source: io::Error },
    #[error(transparent)]
    System(#[from] SystemError),
}
