//! An authorized request for a resource whose kind is known: the input of every handler.
//!
//! The submodules do what all handlers need for such a request: they find its kind, decode its
//! body, check the metadata, convert between versions, and encode the objects of the response.
pub(crate) mod access;
pub(crate) mod conversion;
pub(crate) mod decode;
pub(crate) mod metadata;
pub(crate) mod object;
pub(crate) mod resolve;
pub(crate) mod scale;

use crate::encoding::negotiation::ResponseFormat;
use crate::flow_control::seat::Seat;
use crate::http::request::Request;
use crate::limits::holder::Holder;
use crate::request::context::RequestOrigin;
use crate::request::draft::Draft;
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use crate::state::{ServerState, consistency};
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::status::{Reason, Status};
use api::user::UserInfo;
use model::object::key::Key;
use rt::turns::Pace;
use std::borrow::Cow;
use std::sync::Arc;
use store::view::View;

/// A request that has passed all filters, with its body and its kind.
pub struct ResourceRequest {
    pub state: Arc<ServerState>,
    pub http: Request,
    pub user: UserInfo,
    /// The client whose share of the limits the request uses.
    pub holder: Holder,
    pub(crate) seat: Arc<Seat>,
    pub target: Arc<RequestInfo>,
    pub kind: Arc<Kind>,
    pub query: Parameters,
    pub format: ResponseFormat,
    /// The view selected by `/asof/`, which is exact only for `scopes::of_request`. Such a request
    /// is read-only.
    pub past: Option<Arc<View>>,
    /// The source and the authorization that the log records with each write.
    pub origin: RequestOrigin,
    /// Set if the request is a part of a transaction. It then reads and writes only the draft.
    pub(crate) draft: Option<Arc<Draft>>,
}

impl ResourceRequest {
    /// The storage key of `name` in the request's resource and namespace.
    #[must_use]
    pub fn key(&self, name: &str) -> Key {
        Key::new(&self.kind.resource, &self.target.namespace, name)
    }

    /// The member's view, which is as new as this request needs (`filters::confirmation`).
    pub(crate) fn view(&self) -> Arc<View> {
        self.state.member().view()
    }

    /// The view that a read answers from: that of its moment under `/asof/`, or else the member's.
    pub(crate) fn view_for_read(&self) -> Arc<View> {
        self.past.clone().unwrap_or_else(|| self.view())
    }

    /// Returns the view on which a write is first attempted: the member's, or that of the draft.
    ///
    /// # Errors
    /// 503 if the request has waited for a webhook, and a follower cannot catch up with that time.
    pub(crate) async fn view_for_write(&self) -> Result<Arc<View>, Status> {
        match &self.draft {
            Some(draft) => Ok(draft.view()),
            None if self.origin.admission.webhook_called() => {
                consistency::for_write(&self.state).await
            }
            None => Ok(self.view()),
        }
    }

    /// The view for another attempt after a conflict: a linearizable one, or that of the draft.
    pub(crate) async fn newest_view(&self) -> Result<Arc<View>, Status> {
        match &self.draft {
            Some(draft) => Ok(draft.view()),
            None => consistency::newest(&self.state).await,
        }
    }

    /// The view for the attempt with this number, counted from 1.
    pub(crate) async fn view_for_attempt(&self, number: usize) -> Result<Arc<View>, Status> {
        if number == 1 { self.view_for_write().await } else { self.newest_view().await }
    }

    /// The view that gives the user's rights during a write on `view`. The roles of a draft give
    /// none, because all requests share one index of roles.
    pub(crate) fn view_of_rights<'a>(&self, view: &'a View) -> Cow<'a, View> {
        match self.draft {
            Some(_) => Cow::Owned(View::clone(&self.state.member().view())),
            None => Cow::Borrowed(view),
        }
    }

    /// Divides long work for this request into turns.
    pub(crate) fn pace(&self) -> Pace<Holder> {
        self.state.turns.pace(self.flow_holder())
    }

    /// Returns the client whose share of the turns the request uses, after impersonation.
    pub(crate) fn flow_holder(&self) -> Holder {
        Holder::of(Some(&self.user), self.http.from)
    }

    #[must_use]
    pub fn agent(&self) -> &str {
        self.http.agent()
    }

    /// The field manager: the given name, or else the product name in the user agent.
    #[must_use]
    pub fn manager<'a>(&'a self, requested: &'a str) -> &'a str {
        match (requested, self.agent().split('/').next()) {
            ("", Some(agent)) if !agent.is_empty() => agent,
            ("", _) => "unknown",
            (requested, _) => requested,
        }
    }

    /// Checks that the definition in `view` is still that of the request's kind. Otherwise a write
    /// could prune a stored object with an outdated schema.
    ///
    /// # Errors
    /// 409 if the definition's spec has changed.
    pub(crate) fn check_definition(&self, view: &View) -> Result<(), Status> {
        if self.kind.custom()
            && let Some(definition) = view.get(DEFINITIONS, "", &self.kind.resource)
            && definition.revision.0 > self.kind.defined
            && definition.facet.generation != self.kind.generation
        {
            return Err(self.conflict("its definition has changed; please try again"));
        }
        Ok(())
    }

    #[must_use]
    pub fn not_found(&self) -> Status {
        self.kind.not_found(&self.target.name)
    }

    #[must_use]
    pub fn conflict(&self, reason: &str) -> Status {
        Status::conflict(&self.kind.group, &self.kind.plural, &self.target.name, reason)
    }
}

/// Kubernetes' message for a write conflict.
pub const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

/// Kubernetes' 405.
#[must_use]
pub fn not_allowed() -> Status {
    Status::new(
        405,
        Reason::MethodNotAllowed,
        "the server does not allow this method on the requested resource",
    )
    .detailed()
}

/// Kubernetes' 404 for an unknown resource.
#[must_use]
pub fn no_resource() -> Status {
    Status::new(404, Reason::NotFound, "the server could not find the requested resource")
        .detailed()
}
