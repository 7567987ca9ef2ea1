//! The facts that the filters collect about a request: user, source address, verb, target and the
//! authorizing rule. Audit events, metrics and the notes of commands are built from them.
use crate::http::request::Request;
use crate::limits::AUDIT_ID_BYTES_MAX;
use crate::limits::holder::Holder;
use crate::request::admission_record::AdmissionRecord;
use crate::request::attributes;
use crate::request::handler::Handler;
use crate::request::info::{self, RequestInfo};
use crate::request::unconfirmed_write::UnconfirmedWrite;
use api::audit::AuditAttributes;
use api::authorization::AuthorizationAttributes;
use api::user::{MASTERS, UserInfo};
use bytes::Bytes;
use debugger::trace::context::SpanContext;
use hyper::Uri;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue, USER_AGENT};
use model::note::RequestNote;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tracing::Span;
use tracing::field::Empty;

/// Identifies a request in the audit log. A client may supply its own id.
pub const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");
const KUBECTL_SESSION: HeaderName = HeaderName::from_static("kubectl-session");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The source and authorization of a request, recorded in the log with each write.
#[derive(Clone, Debug)]
pub struct RequestOrigin {
    pub audit_id: Arc<str>,
    pub from: Option<IpAddr>,
    /// When the request arrived.
    pub began: rt::Instant,
    /// Identifies the run of kubectl that has sent the request (KEP-859).
    pub session: Option<Arc<str>>,
    /// The client's span, which the trace of the write continues.
    pub traceparent: Option<SpanContext>,
    /// The rule that allowed the request.
    pub rule: Arc<str>,
    /// The authenticated user, if the request uses impersonation.
    pub impersonator: Option<Box<str>>,
    pub admission: AdmissionRecord,
    /// Set if the request is a write whose first command must confirm the member's view.
    pub unconfirmed: Option<Arc<UnconfirmedWrite>>,
}

impl RequestOrigin {
    /// Returns the note of the request's commands.
    #[must_use]
    pub fn note(&self) -> RequestNote {
        let millis = u32::try_from(rt::now().since(self.began).as_millis()).unwrap_or(u32::MAX);
        RequestNote {
            admission: self.admission.changes(),
            audit: Some(self.audit_id.to_string()),
            by: self.impersonator.as_deref().map(Into::into),
            from: self.from.map(|from| from.to_string()),
            ms: (millis > 0).then_some(millis),
            rule: self.rule.to_string(),
            session: self.session.as_deref().map(Into::into),
            traceparent: self.traceparent.map(Into::into),
            ..RequestNote::default()
        }
    }
}

/// The facts about one request, which are filled in as it passes through the filters.
pub struct RequestContext {
    pub audit_id: Arc<str>,
    pub uri: Uri,
    pub agent: Option<HeaderValue>,
    pub from: Option<IpAddr>,
    pub content_type: Option<HeaderValue>,
    pub body: Bytes,
    /// When the request arrived, in milliseconds since the epoch.
    pub received: u64,
    pub began: rt::Instant,
    /// How long the request has waited for its seat.
    pub queued: Duration,
    pub session: Option<Arc<str>>,
    pub traceparent: Option<SpanContext>,
    /// The authenticated user; `None` before authentication.
    pub user: Option<UserInfo>,
    pub impersonated: Option<UserInfo>,
    pub verb: &'static str,
    /// `None` for a non-resource URL, and until the path is parsed.
    pub handler: Option<Handler>,
    pub target: Option<Arc<RequestInfo>>,
    /// The target's kind is served, so its names may be used as metric labels.
    pub kind_served: bool,
    /// The request is passed to an aggregated API server.
    pub delegated: bool,
    pub rule: Option<Arc<str>>,
    /// The uids of the flow schema and the priority level, once the request asks for its seat.
    pub flow_uids: Option<Arc<[String; 2]>>,
    pub dry_run: bool,
    pub admission: AdmissionRecord,
    /// Set if the request is a write whose first command must confirm the member's view.
    pub unconfirmed: Option<Arc<UnconfirmedWrite>>,
    /// The request passes the filters for the second time, because the leader has changed.
    pub is_repeated: bool,
    /// The request's span, at the level `debug`. It has neither query nor headers, which may
    /// contain secrets.
    pub span: Span,
}

impl RequestContext {
    /// Notes what is known before any filter has run, so that even a request that is refused at
    /// once can be audited and counted.
    #[must_use]
    pub fn new(request: &Request) -> Self {
        let supplied = |header: HeaderName| {
            request.header(header).filter(|id| !id.is_empty() && id.len() <= AUDIT_ID_BYTES_MAX)
        };
        Self {
            audit_id: supplied(AUDIT_ID)
                .map_or_else(|| model::object::Uid(rt::unique()).to_string().into(), Into::into),
            uri: request.uri.clone(),
            agent: request.headers.get(USER_AGENT).cloned(),
            from: request.from,
            content_type: request.headers.get(CONTENT_TYPE).cloned(),
            body: request.body.clone(),
            received: rt::wall().0,
            began: rt::now(),
            queued: Duration::ZERO,
            session: supplied(KUBECTL_SESSION).map(Into::into),
            traceparent: request.header(TRACEPARENT).and_then(SpanContext::parse),
            user: None,
            impersonated: None,
            verb: info::non_resource_verb(&request.method),
            handler: None,
            target: None,
            kind_served: false,
            delegated: false,
            rule: None,
            flow_uids: None,
            dry_run: request.uri.query().is_some_and(|query| query.contains("dryRun=")),
            admission: AdmissionRecord::default(),
            unconfirmed: None,
            is_repeated: false,
            span: tracing::debug_span!(
                "request",
                method = %request.method,
                path = request.uri.path(),
                user = Empty,
                verb = Empty,
            ),
        }
    }

    /// Forgets what the filters have decided from the view, before they run again.
    pub(crate) fn restart(&mut self) {
        self.user = None;
        self.impersonated = None;
        self.rule = None;
        self.admission = AdmissionRecord::default();
        self.unconfirmed = None;
        self.is_repeated = true;
    }

    /// Records the handler that will answer, with its verb and its target.
    pub(crate) fn choose(&mut self, handler: Handler, target: Arc<RequestInfo>) {
        self.handler = Some(handler);
        self.verb = handler.verb().as_str();
        self.span.record("verb", self.verb);
        self.target = Some(target);
    }

    /// The client whose share of the connections and watches the request uses.
    pub(crate) fn holder(&self) -> Holder {
        Holder::of(self.user.as_ref(), self.from)
    }

    /// The client whose share of the seats and turns the request uses. As in Kubernetes, it is the
    /// impersonated user.
    pub(crate) fn flow_holder(&self) -> Holder {
        Holder::of(self.actor(), self.from)
    }

    /// The path and query, without the scheme and host that HTTP/2 URIs include.
    #[must_use]
    pub fn uri(&self) -> &str {
        self.uri.path_and_query().map_or("", |uri| uri.as_str())
    }

    #[must_use]
    pub fn content_type(&self) -> Option<&str> {
        self.content_type.as_ref().and_then(|media| media.to_str().ok())
    }

    /// The user whose permissions apply.
    #[must_use]
    pub fn actor(&self) -> Option<&UserInfo> {
        self.impersonated.as_ref().or(self.user.as_ref())
    }

    #[must_use]
    pub fn origin(&self) -> RequestOrigin {
        RequestOrigin {
            audit_id: self.audit_id.clone(),
            from: self.from,
            began: self.began,
            session: self.session.clone(),
            traceparent: self.traceparent,
            rule: self.describe_rule(),
            admission: self.admission.clone(),
            unconfirmed: self.unconfirmed.clone(),
            impersonator: self
                .impersonated
                .as_ref()
                .and(self.user.as_ref())
                .map(|user| user.name.clone()),
        }
    }

    /// Describes the authorizing rule, including the authorizers that give no reason.
    fn describe_rule(&self) -> Arc<str> {
        match (&self.rule, self.actor()) {
            (Some(rule), _) if !rule.is_empty() => rule.clone(),
            (Some(_), Some(user)) if user.in_group(MASTERS) => "a member of system:masters".into(),
            (Some(_), _) => "allowed by the Node authorizer".into(),
            (None, _) => "".into(),
        }
    }

    /// The attributes that audit policy rules match.
    #[must_use]
    pub fn facts(&self) -> AuditAttributes<'_> {
        let (user, groups) =
            self.actor().map_or(("", &[][..]), |user| (&*user.name, &user.groups[..]));
        let attempt = match &self.target {
            Some(target) => attributes::of(target, self.verb, &[]),
            None => AuthorizationAttributes {
                verb: self.verb,
                path: info::served_path(self.uri.path()),
                ..AuthorizationAttributes::default()
            },
        };
        AuditAttributes { user, groups, request: attempt }
    }

    /// Whether this is a watch or a stream. These have no timeout.
    #[must_use]
    pub fn long_running(&self) -> bool {
        self.handler.is_some_and(Handler::is_long_running)
    }

    #[must_use]
    pub fn mutating(&self) -> bool {
        !matches!(self.verb, "get" | "head" | "list" | "watch")
    }
}
