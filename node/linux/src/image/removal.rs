//! Removes images from the directory of a node whose agent may be running.
//!
//! Nothing is removed if a pod has a container of one of the images, or if no node has one of them.
use super::store::ImageStore;
use crate::agent::RuntimeChoice;
use crate::runtime::cri::Cri;
use crate::runtime::embedded_storage;
use node::agent::NodeIdentity;
use node::image::reference::Reference;
use node::runtime::{ImageInfo, Runtime as _, RuntimeError};
use std::path::{Path, PathBuf};

/// The images of one node.
pub enum NodeImages {
    /// The store, and the agent's directory.
    Embedded(Box<ImageStore>, PathBuf),
    Cri(Box<Cri>),
}

impl NodeImages {
    /// Uses the CRI runtime of the agent in `dir` if it has one, and otherwise its `store`.
    ///
    /// # Errors
    /// If the agent's identity cannot be read, or the CRI runtime does not answer.
    pub async fn open(store: ImageStore, dir: &Path) -> Result<Self, RuntimeError> {
        let identity =
            NodeIdentity::read(dir).map_err(|error| RuntimeError::Failed(error.to_string()))?;
        Ok(match identity.and_then(|identity| identity.runtime.parse().ok()) {
            Some(RuntimeChoice::Cri(socket)) => {
                Self::Cri(Box::new(Cri::open(&socket, None).await?))
            }
            _ => Self::Embedded(Box::new(store), dir.to_owned()),
        })
    }

    /// Looks up an image that can be removed.
    ///
    /// # Errors
    /// `State` if a pod's container has the image, or if it is built in.
    pub async fn find_unused(&self, name: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        let reference = Reference::parse(name).map_err(RuntimeError::InvalidImage)?;
        let is_named = |image: &str| Reference::parse(image).is_ok_and(|other| other == reference);
        let (image, user) = match self {
            Self::Embedded(..) if reference.is_builtin() => {
                return Err(RuntimeError::State(format!("{name} is built in")));
            }
            Self::Embedded(store, dir) => {
                let image = store.find(name).map_err(RuntimeError::ImageStore)?;
                (image.map(|image| image.info()), embedded_storage::pod_with_image(dir, is_named)?)
            }
            Self::Cri(cri) => {
                let Some(image) = cri.image(name).await? else { return Ok(None) };
                // The runtime removes all names of an image together.
                let user = cri.list(None).await?.into_iter().find(|sandbox| {
                    let mut containers = sandbox.containers.iter();
                    containers.any(|one| is_named(&one.image) || one.image_id == image.id)
                });
                (Some(image), user.map(|pod| format!("{}/{}", pod.namespace, pod.name)))
            }
        };
        match user.filter(|_| image.is_some()) {
            Some(pod) => Err(RuntimeError::State(format!("the pod {pod} uses {name}"))),
            None => Ok(image),
        }
    }

    /// Removes an image, and the layers that nothing else needs.
    ///
    /// # Errors
    /// If the store cannot be changed.
    pub async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        match self {
            Self::Embedded(store, dir) => {
                embedded_storage::remove_image(store, &dir.join(embedded_storage::SANDBOXES), name)
            }
            Self::Cri(cri) => cri.remove_image(name).await,
        }
    }
}
