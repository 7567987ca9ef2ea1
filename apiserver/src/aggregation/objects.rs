//! Reads and writes objects as a controller, on an aggregated API server or on this one.
use super::calls;
use super::namespaces::SEGMENT;
use crate::discovery::routes::RemoteApi;
use crate::extension::client::ExtensionRequest;
use crate::http::request::{JSON, Request};
use crate::limits::{AGGREGATED_OBJECTS_MAX, AGGREGATED_PAGE_ITEMS};
use crate::server::ApiServer;
use crate::state::ServerState;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::typed::meta_v1::{ObjectMeta, OwnerReference};
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method};
use model::object::Object;
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

const CONTROLLER: &str = "generic-garbage-collector";
const ONLY_METADATA: &str =
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

/// A resource of an aggregated API server.
pub(super) struct Collection {
    pub(super) api: Arc<RemoteApi>,
    kind: String,
    pub(super) plural: String,
    pub(super) namespaced: bool,
}

pub(super) struct Item {
    /// `None` for an object of the log.
    api: Option<Arc<RemoteApi>>,
    path: String,
    /// It has only the fields of `OwnedMetadata`.
    pub(super) object: Value,
}

/// An object or a list, without the fields that do not matter here.
#[derive(Deserialize)]
struct Listed {
    metadata: OwnedMetadata,
    items: Option<Vec<Listed>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
struct OwnedMetadata {
    name: String,
    namespace: String,
    uid: String,
    resource_version: String,
    deletion_timestamp: Option<String>,
    finalizers: Option<Vec<String>>,
    owner_references: Value,
    r#continue: String,
}

impl Collection {
    /// Each resource in one version, and whether the resources of all servers are known.
    pub(super) fn all(state: &ServerState) -> (Vec<Self>, bool) {
        let mut all = BTreeMap::new();
        let mut is_complete = true;
        for api in state.routes().with_content() {
            let resources = api.shared.documents().resources.clone();
            is_complete &= resources.is_some();
            for resource in resources.iter().flat_map(|resources| resources.iter()) {
                if ["list", "watch", "delete"].iter().all(|verb| resource.has(verb))
                    && !resource.name.contains('/')
                {
                    let collection = Self {
                        api: api.clone(),
                        kind: resource.kind.clone(),
                        plural: resource.name.clone(),
                        namespaced: resource.namespaced,
                    };
                    all.entry((api.group.clone(), resource.name.clone())).or_insert(collection);
                }
            }
        }
        (all.into_values().collect(), is_complete)
    }

    pub(super) fn has_kind_of(&self, reference: OwnerReference<'_>) -> bool {
        reference.kind() == self.kind
            && reference.api_version().split('/').next() == Some(&self.api.group)
    }

    pub(super) async fn list(&self, state: &ServerState) -> Result<Vec<Item>, Status> {
        let root = self.api.root();
        let first = format!("{}?limit={AGGREGATED_PAGE_ITEMS}", path(&root, "", &self.plural, ""));
        let mut next = first.clone();
        let mut items = Vec::new();
        for _ in 0..AGGREGATED_OBJECTS_MAX / AGGREGATED_PAGE_ITEMS {
            let page = self.get(state, next, HeaderValue::from_static(ONLY_METADATA)).await?;
            items.extend(
                page.items.into_iter().flatten().map(|one| {
                    Item::new(Some(self.api.clone()), &root, &self.plural, &one.metadata)
                }),
            );
            next = match &*page.metadata.r#continue {
                _ if items.len() > AGGREGATED_OBJECTS_MAX => break,
                "" => return Ok(items),
                token => format!("{first}&continue={}", utf8_percent_encode(token, SEGMENT)),
            };
        }
        Err(self.api.failure(&format!("it has more than {AGGREGATED_OBJECTS_MAX} objects")))
    }

    /// Asks for an owner that is not listed, because it may be newer than the list.
    pub(super) async fn lacks(
        &self,
        state: &ServerState,
        namespace: &str,
        owner: OwnerReference<'_>,
    ) -> Result<bool, Status> {
        if self.namespaced && namespace.is_empty()
            || owner.name().contains('/')
            || matches!(owner.name(), "" | "." | "..")
        {
            return Ok(false);
        }
        let namespace = if self.namespaced { namespace } else { "" };
        match self
            .get(state, path(&self.api.root(), namespace, &self.plural, owner.name()), JSON)
            .await
        {
            Err(status) if status.code == 404 => Ok(true),
            found => Ok(found?.metadata.uid != owner.uid()),
        }
    }

    async fn get(
        &self,
        state: &ServerState,
        path: String,
        accept: HeaderValue,
    ) -> Result<Listed, Status> {
        let request = ExtensionRequest {
            path,
            headers: HeaderMap::from_iter([(ACCEPT, accept)]),
            ..Default::default()
        };
        let body = calls::send_as(state, &self.api, CONTROLLER, request).await?;
        serde_json::from_slice(&body).map_err(|error| self.api.failure(&error))
    }
}

impl Item {
    fn new(
        api: Option<Arc<RemoteApi>>,
        root: &str,
        plural: &str,
        metadata: &OwnedMetadata,
    ) -> Self {
        Self {
            api,
            path: path(root, &metadata.namespace, plural, &metadata.name),
            object: json!({"metadata": metadata}),
        }
    }

    /// Costs one pass over all facets.
    pub(super) fn local_dependents(
        state: &ServerState,
        view: &View,
        collections: &[Collection],
    ) -> Vec<Self> {
        let kinds = state.kinds(view);
        let names: BTreeSet<_> = collections.iter().map(|one| &*one.kind).collect();
        let owned = view
            .all()
            .filter(|one| one.facet.owners.iter().any(|owner| names.contains(&*owner.kind)));
        // An object whose metadata does not decode is not collected, so nothing is lost.
        let items = owned.filter_map(|object| {
            let kind = kinds.by_resource(&object.key.resource)?;
            let root = format!(
                "/{}/{}",
                if kind.group.is_empty() { "api" } else { "apis" },
                kind.api_version()
            );
            let metadata = serde_json::from_value(object.value_at(&["metadata"])).ok()?;
            Some(Self::new(None, &root, &kind.plural, &metadata))
        });
        items.collect()
    }

    pub(super) fn with_uid(self) -> (String, Self) {
        (self.metadata().uid().into(), self)
    }

    pub(super) fn metadata(&self) -> ObjectMeta<'_> {
        AnyObject::new(&self.object).metadata()
    }

    pub(super) fn is_aggregated(&self) -> bool {
        self.api.is_some()
    }

    /// Replaces a list of the metadata.
    pub(super) async fn patch(
        &self,
        server: &ApiServer,
        field: &str,
        list: Value,
    ) -> Result<(), Status> {
        let mut metadata = self.preconditions();
        metadata[field] = list;
        self.write(server, Method::PATCH, &json!({"metadata": metadata})).await
    }

    /// The object's own finalizer `orphan` keeps its dependents.
    pub(super) async fn delete(&self, server: &ApiServer, owner_waits: bool) -> Result<(), Status> {
        let policy = if self.metadata().finalizers().contains("orphan") {
            "Orphan"
        } else if owner_waits {
            "Foreground"
        } else {
            "Background"
        };
        let options = json!({"propagationPolicy": policy, "preconditions": self.preconditions()});
        self.write(server, Method::DELETE, &options).await
    }

    fn preconditions(&self) -> Value {
        json!({"uid": self.metadata().uid(), "resourceVersion": self.metadata().resource_version()})
    }

    async fn write(&self, server: &ApiServer, method: Method, body: &Value) -> Result<(), Status> {
        write(server, self.api.as_deref(), CONTROLLER, method, &self.path, body).await
    }
}

/// Writes to `api`, or to this server. A patch is a merge patch.
pub(super) async fn write(
    server: &ApiServer,
    api: Option<&RemoteApi>,
    controller: &str,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<(), Status> {
    let merge = HeaderValue::from_static("application/merge-patch+json");
    let media = if method == Method::PATCH { merge } else { JSON };
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, media)]);
    let body = body.to_string().into();
    if let Some(api) = api {
        let request =
            ExtensionRequest { method, path: path.into(), headers, body, ..Default::default() };
        return calls::send_as(server.state(), api, controller, request).await.map(drop);
    }
    let uri = path.parse().map_err(|_| Status::internal("the path is too long"))?;
    let user = Some(calls::account(controller));
    let code = server.handle(Request { method, uri, headers, body, user, from: None }).await.code;
    let refused = || Status::new(code.as_u16(), Reason::Unspecified, format!("{path}: {code}"));
    code.is_success().then_some(()).ok_or_else(refused)
}

/// Writes the status of an object of the log, if they differ. After a conflict,
/// the next pass tries again.
pub(super) async fn update_status(
    server: &ApiServer,
    controller: &str,
    root: &str,
    old: &Object,
    new: &Value,
) {
    let plural = old.key.resource.split('.').next().unwrap_or_default();
    let path = path(root, &old.key.namespace, plural, &old.key.name) + "/status";
    if *new != old.value()
        && let Err(status) = write(server, None, controller, Method::PUT, &path, new).await
    {
        tracing::debug!(error = status.message, "cannot write a status; will retry");
    }
}

pub(super) fn path(root: &str, namespace: &str, plural: &str, name: &str) -> String {
    let scope = if namespace.is_empty() { "" } else { "namespaces" };
    let segments = [scope, namespace, plural, name].into_iter().filter(|one| !one.is_empty());
    segments.fold(root.into(), |path, one| format!("{path}/{}", utf8_percent_encode(one, SEGMENT)))
}
