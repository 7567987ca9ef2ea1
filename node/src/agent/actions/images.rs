//! Makes the image of a container or a volume present (kubelet: `pkg/kubelet/images`).
use super::credentials::{self, PullCredentials};
use crate::agent::events::Event;
use crate::agent::pull_records::{Pull, PullRecords};
use crate::image::reference::Reference;
use crate::pod::env::Sources;
use crate::pod::spec::Pod;
use crate::runtime::{ImageInfo, Runtime, RuntimeError};

/// An image that is present on the node.
#[derive(Debug)]
pub(crate) struct PresentImage {
    pub(crate) id: String,
    /// This action pulled the image.
    pub(crate) pulled: bool,
}

/// A pod that needs an image, and the interfaces that provide it.
pub(super) struct ImageRequest<'a> {
    pub(super) runtime: &'a dyn Runtime,
    pub(super) pull_records: &'a PullRecords,
    pub(super) pod: &'a Pod,
    pub(super) sources: &'a Sources,
    /// The agent has no session with a member.
    pub(super) offline: bool,
}

/// What the node and the pod have for an image.
struct Inspection {
    /// The normalized name.
    name: String,
    credentials: PullCredentials,
    present: Option<ImageInfo>,
    /// The pod may use the present image without asking the registry.
    is_allowed: bool,
}

/// Makes an image present, following its pull policy. `name` is a container's name, or
/// `volume/NAME`.
pub(super) async fn ensure(
    request: &ImageRequest<'_>,
    name: &str,
    record_event: impl Fn(Event),
) -> Result<PresentImage, RuntimeError> {
    // Find the image and its policy. The Events about a volume's image name no container.
    let volume = name
        .strip_prefix("volume/")
        .and_then(|name| request.pod.spec.volumes.iter().find(|volume| volume.name == name));
    let (name, image, policy) = match volume.and_then(|volume| volume.image.as_ref()) {
        Some(source) => ("", source.reference.as_str(), source.pull_policy.as_str()),
        None => {
            let missing = || RuntimeError::NotFound(format!("the pod has no container {name}"));
            let container = request.pod.container(name).ok_or_else(missing)?;
            (name, container.image.as_str(), container.image_pull_policy.as_str())
        }
    };
    let inform = |reason, message| record_event(Event::normal(reason, name, message));
    let warn = |reason, message| record_event(Event::warning(reason, name, message));

    // An image that is present needs no pull, unless it was pulled with credentials that this pod
    // lacks. Otherwise any pod could run the private image of another tenant.
    let inspection = inspect(request, image).await.inspect_err(|error| {
        warn("InspectFailed", format!("Failed to inspect image \"{image}\": {error}"));
    })?;
    if let Some(present) = &inspection.present
        && policy != "Always"
        && (inspection.is_allowed || keeps_access(request, image, &inspection).await)
    {
        let state = "already present on machine and can be accessed by the pod";
        inform("Pulled", format!("Container image \"{image}\" {state}"));
        return Ok(PresentImage { id: present.id.clone(), pulled: false });
    }
    if policy == "Never" {
        // Like the kubelet's, the message does not reveal that the node has a private image.
        let message =
            format!("Container image \"{image}\" is not present with pull policy of Never");
        warn("ErrImageNeverPull", message.clone());
        return Err(RuntimeError::Config(message));
    }

    // A missing pull Secret is only a warning, because the image may be public.
    inform("Pulling", format!("Pulling image \"{image}\""));
    if !inspection.credentials.missing.is_empty() {
        let message = format!(
            "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not \
             succeed.",
            inspection.credentials.missing.join(", ")
        );
        warn("FailedToRetrieveImagePullSecret", message);
    }
    let error = match pull(request, image, &inspection).await {
        Ok(ImageInfo { id, bytes, .. }) => {
            let size = format!("Image size: {bytes} bytes.");
            inform("Pulled", format!("Successfully pulled image \"{image}\". {size}"));
            return Ok(PresentImage { id, pulled: true });
        }
        Err(error) => error,
    };
    warn("Failed", format!("Failed to pull image \"{image}\": {error}"));

    match inspection.present {
        // Without a member, nothing could replace the pod. So the pod may go on with the node's
        // copy of an image that it has used before, even with the policy `Always`.
        Some(present) if request.offline && has_used(request, image, &present).await => {
            tracing::warn!(
                image, %error,
                "the pull failed and no member answers; using the image on this node"
            );
            Ok(PresentImage { id: present.id, pulled: false })
        }
        _ => Err(error),
    }
}

/// Finds out whether the node has the image, and whether the pod may use that copy.
async fn inspect(request: &ImageRequest<'_>, image: &str) -> Result<Inspection, RuntimeError> {
    let reference = Reference::parse(image).map_err(RuntimeError::InvalidImage)?;
    let name = reference.to_string();
    let credentials = credentials::find(request.pod, &request.sources.secrets, &reference);
    let Some(present) = request.runtime.image(image).await? else {
        return Ok(Inspection { name, credentials, present: None, is_allowed: false });
    };

    let keys: Vec<String> =
        credentials.credentials.iter().flat_map(|credential| credential.keys.clone()).collect();
    let is_allowed = request.pull_records.allow(&name, &present.id, &keys).await?;
    if !is_allowed {
        tracing::info!(
            image,
            pod = request.pod.metadata.name,
            "the image was pulled with other credentials, so the registry must accept the pod's; \
             --share-private-images turns this check off"
        );
    }
    Ok(Inspection { name, credentials, present: Some(present), is_allowed })
}

/// Tries each matching credential of the pod's pull Secrets until one works. Without credentials
/// the pull is anonymous.
async fn pull(
    request: &ImageRequest<'_>,
    image: &str,
    inspection: &Inspection,
) -> Result<ImageInfo, RuntimeError> {
    let ImageRequest { runtime, pull_records, .. } = *request;
    pull_records.prune(runtime).await?;

    let mut credentials = inspection.credentials.credentials.iter();
    loop {
        let credential = credentials.next();
        let pull = Pull {
            name: &inspection.name,
            present: inspection.present.as_ref().map(|present| present.id.as_str()),
            keys: credential.map_or(&[][..], |credential| &credential.keys),
        };
        let login = credential.map(|credential| credential.login.clone());
        let result = pull_records.record(pull, runtime.pull(image, login)).await;
        if result.is_ok() || credentials.len() == 0 {
            return result;
        }
    }
}

/// Returns whether the pod goes on with its private image although the node lacks its pull Secret,
/// as it does after a start from the state file.
async fn keeps_access(request: &ImageRequest<'_>, image: &str, inspection: &Inspection) -> bool {
    let Some(present) = &inspection.present else { return false };
    request.offline
        && !inspection.credentials.missing.is_empty()
        && has_used(request, image, present).await
}

/// Returns whether the pod has used the image here before. If not, `Always` must still check its
/// credentials with the registry.
async fn has_used(request: &ImageRequest<'_>, image: &str, present: &ImageInfo) -> bool {
    let pod = request.pod;
    let mounted = pod
        .spec
        .volumes
        .iter()
        .filter_map(|volume| volume.image.as_ref())
        .any(|source| source.reference == image);
    // After an error the image counts as unused, so the credentials are checked.
    let views = request.runtime.list(Some(&pod.metadata.uid)).await.unwrap_or_default();
    views
        .iter()
        .flat_map(|view| &view.containers)
        .any(|run| mounted || run.image == image || run.image_id == present.id)
}
