//! The rules of a server whose log is the recording of another cluster.
use crate::request::handler::{Handler, Stream, Verb};
use crate::request::options::write_options;
use crate::resource::ResourceRequest;
use api::status::{Reason, Status};
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{Node, Pod, Secret};

/// Returns warnings about what the answer may lack.
///
/// # Errors
/// 405 for a write or a stream, and 400 for a forecast without nodes or pods.
pub(super) fn check(request: &ResourceRequest, handler: Handler) -> Result<Vec<String>, Status> {
    let view = request.state.member().view();
    let recording = view.recording().unwrap_or_default();
    let refusal = |message: &str| Err(Status::new(405, Reason::MethodNotAllowed, message));
    let kind = &request.kind;
    match (&*kind.group, &*kind.plural) {
        // An explanation has the warnings in its text.
        (api::history::GROUP, "explanations") => Ok(Vec::new()),
        (api::history::GROUP, "forecasts")
            if view.is_unrecorded(Node::RESOURCE) || view.is_unrecorded(Pod::RESOURCE) =>
        {
            let message = "a forecast needs nodes and pods; record with the right to read both";
            Err(Status::bad_request(message))
        }
        (api::history::GROUP, "forecasts") if recording.namespace.is_some() => {
            let others =
                "The pods of other namespaces, and the resources that they use, are left out.";
            Ok(recording.warnings(None).into_iter().chain([others.into()]).collect())
        }
        (api::history::GROUP, "transactions" | "restores")
            if !write_options("CreateOptions", &request.query)?.dry_run =>
        {
            refusal("a recording cannot be changed; `rutter undo --print` prints the commands")
        }
        (api::history::GROUP, _) => Ok(recording.warnings(None)),
        _ if !kind.stored() && kind.kind.ends_with("Review") => Ok(Vec::new()),
        _ if matches!(handler, Handler::Stream(Stream::Log, _)) => Ok(Vec::new()),
        _ if matches!(handler, Handler::Stream(..)) => {
            refusal("a recording has no containers; ask the recorded cluster")
        }
        _ if matches!(handler.verb(), Verb::Get | Verb::List | Verb::Watch) => {
            let mut warnings = recording.warnings(Some(&kind.resource));
            warnings.extend(left_out(&kind.resource).map(str::to_owned));
            Ok(warnings)
        }
        _ => refusal("a recording cannot be changed; try the change in a fork"),
    }
}

/// Says what every recording lacks of a resource, if a client could mistake that for the truth.
fn left_out(resource: &str) -> Option<&'static str> {
    match resource {
        Secret::RESOURCE => {
            Some("A recording has hashes in place of the values of Secrets, and no annotations.")
        }
        Lease::RESOURCE => Some("A recording lacks the renewals of Leases, so they look expired."),
        Node::RESOURCE => Some("A recording lacks the heartbeats of Nodes."),
        _ => None,
    }
}
