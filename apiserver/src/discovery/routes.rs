//! The APIServices that name a Service, in the form that requests need.
use super::documents::Documents;
use crate::authentication::cluster_keys::SharedKeys;
use crate::extension::client::{Address, ClientCertificate, Server, Trust};
use crate::limits::holder::Holder;
use crate::limits::{
    AGGREGATED_OWN_CALLS_MAX, AGGREGATED_REQUESTS_MAX, AGGREGATED_STREAMS_MAX,
    AGGREGATED_WATCHES_MAX,
};
use api::kinds::apiregistration::api_service::{self, AVAILABLE};
use api::kinds::conditions;
use api::parts;
use api::status::Status;
use api::typed::apiregistration_v1::{APIService, APIServiceCondition};
use bytes::Bytes;
use consensus::Member;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use parking_lot::{Mutex, RwLock};
use rt::fair::Slots;
use std::sync::{Arc, LazyLock};
use store::view::{ResourceSubset, View};
use tokio::sync::Semaphore;

/// The routes of the member's newest view.
#[derive(Default)]
pub(crate) struct RouteCache(RwLock<Arc<Routes>>);

#[derive(Default)]
pub(crate) struct Routes {
    services: ResourceSubset,
    /// The revision of the ConfigMap `parts`, which decides about `metrics.k8s.io`.
    parts: Option<Revision>,
    apis: Vec<Arc<RemoteApi>>,
}

/// An APIService that names a Service.
pub(crate) struct RemoteApi {
    pub name: Arc<str>,
    uid: Uid,
    pub group: String,
    pub version: String,
    pub group_priority: i64,
    pub version_priority: i64,
    pub server: Server,
    /// Rutter serves the group itself, and never calls the server.
    pub stays_local: bool,
    may_have_content: bool,
    /// The reason and the message of the condition `Available`, unless it is true.
    pub unavailable: Option<String>,
    pub shared: Arc<Shared>,
}

/// The member's state for an APIService. It lasts until the APIService is deleted.
pub(crate) struct Shared {
    pub requests: Slots<Holder>,
    pub watches: Slots<Holder>,
    /// Upgraded connections, and other requests without an end.
    pub streams: Slots<Holder>,
    /// The calls for autoscalers and for terminating namespaces.
    pub own_calls: Semaphore,
    documents: Mutex<Arc<Documents>>,
}

impl RouteCache {
    /// Makes the next request build the routes again, with the newest client certificate.
    pub(crate) fn invalidate(&self) {
        let mut cached = self.0.write();
        *cached = Arc::new(Routes { apis: cached.apis.clone(), ..Routes::default() });
    }

    pub(crate) fn current(&self, member: &Member, keys: &SharedKeys) -> Arc<Routes> {
        let known = self.0.read().clone();
        if known.is_for(&member.view()) {
            return known;
        }

        // The view is taken under the lock, so that older routes never replace newer ones.
        let mut cached = self.0.write();
        let view = member.view();
        if !cached.is_for(&view) {
            let keys = keys.get();
            let identity = keys.front_proxy.as_ref().map(|proxy| &proxy.client);
            let calls_servers = view.recording().is_none();
            let remote = view
                .list(APIService::RESOURCE, None)
                .filter(|one| calls_servers && api_service::has_service(one));
            let apis = remote.map(|one| Arc::new(RemoteApi::new(&view, one, identity, &cached)));
            *cached = Arc::new(Routes {
                services: view.part(&[APIService::RESOURCE]),
                parts: parts_in(&view).map(|parts| parts.revision),
                apis: apis.collect(),
            });
        }
        cached.clone()
    }
}

impl Routes {
    /// The APIService to which requests for this group version are passed.
    pub(crate) fn get(&self, group: &str, version: &str) -> Option<&Arc<RemoteApi>> {
        self.delegated().find(|api| api.group == group && api.version == version)
    }

    pub(crate) fn delegated(&self) -> impl Iterator<Item = &Arc<RemoteApi>> {
        self.all().filter(|api| !api.stays_local)
    }

    /// Returns the APIs for whose objects a terminating namespace waits.
    pub(crate) fn with_content(&self) -> impl Iterator<Item = &Arc<RemoteApi>> {
        self.all().filter(|api| api.may_have_content)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<RemoteApi>> {
        self.apis.iter()
    }

    fn is_for(&self, view: &View) -> bool {
        self.services.is_current(view)
            && (self.apis.is_empty() || self.parts == parts_in(view).map(|parts| parts.revision))
    }
}

impl RemoteApi {
    fn new(
        view: &View,
        object: &Object,
        identity: Option<&ClientCertificate>,
        old: &Routes,
    ) -> Self {
        let value = object.value();
        let spec = APIService::new(&value).spec();
        let address = Address::Service {
            namespace: spec.service().namespace().into(),
            name: spec.service().name().into(),
            port: spec.service().port().and_then(|port| port.try_into().ok()).unwrap_or(443),
        };
        let trust = match spec.insecure_skip_tls_verify() {
            true => Trust::Anyone,
            // An empty bundle trusts no server.
            false => Trust::of_ca_bundle(spec.ca_bundle()).unwrap_or(Trust::Bundle(Bytes::new())),
        };
        let unavailable = match conditions::find(&value, AVAILABLE).map(APIServiceCondition::new) {
            _ if conditions::is_true(&value, AVAILABLE) => None,
            Some(condition) => Some(format!("{}: {}", condition.reason(), condition.message())),
            None => Some("it has not been checked yet".into()),
        };
        let known = old.all().find(|api| api.uid == object.uid);
        Self {
            name: object.key.name.clone(),
            uid: object.uid,
            group: spec.group().into(),
            version: spec.version().into(),
            group_priority: spec.group_priority_minimum().unwrap_or_default(),
            version_priority: spec.version_priority().unwrap_or_default(),
            server: Server { address, trust, identity: identity.cloned() },
            stays_local: api_service::stays_local(spec.group(), parts_in(view)),
            may_have_content: api_service::may_have_content(object),
            unavailable,
            shared: known.map_or_else(|| Arc::new(Shared::new()), |api| api.shared.clone()),
        }
    }

    /// The path of the group version.
    pub(crate) fn root(&self) -> String {
        format!("/apis/{}/{}", self.group, self.version)
    }

    /// Checks that requests may be sent to the server.
    ///
    /// # Errors
    /// 503 unless the condition `Available` is true.
    pub(crate) fn check_available(&self) -> Result<(), Status> {
        self.unavailable.as_ref().map_or(Ok(()), |reason| Err(self.failure(reason)))
    }

    /// A 503 that names the APIService.
    pub(crate) fn failure(&self, reason: &dyn std::fmt::Display) -> Status {
        Status::unavailable(format!("service unavailable: APIService {}: {reason}", self.name))
    }
}

impl Shared {
    fn new() -> Self {
        Self {
            requests: Slots::new(AGGREGATED_REQUESTS_MAX),
            watches: Slots::new(AGGREGATED_WATCHES_MAX),
            streams: Slots::new(AGGREGATED_STREAMS_MAX),
            own_calls: Semaphore::new(AGGREGATED_OWN_CALLS_MAX),
            documents: Mutex::default(),
        }
    }

    pub(crate) fn documents(&self) -> Arc<Documents> {
        self.documents.lock().clone()
    }

    /// Equal documents keep their address, so that the merged ones stay cached.
    pub(crate) fn set_documents(&self, new: Documents) {
        if *self.documents() != new {
            *self.documents.lock() = Arc::new(new);
        }
    }
}

fn parts_in(view: &View) -> Option<&Arc<Object>> {
    static PARTS: LazyLock<Key> = LazyLock::new(parts::key);
    view.get_key(&PARTS)
}
