//! Passes each object of a transaction through the usual write path, as a request of its own whose
//! writes go to a draft.
//!
//! A dry run also accepts a part that the caller may only read. It must then teach the caller
//! nothing more: no webhook or policy is asked, the draft lacks the quotas and the LimitRanges
//! that the caller may not read, and admission looks up no other such object.
use crate::admission::lookups::LOOKUPS;
use crate::audit;
use crate::authorization::authorize;
use crate::encoding::negotiation::ResponseFormat;
use crate::handlers::history::reading::with_past;
use crate::http::request::{JSON, Request, Response};
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::request::attributes;
use crate::request::context::{RequestContext, RequestOrigin};
use crate::request::draft::Draft;
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use crate::resource::{ResourceRequest, conversion, not_allowed, resolve};
use crate::write::{self, submit};
use api::kind::Kind;
use api::status::{Cause, CauseReason, Status};
use api::typed::AnyObject;
use api::user::UserInfo;
use debugger::describe::short_name;
use debugger::undo::messages::{Topic, TransactionStatus};
use debugger::undo::plan::{Link, Plan, Step, too_large};
use debugger::undo::{NAMESPACE_LIMITS, conflicts_of_apply};
use hyper::header::{CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{HeaderMap, Method};
use model::object::key::Key;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

const APPLY_PATCH: HeaderValue = HeaderValue::from_static("application/apply-patch+yaml");

#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub is_dry_run: bool,
    /// The field manager of applied objects.
    pub manager: &'a str,
    pub force: bool,
    /// An applied object may have what a create accepts with a warning, such as unknown fields.
    pub is_lenient: bool,
    /// The request's `spec.apply`, in which a refusal names the position of its object.
    pub listed: &'a [Value],
}

pub(super) struct Staging<'a> {
    request: &'a ResourceRequest,
    options: Options<'a>,
    draft: Arc<Draft>,
    keys: BTreeSet<Key>,
    /// The objects that the answer lists.
    described: BTreeSet<Key>,
    /// The size of the objects that were read and written.
    bytes: usize,
    /// The audit record and the status code of each part.
    audited: Vec<(RequestContext, u16)>,
}

/// One object of the transaction.
struct Part {
    kind: Arc<Kind>,
    key: Key,
    verb: &'static str,
    /// Null for a deletion.
    body: Value,
    author: Author,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Caller,
    /// The part is the volume of a claim. Only a caller who may read it learns of it.
    ClusterForVolume,
    /// The part belongs to a dry run of a caller who may only read its object. The check for
    /// escalation would quote roles that the caller may not read.
    ClusterForReader,
}

enum StagingEnd {
    Complete,
    /// The caller may only read a part, and the draft is one that asks webhooks.
    NeedsPrivateDraft,
}

impl<'a> Staging<'a> {
    pub(super) fn new(request: &'a ResourceRequest, base: Arc<View>, options: Options<'a>) -> Self {
        Self::with_draft(request, Arc::new(Draft::new(base, options.is_dry_run)), options)
    }

    pub(super) fn with_draft(
        request: &'a ResourceRequest,
        draft: Arc<Draft>,
        options: Options<'a>,
    ) -> Self {
        Self {
            request,
            options,
            draft,
            keys: BTreeSet::new(),
            described: BTreeSet::new(),
            bytes: 0,
            audited: Vec::new(),
        }
    }

    /// Adds the changes, the warnings and the conflicts of server-side apply to `status`.
    pub(super) async fn stage_all(
        &mut self,
        plan: &Plan,
        status: &mut TransactionStatus,
    ) -> Result<(), Status> {
        let unstaged = status.clone();
        while let StagingEnd::NeedsPrivateDraft = self.stage_steps(plan, status).await? {
            let draft = Arc::new(Draft::for_forecast(self.draft.base.clone()));
            *self = Self::with_draft(self.request, draft, self.options);
            status.clone_from(&unstaged);
        }
        Ok(())
    }

    async fn stage_steps(
        &mut self,
        plan: &Plan,
        status: &mut TransactionStatus,
    ) -> Result<StagingEnd, Status> {
        let mut links: BTreeMap<&Key, Vec<&Link>> = BTreeMap::new();
        for link in &plan.links {
            links.entry(&link.dependent).or_default().push(link);
        }
        let mut pace = self.request.pace();
        let mut conflicts = Vec::new();
        let listed = self.options.listed;
        for index in 0.. {
            pace.step().await;
            let locate = |error| with_position(error, listed, &plan.steps, index);
            let mut part = if let Some(step) = plan.steps.get(index) {
                let mut part = self.part(step.clone()).map_err(locate)?;
                self.link_owners(&mut part, &mut links);
                if !self.keys.insert(part.key.clone()) {
                    let name = self.name(&part.key);
                    let message = format!("{name} is listed twice; remove one");
                    return Err(locate(Status::bad_request(message)));
                }
                part
            } else {
                // These dependents have no step, or one that came before that of their owner.
                let Some(own) = links.pop_first() else { break };
                let Some(stored) = self.draft.view().get_key(own.0).cloned() else { continue };
                let value = self.request.state.config.keys.open(&stored)?.value();
                self.keys.insert(stored.key.clone());
                let mut part = self.part(Step::Put(stored.key.clone(), value))?;
                self.link_owners(&mut part, &mut BTreeMap::from([own]));
                part
            };

            if self.is_for_reader(&part).await {
                if !self.draft.is_forecast {
                    return Ok(StagingEnd::NeedsPrivateDraft);
                }
                self.prepare_for_reader(&mut part, status).await;
                // Its conversion would send the caller's text to a webhook.
                if part.kind.conversion.is_some() && part.verb == "patch" {
                    let name = self.name(&part.key);
                    status
                        .remark(Topic::Untried, format!("{name} needs a webhook, and is left out"));
                    continue;
                }
            }
            let key = part.key.clone();
            let name = self.name(&key);
            match Box::pin(self.stage(part, &name, status)).await {
                Err(error) if is_apply_conflict(&error) => {
                    conflicts.push((key, name, error.causes.clone()));
                }
                Err(mut error) => {
                    let reason = error.message.replace("; ", ": ");
                    error.message = format!(
                        "nothing was written, because {name} is refused: {reason}; correct that, \
                         and try again"
                    );
                    return Err(locate(error));
                }
                Ok(()) => {}
            }
            if self.bytes > TRANSACTION_BYTES_MAX {
                return Err(too_large("write them in several parts"));
            }
        }
        self.describe_conflicts(conflicts, status).await?;
        Ok(StagingEnd::Complete)
    }

    /// Gives the part its references to the owners that the draft has, and removes those links.
    fn link_owners(&self, part: &mut Part, links: &mut BTreeMap<&Key, Vec<&Link>>) {
        let Some(own) = links.get_mut(&part.key) else { return };
        let view = self.draft.view();
        if part.verb == "delete" {
            own.clear();
        }
        own.retain(|link| {
            let Some(owner) = view.get_key(&link.owner) else { return true };
            link.add_to(&mut part.body, owner.uid);
            false
        });
        if own.is_empty() {
            links.remove(&part.key);
        }
    }

    /// Whether the part belongs to a dry run of a caller who may read its object, but not write it.
    async fn is_for_reader(&self, part: &Part) -> bool {
        if !self.options.is_dry_run || part.author != Author::Caller {
            return false;
        }
        let creates = part.verb == "patch" && self.draft.view().get_key(&part.key).is_none();
        let may_write = self.may(part.verb, &part.kind, &part.key).await
            && (!creates || self.may("create", &part.kind, &part.key).await);
        !may_write && self.may("get", &part.kind, &part.key).await
    }

    /// Prepares the draft for a part that the caller may only read.
    async fn prepare_for_reader(&self, part: &mut Part, status: &mut TransactionStatus) {
        part.author = Author::ClusterForReader;
        if !self.draft.is_untried() {
            let message = format!(
                "you may not write {}, so rights, admission and ports were not fully tried",
                self.name(&part.key)
            );
            status.remark(Topic::Untried, message);
            self.draft.set_untried();
        }

        let view = self.draft.view();
        let kinds = self.request.state.kinds(&view);
        for (plugin, resource) in LOOKUPS {
            let kind = kinds.by_resource(resource).expect("the kind is built in");
            let namespace = if kind.namespaced { &*part.key.namespace } else { "" };
            if !self.may("list", kind, &Key::new(resource, namespace, "")).await {
                self.draft.skip_plugin(plugin.name);
            }
        }
        for resource in NAMESPACE_LIMITS {
            let kind = kinds.by_resource(resource).expect("the kind is built in");
            let stored = view.list(resource, Some(&part.key.namespace));
            for key in Vec::from_iter(stored.map(|object| object.key.clone())) {
                if !self.keys.contains(&key) && !self.may("get", kind, &key).await {
                    self.draft.hide(key);
                }
            }
        }
    }

    /// Whether the caller has this verb on the object. No audit event records the question.
    async fn may(&self, verb: &str, kind: &Kind, key: &Key) -> bool {
        let target = target_of(kind, key, verb);
        let attributes = attributes::of(&target, verb, &[]);
        authorize(&self.request.state, &self.request.user, &attributes).await.is_ok()
    }

    fn name(&self, key: &Key) -> String {
        short_name(&self.request.state.kinds(&self.draft.view()), key)
    }

    /// Writes the draft, and sets `status.revisions`. Returns `false` if an object has changed
    /// since the draft began.
    pub(super) async fn submit(
        &self,
        note: &str,
        digest: Option<&str>,
        status: &mut TransactionStatus,
    ) -> Result<bool, Status> {
        if self.keys.is_empty() {
            return Ok(true);
        }
        let submitted = submit::submit_draft(self.request, &self.draft, note, digest).await;
        // After an error, the command may still be applied.
        if !matches!(submitted, Ok(None)) {
            self.audit_with(submitted.as_ref().err().map(|error| error.code));
        }
        let Some(revisions) = submitted? else { return Ok(false) };
        status.revisions =
            (!revisions.is_empty()).then(|| [revisions.start().0, revisions.end().0]);
        Ok(true)
    }

    /// Emits an audit event for each object.
    pub(super) fn audit(&self) {
        self.audit_with(None);
    }

    fn audit_with(&self, error_code: Option<u16>) {
        for (context, code) in &self.audited {
            audit::record_part(&self.request.state, context, error_code.unwrap_or(*code));
        }
    }

    fn part(&self, step: Step) -> Result<Part, Status> {
        let view = self.draft.view();
        let kinds = self.request.state.kinds(&view);
        let author = match step {
            Step::PutVolume(..) => Author::ClusterForVolume,
            _ => Author::Caller,
        };
        let (key, verb, body) = match step {
            Step::Apply(body) => (None, "patch", body),
            Step::Delete(key) => (Some(key), "delete", Value::Null),
            Step::Put(key, body) | Step::PutVolume(key, body) => {
                let verb = if view.get_key(&key).is_some() { "update" } else { "create" };
                (Some(key), verb, body)
            }
        };

        let object = AnyObject::new(&body);
        let kind = kinds.by_api_version(object.api_version(), object.kind());
        // An object of the past may be in a version that is no longer served.
        let kind = kind.or_else(|| kinds.by_resource(&key.as_ref()?.resource));
        let kind = kind.filter(|kind| kind.stored()).cloned().ok_or_else(|| {
            Status::bad_request(format!(
                "nothing was written, because the cluster stores no kind {:?} of {:?}; add its \
                 CustomResourceDefinition, or restore that first",
                object.kind(),
                object.api_version()
            ))
        })?;
        let namespace = match object.metadata().namespace() {
            _ if !kind.namespaced => "",
            "" => &self.request.target.namespace,
            namespace => namespace,
        };
        let key =
            key.unwrap_or_else(|| Key::new(&kind.resource, namespace, object.metadata().name()));
        if key.name.is_empty() {
            let message = format!("a {} has no name; set its metadata.name", kind.kind);
            return Err(Status::bad_request(message));
        }
        Ok(Part { kind, key, verb, body, author })
    }

    async fn stage(
        &mut self,
        mut part: Part,
        name: &str,
        status: &mut TransactionStatus,
    ) -> Result<(), Status> {
        let state = &self.request.state;
        let mut request = self.request_for(&part)?;
        let mut context = self.audit_context(&request, part.verb);
        let is_volume = part.author == Author::ClusterForVolume;
        if part.author == Author::Caller {
            let attributes = attributes::of(&request.target, part.verb, &[]);
            let rule = authorize(state, &request.user, &attributes).await;
            let denied = |error: &Status| audit::record_part(state, &context, error.code);
            context.rule = Some(rule.inspect_err(denied)?);
        }

        // Admission may quote what the caller may not see.
        let is_withheld =
            is_volume || part.verb != "patch" && crate::encryption::applies_to(&part.key.resource);
        let written = write_part(&mut request, part.verb, part.body.take()).await;
        context.body = request.http.body.clone();
        let denied = |error: &Status| audit::record_part(state, &context, error.code);
        let written = written.inspect_err(denied);
        let conceal = |error: Status| {
            let is_charged = error.code == 403 && part.verb == "create";
            let quota = is_charged.then(|| quota_refusal(&request, &self.draft.view()));
            quota.flatten().unwrap_or_else(|| withheld(&error))
        };
        let response = written.map_err(|error| if is_withheld { conceal(error) } else { error })?;
        if state.config.audit.is_some() {
            self.audited.push((context, response.code.as_u16()));
        }
        if is_volume && !self.may("get", &part.kind, &part.key).await {
            return Ok(());
        }

        let warnings = response.warnings().chain(request.origin.admission.take_warnings());
        for warning in warnings.filter(|_| !is_withheld) {
            status.remark(Topic::Note, format!("{name}: {warning}"));
        }
        let view = self.draft.view();
        // A Secret whose key is lost can still be deleted.
        let open = |view: &View| {
            let stored = view.get_key(&part.key)?;
            Some(state.config.keys.open(stored).unwrap_or_else(|_| stored.clone()))
        };
        let versions = [open(&self.draft.base), open(&view)];
        // A second write of an object only adds owner references.
        if !self.described.insert(part.key.clone()) {
            return Ok(());
        }
        self.bytes += versions.iter().flatten().map(|object| object.bytes.len()).sum::<usize>();
        status.record(&state.kinds(&view), &part.key, versions.each_ref().map(Option::as_deref));
        Ok(())
    }

    /// The request that a client would send for `part`, without its body.
    fn request_for(&self, part: &Part) -> Result<ResourceRequest, Status> {
        let outer = self.request;
        let Part { kind, key, verb, .. } = part;
        let target = target_of(kind, key, verb);
        resolve::check_path(kind, &target, verb)?;
        if !kind.has(verb) {
            return Err(not_allowed());
        }

        let Options { manager, force, is_dry_run, is_lenient, .. } = self.options;
        let manager = utf8_percent_encode(manager, ENCODED);
        let validation = if is_lenient { "Warn" } else { "Strict" };
        let (method, media_type, query) = match *verb {
            "patch" => (
                Method::PATCH,
                APPLY_PATCH,
                format!("fieldManager={manager}&force={force}&fieldValidation={validation}"),
            ),
            "delete" => (Method::DELETE, JSON, "propagationPolicy=Background".into()),
            "update" => (Method::PUT, JSON, "fieldValidation=Ignore".into()),
            _ => (Method::POST, JSON, "fieldValidation=Ignore".into()),
        };
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, media_type)]);
        headers.extend(outer.http.headers.get(USER_AGENT).map(|agent| (USER_AGENT, agent.clone())));
        // Only the audit log reads the URI. The writes of a dry run are staged like any others.
        let dry_run = if is_dry_run { "&dryRun=All" } else { "" };
        let uri = format!("{}?{query}{dry_run}", path(&target)).parse();
        let uri = uri.map_err(|_| Status::bad_request("its name is too long"))?;
        let body = Default::default();
        let user = None;
        let from = outer.http.from;

        Ok(ResourceRequest {
            state: outer.state.clone(),
            http: Request { method, uri, headers, body, user, from },
            user: match part.author {
                Author::Caller => outer.user.clone(),
                Author::ClusterForVolume | Author::ClusterForReader => UserInfo::cluster(),
            },
            holder: outer.holder.clone(),
            seat: outer.seat.clone(),
            target: Arc::new(target),
            kind: kind.clone(),
            query: Parameters::parse(Some(&query))?,
            format: ResponseFormat::Json,
            past: None,
            origin: RequestOrigin { admission: Default::default(), ..outer.origin.clone() },
            draft: Some(self.draft.clone()),
        })
    }

    fn audit_context(&self, request: &ResourceRequest, verb: &'static str) -> RequestContext {
        let origin = &request.origin;
        let user = self.request.user.clone();
        let (user, impersonated) = match &origin.impersonator {
            Some(impersonator) => (UserInfo::new(impersonator, &[]), Some(user)),
            None => (user, None),
        };
        RequestContext {
            audit_id: origin.audit_id.clone(),
            user: Some(user),
            impersonated,
            verb,
            target: Some(request.target.clone()),
            admission: origin.admission.clone(),
            ..RequestContext::new(&request.http)
        }
    }

    /// Names the authors if the caller may read the history, and otherwise the field managers.
    async fn describe_conflicts(
        &self,
        conflicts: Vec<(Key, String, Vec<Cause>)>,
        status: &mut TransactionStatus,
    ) -> Result<(), Status> {
        if conflicts.is_empty() {
            return Ok(());
        }
        let copy = conflicts.clone();
        let described = with_past(self.request, move |past| conflicts_of_apply(Some(past), &copy));
        status.conflicts = described.await.or_else(|_| conflicts_of_apply(None, &conflicts))?;
        Ok(())
    }
}

/// Adds a last cause such as `spec.apply[2]` to the refusal of the step `index`, if that applies an
/// object of `listed`. So a client can name the object's file.
fn with_position(mut error: Status, listed: &[Value], steps: &[Step], index: usize) -> Status {
    let Some(Step::Apply(refused)) = steps.get(index) else { return error };
    // The plan has sorted the objects, but equal ones have kept their order.
    let is_equal = |step: &&Step| matches!(step, Step::Apply(object) if object == refused);
    let earlier = steps[..index].iter().filter(is_equal).count();
    let mut equal = listed.iter().enumerate().filter(|(_, object)| *object == refused);
    if let Some((position, _)) = equal.nth(earlier) {
        error.causes.push(Cause {
            reason: CauseReason::Unspecified,
            message: "this object is refused".into(),
            field: format!("spec.apply[{position}]"),
        });
    }
    error
}

fn target_of(kind: &Kind, key: &Key, verb: &str) -> RequestInfo {
    RequestInfo {
        group: kind.group.to_string(),
        version: kind.version.to_string(),
        resource: kind.plural.to_string(),
        namespace: key.namespace.to_string(),
        name: if verb == "create" { String::new() } else { key.name.to_string() },
        ..RequestInfo::default()
    }
}

async fn write_part(
    request: &mut ResourceRequest,
    verb: &str,
    mut body: Value,
) -> Result<Response, Status> {
    if matches!(verb, "create" | "update") {
        body = conversion::value(request, body, request.kind.api_version()).await?;
        body["apiVersion"] = request.kind.api_version().into();
    }
    if verb != "delete" {
        request.http.body = body.to_string().into();
    }
    match verb {
        "patch" => write::verbs::patch(request).await,
        "delete" => write::verbs::delete(request).await,
        "update" => write::verbs::update(request).await,
        _ => write::verbs::create(request).await,
    }
}

fn is_apply_conflict(error: &Status) -> bool {
    error.code == 409
        && error.causes.iter().any(|cause| cause.reason == CauseReason::FieldManagerConflict)
}

/// Asks the quotas alone about the object that `request` creates. They quote none of its values.
fn quota_refusal(request: &ResourceRequest, view: &View) -> Option<Status> {
    let object: Value = serde_json::from_slice(&request.http.body).ok()?;
    write::quota::charges(request, view, None, &object).err()
}

fn withheld(error: &Status) -> Status {
    let message = format!(
        "validation or admission answered with {} {}, and its message is withheld because it may \
         quote the object",
        error.code, error.reason
    );
    Status::new(error.code, error.reason, message)
}

/// The bytes that are percent-encoded in a segment of a path, and in a parameter.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':');

fn path(target: &RequestInfo) -> String {
    let RequestInfo { group, version, resource, namespace, name, .. } = target;
    let mut segments =
        if group.is_empty() { vec!["api", version] } else { vec!["apis", group, version] };
    if !namespace.is_empty() {
        segments.push("namespaces");
        segments.push(namespace);
    }
    segments.extend([&**resource, name].into_iter().filter(|segment| !segment.is_empty()));
    segments.iter().map(|segment| format!("/{}", utf8_percent_encode(segment, ENCODED))).collect()
}
