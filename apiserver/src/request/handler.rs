//! Chooses the handler of a request for a resource. In Kubernetes, `requestinfo.go` chooses the
//! verb and the router chooses the handler, independently of each other.
//!
//! A request must not be authorized as one thing and served as another. So only this file reads the
//! method, the prefix `/watch/` and the parameter `watch` to decide what a request does. The
//! permissions (`authorization/permit.rs`), the verb in the audit log, the timeout and the use of
//! the body all follow from the `Handler`.
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use hyper::Method;

/// The code that answers a request for a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handler {
    /// `Get`, `Update` and `Patch` also serve the subresources whose body is the whole object, such
    /// as `status`.
    Get,
    Update,
    Patch,
    List,
    Watch,
    Create,
    Delete,
    DeleteCollection,
    GetScale,
    UpdateScale,
    PatchScale,
    Bind,
    Evict,
    IssueToken,
    Stream(Stream, Verb),
    /// An aggregated API server answers.
    Forward(Verb),
    /// As `Forward`, for a subresource that is a stream by its name, such as `proxy`.
    ForwardStream(Verb),
    /// Answers 404. As in Kubernetes, a client that lacks the verb gets 403 instead.
    NotFound(Verb),
    /// Answers 405, or 403 in the same way.
    NotAllowed(Verb),
}

/// The handlers that connect the client to a pod or a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Log,
    Exec,
    Attach,
    PortForward,
    /// To a pod or a Service.
    Proxy,
    NodeProxy,
}

/// The verbs of RBAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
    /// The verb of a method such as OPTIONS. Only a rule for all verbs allows it.
    Unknown,
}

impl Handler {
    /// The handler of a request that this server answers itself.
    #[must_use]
    pub fn of(method: &Method, target: &RequestInfo, query: &Parameters) -> Self {
        let verb = Verb::of(method, target, query);
        if let Some(refusal) = refuse_watch_prefix(method, target) {
            return refusal;
        }
        if target.is_stream() {
            let stream = Stream::of(method, target);
            return stream.map_or(Self::NotAllowed(verb), |stream| Self::Stream(stream, verb));
        }
        // Kubernetes has no route for HEAD, although its verb is that of GET.
        if method == Method::HEAD {
            return Self::NotAllowed(verb);
        }

        let has_name = !target.name.is_empty();
        match (target.subresource.as_str(), verb) {
            ("", Verb::List) => Self::List,
            ("", Verb::Watch) => Self::Watch,
            ("", Verb::Create) if !has_name => Self::Create,
            ("", Verb::Delete) => Self::Delete,
            ("", Verb::DeleteCollection) => Self::DeleteCollection,
            ("scale", Verb::Get) => Self::GetScale,
            ("scale", Verb::Update) => Self::UpdateScale,
            ("scale", Verb::Patch) => Self::PatchScale,
            ("binding", Verb::Create) => Self::Bind,
            ("eviction", Verb::Create) => Self::Evict,
            ("token", Verb::Create) => Self::IssueToken,
            (_, Verb::Get) => Self::Get,
            (_, Verb::Update) if has_name => Self::Update,
            (_, Verb::Patch) if has_name => Self::Patch,
            _ => Self::NotAllowed(verb),
        }
    }

    /// The handler of a request for an aggregated API server. It refuses the requests in which that
    /// server could see another verb.
    #[must_use]
    pub fn of_aggregated(method: &Method, target: &RequestInfo, query: &Parameters) -> Self {
        let verb = Verb::of(method, target, query);
        if let Some(refusal) = refuse_watch_prefix(method, target) {
            return refusal;
        }
        // Kubernetes' library reads this segment as a verb, and the next one as the resource.
        if target.resource == "proxy" && target.namespace.is_empty() && !target.watch_prefix {
            return Self::NotFound(verb);
        }
        match target.subresource.as_str() {
            "log" | "exec" | "attach" | "portforward" | "proxy" => Self::ForwardStream(verb),
            _ => Self::Forward(verb),
        }
    }

    /// The verb that the user needs, and that the audit log records.
    #[must_use]
    pub fn verb(self) -> Verb {
        match self {
            Self::Get | Self::GetScale => Verb::Get,
            Self::Update | Self::UpdateScale => Verb::Update,
            Self::Patch | Self::PatchScale => Verb::Patch,
            Self::List => Verb::List,
            Self::Watch => Verb::Watch,
            Self::Create | Self::Bind | Self::Evict | Self::IssueToken => Verb::Create,
            Self::Delete => Verb::Delete,
            Self::DeleteCollection => Verb::DeleteCollection,
            Self::Stream(_, verb)
            | Self::Forward(verb)
            | Self::ForwardStream(verb)
            | Self::NotFound(verb)
            | Self::NotAllowed(verb) => verb,
        }
    }

    /// A second verb that the user needs. A WebSocket upgrade is a GET but not a read (Kubernetes'
    /// AuthorizePodWebsocketUpgradeCreatePermission).
    #[must_use]
    pub fn second_verb(self) -> Option<Verb> {
        let opens_session =
            matches!(self, Self::Stream(Stream::Exec | Stream::Attach | Stream::PortForward, _));
        (opens_session && self.verb() != Verb::Create).then_some(Verb::Create)
    }

    /// Whether this is a watch or a stream. These have no timeout.
    #[must_use]
    pub fn is_long_running(self) -> bool {
        matches!(
            self,
            Self::Watch | Self::Forward(Verb::Watch) | Self::Stream(..) | Self::ForwardStream(_)
        )
    }

    /// Whether the handler uses the request's body. Any other body is not read into memory.
    #[must_use]
    pub fn uses_body(self) -> bool {
        match self {
            Self::Get | Self::GetScale | Self::List | Self::Watch => false,
            Self::NotFound(_) | Self::NotAllowed(_) => false,
            // Some applications take a body with GET, so a proxy passes it on with each method.
            Self::Stream(stream, _) => stream == Stream::Proxy,
            Self::ForwardStream(_) => true,
            Self::Forward(verb) => !matches!(verb, Verb::Get | Verb::List | Verb::Watch),
            Self::Create | Self::Bind | Self::Evict | Self::IssueToken => true,
            Self::Update | Self::UpdateScale | Self::Patch | Self::PatchScale => true,
            // The body has the DeleteOptions.
            Self::Delete | Self::DeleteCollection => true,
        }
    }
}

impl Stream {
    /// `None` if the stream that `target` names does not take this method.
    fn of(method: &Method, target: &RequestInfo) -> Option<Self> {
        let subresource = (target.resource.as_str(), target.subresource.as_str());
        match (subresource, method.as_str()) {
            (("pods", "log"), "GET") => Some(Self::Log),
            (("pods", "exec"), "GET" | "POST") => Some(Self::Exec),
            (("pods", "attach"), "GET" | "POST") => Some(Self::Attach),
            (("pods", "portforward"), "GET" | "POST") => Some(Self::PortForward),
            (("nodes", "proxy"), "GET" | "HEAD") => Some(Self::NodeProxy),
            (
                ("pods" | "services", "proxy"),
                "GET" | "HEAD" | "POST" | "PUT" | "PATCH" | "DELETE" | "OPTIONS",
            ) => Some(Self::Proxy),
            _ => None,
        }
    }
}

impl Verb {
    /// The verb as Kubernetes derives it. So the parameter `watch` counts only for a collection.
    fn of(method: &Method, target: &RequestInfo, query: &Parameters) -> Self {
        let has_name = !target.name.is_empty();
        match *method {
            _ if target.watch_prefix => Self::Watch,
            Method::GET | Method::HEAD if has_name => Self::Get,
            Method::GET | Method::HEAD if query.flag("watch") => Self::Watch,
            Method::GET | Method::HEAD => Self::List,
            Method::POST => Self::Create,
            Method::PUT => Self::Update,
            Method::PATCH => Self::Patch,
            Method::DELETE if has_name => Self::Delete,
            Method::DELETE => Self::DeleteCollection,
            _ => Self::Unknown,
        }
    }

    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
            Self::Unknown => "",
        }
    }
}

/// Returns the refusal of a request below `/watch/`, unless it is a GET of a collection or an
/// object.
fn refuse_watch_prefix(method: &Method, target: &RequestInfo) -> Option<Handler> {
    if !target.watch_prefix {
        return None;
    }
    if !target.subresource.is_empty() {
        return Some(Handler::NotFound(Verb::Watch));
    }
    (method != Method::GET).then_some(Handler::NotAllowed(Verb::Watch))
}
