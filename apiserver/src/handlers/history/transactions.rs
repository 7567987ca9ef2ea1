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
use debugger::limits::FORECAST_TIME_MAX;
use debugger::past::Past;
use debugger::undo::messages::{Conflict, RestoreSpec, Topic, TransactionSpec, TransactionStatus};
use debugger::undo::plan::{self, Plan};
use debugger::undo::{self, Caller, retry};
use debugger::why::answer::{RequestKind, TakeBack};
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use staging::{Options, Staging};
use std::sync::Arc;
use store::view::View;

/// With this manager, `rutter apply` and `kubectl apply` can take turns without conflicts.
const DEFAULT_MANAGER: &str = "kubectl";

enum Planned {
    /// A plan, and the view for which it was made.
    New(Plan, Arc<View>),
    /// The answer to a request that was written before.
    Written(TransactionStatus),
}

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
    let force = spec.force;
    let options = Options {
        manager,
        force,
        is_lenient: spec.lenient,
        listed: &spec.apply,
        ..options(request)?
    };
    let expect = spec.expect.as_deref();

    let plan = async || {
        let Some(undo) = spec.undo.clone() else {
            let view = request.view();
            let plan = Plan::apply(&request.state.kinds(&view), spec.apply.clone())?;
            return Ok(Planned::New(plan, view));
        };
        let planned = plan_repair(request, expect, move |past, caller, is_late| {
            undo::plan(past, caller, &undo, plan::Options { force, is_late })
        });
        planned.await
    };
    respond(request, &name, &run(request, options, expect, plan).await?)
}

/// Plans a Restore, and writes its objects.
///
/// # Errors
/// As `create_transaction`.
pub async fn create_restore(request: &ResourceRequest) -> Result<Response, Status> {
    let (name, spec): (_, RestoreSpec) = read(request).await?;
    let options = Options { force: spec.force, ..options(request)? };
    let expect = spec.expect.as_deref();
    let plan = || {
        let spec = spec.clone();
        plan_repair(request, expect, move |past, caller, is_late| {
            undo::restore::plan(past, caller, &spec, is_late)
        })
    };
    respond(request, &name, &run(request, options, expect, plan).await?)
}

/// Applies `objects` to a draft of the newest view, as a dry run does, but without webhooks and
/// policies. It takes over the fields of other managers. `objects` are a part of `listed`, the
/// request's `spec.apply`. Also returns their warnings.
pub(super) async fn draft_for_forecast(
    request: &ResourceRequest,
    objects: Vec<Value>,
    listed: &[Value],
) -> Result<(Arc<Draft>, Vec<String>), Status> {
    let view = request.view();
    let plan = Plan::apply(&request.state.kinds(&view), objects)?;
    let draft = Arc::new(Draft::for_forecast(view));
    let options = Options { is_dry_run: true, force: true, listed, ..options(request)? };

    let mut staging = Staging::with_draft(request, draft.clone(), options);
    let mut status = TransactionStatus::default();
    staging.stage_all(&plan, &mut status).await?;
    staging.audit();

    // The forecast has its own words for what was not tried.
    let warnings = status.remarks.into_iter().filter(|remark| remark.topic == Topic::Note);
    Ok((draft, warnings.map(|remark| remark.message).collect()))
}

/// Stages the undo or the restore that an explanation offers, and writes nothing. Returns the
/// message with which admission refuses it.
pub(super) async fn refusal_of(request: &ResourceRequest, repair: TakeBack) -> Option<String> {
    let user = request.user.name.clone();
    let force = repair.force;
    let planned = with_past(request, move |past| {
        let namespace = repair.namespace.as_deref().unwrap_or_default();
        let caller = Caller { user: &user, namespace };
        // Only the writes matter here, and not what the controllers would do after them.
        let is_late = &|| true;
        let plan = match repair.kind {
            RequestKind::Transaction => {
                let undo =
                    TransactionSpec::deserialize(&repair.spec).ok().and_then(|spec| spec.undo);
                undo.map(|undo| undo::plan(past, caller, &undo, plan::Options { force, is_late }))
            }
            RequestKind::Restore => {
                let spec = RestoreSpec::deserialize(&repair.spec).ok();
                spec.map(|spec| undo::restore::plan(past, caller, &spec, is_late))
            }
        };
        Ok(plan.transpose()?.map(|plan| (plan, Arc::new(past.present.clone()))))
    });
    let (plan, base) = planned.await.ok()??;
    let options = Options { is_dry_run: true, force, ..options(request).ok()? };
    let mut status = TransactionStatus::default();
    let error = Staging::new(request, base, options).stage_all(&plan, &mut status).await.err()?;
    // Another user may have the right that this one lacks, and a conflict passes.
    let is_of_rights =
        error.message.contains("forbidden: User ") || error.message.contains("attempting to grant");
    (matches!(error.code, 400 | 403 | 422 | 500) && !is_of_rights).then(|| error.message.clone())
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
    Ok(Options {
        is_dry_run,
        manager: DEFAULT_MANAGER,
        force: false,
        is_lenient: false,
        listed: &[],
    })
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

/// Plans an undo or a restore, unless the caller has written the preview `expect` already.
async fn plan_repair<P>(
    request: &ResourceRequest,
    expect: Option<&str>,
    plan: P,
) -> Result<Planned, Status>
where
    P: FnOnce(Past<'_>, Caller<'_>, &dyn Fn() -> bool) -> Result<Plan, Status> + Send + 'static,
{
    let user = request.user.name.clone();
    let namespace = request.target.namespace.clone();
    let expect = expect.map(str::to_owned);
    let planned = with_past(request, move |past| {
        if let Some(digest) = &expect
            && let Some(status) = retry::find(past, &user, digest)?
        {
            return Ok(Planned::Written(status));
        }
        let began = rt::now();
        let is_late = || rt::now().since(began) > FORECAST_TIME_MAX;
        let plan = plan(past, Caller { user: &user, namespace: &namespace }, &is_late)?;
        Ok(Planned::New(plan, Arc::new(past.present.clone())))
    });
    planned.await
}

/// Plans, stages and submits, and starts again if an object has changed meanwhile.
async fn run<F: Future<Output = Result<Planned, Status>>>(
    request: &ResourceRequest,
    options: Options<'_>,
    expect: Option<&str>,
    plan: impl Fn() -> F,
) -> Result<TransactionStatus, Status> {
    for _ in 0..TRANSACTION_ATTEMPTS {
        let answer = match plan().await? {
            Planned::Written(status) => Some(status),
            Planned::New(plan, base) => attempt(request, options, expect, plan, base).await?,
        };
        if let Some(mut status) = answer {
            status.result = status.describe_result().unwrap_or_default();
            return Ok(status);
        }
    }
    Err(contended())
}

/// Returns `None` if an object has changed since `base`.
async fn attempt(
    request: &ResourceRequest,
    options: Options<'_>,
    expect: Option<&str>,
    mut plan: Plan,
    base: Arc<View>,
) -> Result<Option<TransactionStatus>, Status> {
    plan.begin_digest();
    let mut status = std::mem::take(&mut plan.status);
    if options.force {
        for conflict in std::mem::take(&mut status.conflicts) {
            status.remark(Topic::Overwritten, conflict.message);
        }
    }

    let mut staging = Staging::new(request, base.clone(), options);
    if request.state.config.is_recording {
        undo::kubectl::describe(&base, &request.state.kinds(&base), &plan, &mut status)?;
    } else if status.conflicts.is_empty() {
        staging.stage_all(&plan, &mut status).await?;
    }
    status.digest = retry::digest(&status.digest, base.revision());

    if !status.conflicts.is_empty() {
        status.objects.clear();
        status.effects.clear();
        status.more_effects = 0;
        status.data.clear();
        return if options.is_dry_run { Ok(Some(status)) } else { Err(refusal(&status.conflicts)) };
    }
    if options.is_dry_run {
        staging.audit();
        return Ok(Some(status));
    }
    if expect.is_some_and(|expect| !retry::is_same_result(expect, &status.digest)) {
        let message = "the objects have changed since they were shown, and nothing was written; \
                       run the command again";
        return Err(Status::new(409, Reason::Conflict, message));
    }
    let is_written = staging.submit(&plan.note, expect, &mut status).await?;
    Ok(is_written.then_some(status))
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
