//! Describes a request as an access, for `rutter log --by`.
use crate::request::attributes;
use crate::request::handler::{Handler, Stream};
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use debugger::changes::accesses::stored::{Act, Subject, cut};
use std::sync::Arc;

/// The groups whose writes only ask a question.
const QUESTION_GROUPS: [&str; 2] = ["authentication.k8s.io", "authorization.k8s.io"];

/// The accesses that a request makes if its handler succeeds.
pub(crate) struct Accesses {
    state: Arc<ServerState>,
    subjects: Vec<Subject>,
}

impl Accesses {
    /// Returns `None` for most requests. Streams and tokens are recorded by their handlers.
    pub(crate) fn of(request: &ResourceRequest, handler: Handler) -> Option<Self> {
        let mut subjects = Vec::new();
        if crate::encryption::applies_to(&request.kind.resource) && shows_values(handler) {
            subjects.push(secret_read(request, handler));
        }
        if is_write(request, handler) {
            if request.target.subresource == "ephemeralcontainers" {
                subjects.push(subject(request, Act::EphemeralContainer));
            }
            subjects.extend(impersonation(request));
        }
        (!subjects.is_empty()).then(|| Self { state: request.state.clone(), subjects })
    }

    pub(crate) fn note(self) {
        for subject in self.subjects {
            note(&self.state, subject);
        }
    }
}

/// Queues an access for the log.
pub(crate) fn note(state: &ServerState, subject: Subject) {
    state.config.accesses.note(state.member(), subject);
}

/// The response to a deletion is the object if that stays for now, and so shows a Secret's values.
pub(crate) fn note_pending_deletion(request: &ResourceRequest) {
    if crate::encryption::applies_to(&request.kind.resource) && request.draft.is_none() {
        note(&request.state, secret_read(request, Handler::Delete));
    }
}

/// Records a token with a lifetime of `seconds`, before the client gets it.
pub(crate) async fn record_token(request: &ResourceRequest, seconds: Option<u64>) {
    record(request, Subject { seconds, ..subject(request, Act::Token) }).await;
}

/// Records a stream before it begins, because a client that hangs up has run its command too.
pub(crate) async fn record_stream(request: &ResourceRequest, stream: Stream) {
    let act = match stream {
        Stream::Log => return,
        Stream::Exec => Act::Exec,
        Stream::Attach => Act::Attach,
        Stream::PortForward => Act::PortForward,
        Stream::Proxy | Stream::NodeProxy => Act::Proxy,
    };
    // The name of a proxy's target is `NAME`, `NAME:PORT` or `SCHEME:NAME:PORT`.
    let name = request.target.name.as_str();
    let name = name.rsplit(':').nth(1).unwrap_or(name);
    if request.view().get_key(&request.key(name)).is_some() {
        record(request, Subject { name: part(name), ..subject(request, act) }).await;
    }
}

/// Returns the read of the one Secret that the request names, or else of all in its namespace.
pub(crate) fn secret_read(request: &ResourceRequest, handler: Handler) -> Subject {
    let fields = attributes::required_fields(request.query.get("fieldSelector"));
    let name = attributes::of(&request.target, handler.verb().as_str(), &fields).name;
    Subject { name: part(name), ..subject(request, Act::SecretRead) }
}

async fn record(request: &ResourceRequest, subject: Subject) {
    note(&request.state, subject);
    request.state.config.accesses.flush().await;
}

/// Whether the response has values that the client has not sent.
fn shows_values(handler: Handler) -> bool {
    matches!(
        handler,
        Handler::Get | Handler::List | Handler::Watch | Handler::Patch | Handler::DeleteCollection
    )
}

fn is_write(request: &ResourceRequest, handler: Handler) -> bool {
    let kind = &request.kind;
    let only_asks = QUESTION_GROUPS.contains(&&*kind.group)
        || &*kind.group == api::history::GROUP
            && !matches!(&*kind.plural, "transactions" | "restores");
    let writes = matches!(
        handler,
        Handler::Create
            | Handler::Update
            | Handler::Patch
            | Handler::Delete
            | Handler::DeleteCollection
            | Handler::UpdateScale
            | Handler::PatchScale
            | Handler::Bind
            | Handler::Evict
    );
    writes && !only_asks && !request.query.has("dryRun")
}

/// The log has a write under the impersonated user's name, where `--by` would not look for it.
fn impersonation(request: &ResourceRequest) -> Option<Subject> {
    Some(Subject {
        user: cut(request.origin.impersonator.as_deref()?).into(),
        impersonator: None,
        act: Act::Impersonation,
        resource: "users".into(),
        namespace: None,
        name: part(&request.user.name),
        seconds: None,
    })
}

fn subject(request: &ResourceRequest, act: Act) -> Subject {
    Subject {
        user: cut(&request.user.name).into(),
        impersonator: request.origin.impersonator.as_deref().and_then(part),
        act,
        resource: request.kind.resource.to_string(),
        namespace: part(&request.target.namespace),
        name: part(&request.target.name),
        seconds: None,
    }
}

fn part(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| cut(name).into())
}
