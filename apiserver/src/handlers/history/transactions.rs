//! Serves Transactions and Restores: all their objects are written as one command, or none is.
//!
//! A Role among the objects gives the caller no rights for the others.
mod staging;

use super::reading::with_past;
use crate::encoding::negotiation;
use crate::http::request::Response;
use crate::limits::TRANSACTION_ATTEMPTS;
use crate::request::draft::Draft;
use crate::request::options::write_options;
use crate::resource::{ResourceRequest, decode, metadata, object};
use api::format::shell::Command;
use api::status::{Cause, CauseReason, Reason, Status};
use debugger::undo::messages::{
    Conflict, Remark, RestoreSpec, Topic, TransactionSpec, TransactionStatus,
};
use debugger::undo::plan::{COMPLETION, Link, Plan, Step};
use debugger::undo::{self, Caller};
use hyper::header::CONTENT_TYPE;
use model::object::key::Key;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use staging::{Options, Rights, Staging};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

/// With this manager, `rutter apply` and `kubectl apply` can take turns without conflicts.
const DEFAULT_MANAGER: &str = "kubectl";

/// Plans a Transaction, and writes it as one command.
///
/// # Errors
/// 409 for conflicts, or the error of the plan or of the first object that is refused.
pub async fn create_transaction(request: &ResourceRequest) -> Result<Response, Status> {
    let (name, spec): (_, TransactionSpec) = read(request).await?;
    if spec.apply.is_empty() == spec.undo.is_none() {
        let message = "a Transaction has either spec.apply or spec.undo; set one of them";
        return Err(Status::bad_request(message));
    }
    let manager = spec.field_manager.as_deref().unwrap_or(DEFAULT_MANAGER);
    let options = Options { manager, force: spec.force, ..options(request)? };

    let plan = async || {
        let Some(undo) = spec.undo.clone() else {
            let view = request.view();
            return Ok((Plan::apply(&request.state.kinds(&view), spec.apply.clone())?, view));
        };
        let user = request.user.name.clone();
        let namespace = request.target.namespace.clone();
        let planned = with_past(request, move |past| {
            let plan = undo::plan(past, Caller { user: &user, namespace: &namespace }, &undo)?;
            Ok((plan, Arc::new(past.present.clone())))
        });
        planned.await
    };
    respond(request, &name, &run(request, options, spec.expect.as_deref(), plan).await?)
}

/// Plans a Restore, and writes its objects.
///
/// # Errors
/// As `create_transaction`.
pub async fn create_restore(request: &ResourceRequest) -> Result<Response, Status> {
    let (name, spec): (_, RestoreSpec) = read(request).await?;
    let plan = || {
        let spec = spec.clone();
        let user = request.user.name.clone();
        let namespace = request.target.namespace.clone();
        with_past(request, move |past| {
            let caller = Caller { user: &user, namespace: &namespace };
            Ok((undo::restore::plan(past, caller, &spec)?, Arc::new(past.present.clone())))
        })
    };
    respond(request, &name, &run(request, options(request)?, spec.expect.as_deref(), plan).await?)
}

/// Applies `objects` to a draft of the newest view, with the caller's rights. It takes over the
/// fields of other managers.
pub(super) async fn draft_for_forecast(
    request: &ResourceRequest,
    objects: Vec<Value>,
) -> Result<Arc<Draft>, Status> {
    let view = request.view();
    let plan = Plan::apply(&request.state.kinds(&view), objects)?;
    let draft = Arc::new(Draft::for_forecast(view));
    let options = Options { is_dry_run: true, force: true, ..options(request)? };

    let mut staging = Staging::with_draft(request, draft.clone(), options);
    staging.stage_all(plan.steps, &mut TransactionStatus::default()).await?;
    staging.audit();
    Ok(draft)
}

/// Returns the name and the spec of the request's object.
pub(super) async fn read<T: DeserializeOwned>(
    request: &ResourceRequest,
) -> Result<(String, T), Status> {
    let format = negotiation::body_format(request.http.header(CONTENT_TYPE))?;
    let parse = move |bytes: &[u8]| decode::value(format, bytes);
    let mut object = decode::decode_blocking(format, &request.http.body, parse).await?;
    metadata::check_type_meta(&request.kind, &mut object)?;
    let spec = serde_json::from_value(object["spec"].take()).map_err(|error| {
        let explain = Command::new("kubectl explain").word(format!("{}.spec", request.kind.plural));
        Status::bad_request(format!("invalid spec: {error}; see `{explain}`"))
    })?;
    Ok((metadata::text(&object, "name").to_owned(), spec))
}

fn options(request: &ResourceRequest) -> Result<Options<'static>, Status> {
    let is_dry_run = write_options("CreateOptions", &request.query)?.dry_run;
    Ok(Options { is_dry_run, manager: DEFAULT_MANAGER, force: false, rights: Rights::Checked })
}

pub(super) fn respond(
    request: &ResourceRequest,
    name: &str,
    status: &impl serde::Serialize,
) -> Result<Response, Status> {
    // The spec is not returned, because it may have the values of Secrets.
    let object = json!({
        "apiVersion": request.kind.api_version(), "kind": &*request.kind.kind,
        "metadata": {"name": name, "namespace": request.target.namespace},
        "status": status,
    });
    object::respond_unconverted(request.format, 201, &object)
}

/// Plans, stages and submits, and starts again if an object has changed meanwhile.
async fn run<F: Future<Output = Result<(Plan, Arc<View>), Status>>>(
    request: &ResourceRequest,
    options: Options<'_>,
    expected_digest: Option<&str>,
    plan: impl Fn() -> F,
) -> Result<TransactionStatus, Status> {
    for _ in 0..TRANSACTION_ATTEMPTS {
        let (Plan { note, steps, links, mut status, .. }, base) = plan().await?;
        status.begin_digest();
        if options.force {
            for conflict in std::mem::take(&mut status.conflicts) {
                status.remark(Topic::Overwritten, conflict.message);
            }
        }
        let mut staging = Staging::new(request, base.clone(), options);
        if request.state.config.is_recording {
            undo::kubectl::describe(&base, &request.state.kinds(&base), steps, &mut status)?;
        } else if status.conflicts.is_empty() {
            staging.stage_all(steps, &mut status).await?;
        }

        if !status.conflicts.is_empty() {
            status.objects.clear();
            return if options.is_dry_run { Ok(status) } else { Err(refusal(&status.conflicts)) };
        }
        if options.is_dry_run {
            staging.audit();
            return Ok(status);
        }
        if expected_digest.is_some_and(|expected| expected != status.digest) {
            let message = "the objects have changed since they were shown, and nothing was \
                           written; run the command again";
            return Err(Status::new(409, Reason::Conflict, message));
        }
        if staging.submit(&note, &mut status).await? {
            let tokens = staging.secrets_without_token();
            if let Err(error) = complete(request, options, &links, &tokens).await {
                let message = format!("owner references or tokens are missing: {}", error.message);
                status.remarks.push(Remark { topic: Topic::Incomplete, message });
            }
            return Ok(status);
        }
    }
    Err(contended())
}

/// Writes the owner references and the tokens that need the uids of new objects. They are part of
/// the creations, so they need no further rights.
async fn complete(
    request: &ResourceRequest,
    options: Options<'_>,
    links: &[Link],
    tokens: &[Key],
) -> Result<(), Status> {
    let mut by_key: BTreeMap<&Key, Vec<&Link>> =
        tokens.iter().map(|key| (key, Vec::new())).collect();
    for link in links {
        by_key.entry(&link.dependent).or_default().push(link);
    }
    if by_key.is_empty() {
        return Ok(());
    }

    for _ in 0..TRANSACTION_ATTEMPTS {
        let view = request.view();
        let mut steps = Vec::new();
        for (key, links) in &by_key {
            let Some(object) = view.get_key(key) else { continue };
            let mut value: Value = request.state.config.keys.open(object)?.value();
            for link in links {
                link.complete(&view, &mut value);
            }
            steps.push(Step::Put(object.key.clone(), value));
        }

        let mut staging =
            Staging::new(request, view, Options { rights: Rights::Implied, ..options });
        let mut unused = TransactionStatus::default();
        staging.stage_all(steps, &mut unused).await?;
        if staging.submit(COMPLETION, &mut unused).await? {
            return Ok(());
        }
    }
    Err(contended())
}

fn refusal(conflicts: &[Conflict]) -> Status {
    let messages: Vec<&str> = conflicts.iter().map(|conflict| &*conflict.message).collect();
    let message = format!(
        "nothing was written, because of these conflicts: {}; set spec.force to overwrite them",
        messages.join(", ")
    );
    let cause = |conflict: &Conflict| Cause {
        reason: CauseReason::FieldManagerConflict,
        message: conflict.message.clone(),
        field: conflict.field.clone().unwrap_or_default(),
    };
    let mut status = Status::new(409, Reason::Conflict, message);
    status.causes = conflicts.iter().map(cause).collect();
    status
}

fn contended() -> Status {
    let message = "the objects kept changing, and nothing was written; try again in a moment";
    Status::new(409, Reason::Conflict, message)
}
