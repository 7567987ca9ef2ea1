//! Serves ComponentStatus, a deprecated kind that is not stored. One Rutter process is the whole
//! control plane, so a member that reaches a quorum reports all components as healthy.
use crate::http::request::Response;
use crate::read::list;
use crate::read::selection::Selection;
use crate::request::options::list_options;
use crate::resource::{ResourceRequest, object};
use api::status::Status;
use model::object::facet::Facet;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::json;
use std::sync::Arc;

/// The names that clients expect from Kubernetes.
const COMPONENTS: [&str; 3] = ["controller-manager", "etcd-0", "scheduler"];

/// Answers with one ComponentStatus.
///
/// # Errors
/// 404 for an unknown component.
pub fn get(request: &ResourceRequest) -> Result<Response, Status> {
    let name = COMPONENTS.into_iter().find(|name| *name == request.target.name);
    object::respond(request, 200, &component(request, name.ok_or_else(|| request.not_found())?))
}

/// Lists the ComponentStatuses. The selector applies, because a role may allow only one name.
///
/// # Errors
/// 400 for an invalid selector.
pub async fn list(request: &ResourceRequest) -> Result<Response, Status> {
    let selection = Selection::new(request, &list_options(&request.query, false)?)?;
    let view = request.view();
    let meta = json!({"resourceVersion": view.revision().to_string()});
    let components = COMPONENTS.into_iter().map(|name| component(request, name));
    list::respond(request, meta, components.filter(|found| selection.matches(found)).collect())
        .await
}

/// Builds an object that is not in the store.
fn component(request: &ResourceRequest, name: &str) -> Arc<Object> {
    let value = json!({"apiVersion": "v1", "kind": "ComponentStatus", "metadata": {"name": name},
        "conditions": [{"type": "Healthy", "status": "True", "message": "ok"}]});
    Arc::new(Object {
        key: request.key(name),
        uid: Uid(0),
        created: Millis(0),
        revision: Revision(0),
        bytes: value.to_string().into(),
        hole: (0, 0),
        hash: 0,
        facet: Facet::default().into(),
    })
}
