//! Reads and writes the scales of autoscalers' targets on an aggregated API server.
use super::calls;
use super::objects::{self, Collection};
use crate::server::ApiServer;
use api::controller_memory;
use api::kinds::autoscaling::horizontal_pod_autoscaler::remote_scale::RemoteScale;
use api::status::Status;
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use api::typed::meta_v1::OwnerReference;
use api::unstructured::{at, set, text};
use hyper::Method;
use model::command::{Command, CommandId};
use model::object::Object;
use serde_json::Value;
use store::view::View;

const CONTROLLER: &str = "horizontal-pod-autoscaler";

/// Makes one exchange for each autoscaler with a target in these collections.
pub(super) async fn sync(server: &ApiServer, view: &View, collections: &[Collection]) {
    let autoscalers: Vec<_> = view.list(HorizontalPodAutoscaler::RESOURCE, None).collect();
    for object in autoscalers {
        let target = HorizontalPodAutoscaler::FIELD.spec().scale_target_ref().decode(object);
        let has_it =
            |one: &&Collection| one.namespaced && one.has_kind_of(OwnerReference::new(&target));
        let Some(collection) = collections.iter().find(has_it) else { continue };

        let mut new = controller_memory::load(view, object);
        let autoscaler = HorizontalPodAutoscaler::new(&new);
        let failed = |status: Status| RemoteScale {
            error: Some(status.message.clone()),
            ..RemoteScale::default()
        };
        let scale = exchange(server, collection, autoscaler).await.unwrap_or_else(failed);
        RemoteScale { generation: autoscaler.metadata().generation(), ..scale }.write(&mut new);
        if let Err(status) = record(server, view, object, new).await {
            tracing::debug!(error = status.message, "cannot record a target's scale; will retry");
        }
    }
}

/// Writes the autoscaler's memory, which no request can reach. After a conflict, the next pass
/// tries again.
async fn record(server: &ApiServer, view: &View, old: &Object, new: Value) -> Result<(), Status> {
    let writes = controller_memory::store(view, old, new)?;
    if writes.is_empty() {
        return Ok(());
    }
    let command = Command {
        id: CommandId(rt::unique()),
        actor: format!("system:serviceaccount:kube-system:{CONTROLLER}").into(),
        read: view.revision(),
        writes,
        ..Command::default()
    };
    let outcome = server.state().member().submit(command).await;
    outcome.map(drop).map_err(|error| Status::unavailable(error.to_string()))
}

/// Sends the controller's decision, unless the replicas have changed since it was made.
async fn exchange(
    server: &ApiServer,
    Collection { api, plural, .. }: &Collection,
    autoscaler: HorizontalPodAutoscaler<'_>,
) -> Result<RemoteScale, Status> {
    let name = autoscaler.spec().scale_target_ref().name();
    let path =
        objects::path(&api.root(), autoscaler.metadata().namespace(), plural, name) + "/scale";
    let request =
        crate::extension::client::ExtensionRequest { path: path.clone(), ..Default::default() };
    let body = calls::send_as(server.state(), api, CONTROLLER, request).await?;
    let body = &body[..body.len().min(model::limits::OBJECT_BYTES_MAX)];
    let mut scale: Value = model::json::memory::parse(body).map_err(|error| api.failure(&error))?;

    let replicas = at(&scale, "/spec/replicas").as_u64().unwrap_or(0);
    let mut replicas = u32::try_from(replicas).map_err(|error| api.failure(&error))?;
    let recorded = RemoteScale::read(autoscaler).filter(|recorded| recorded.replicas == replicas);
    if let Some(wanted) = recorded.and_then(|recorded| recorded.wanted) {
        set(&mut scale, &["spec", "replicas"], wanted);
        objects::write(server, Some(api), CONTROLLER, Method::PUT, &path, &scale).await?;
        replicas = wanted;
    }
    let selector = text(&scale, "/status/selector").into();
    Ok(RemoteScale { replicas, selector, ..RemoteScale::default() })
}
