//! Runs the admission chain for the writes of controllers and nodes, which are not requests.
use super::AdmissionChain;
use crate::encoding::negotiation::ResponseFormat;
use crate::encryption::{self, MissingKey};
use crate::extension::conversion;
use crate::filters::holder::Holder;
use crate::http::request::Request;
use crate::limits::REQUEST_MAX;
use crate::request::context::RequestOrigin;
use crate::request::info::RequestInfo;
use crate::request::metadata;
use crate::request::resource::ResourceRequest;
use crate::state::ServerState;
use api::admission::question::{Question, Review};
use api::admission::request::Operation;
use api::status::Status;
use api::typed::AnyObject;
use api::user::UserInfo;
use api::{kinds, validation};
use model::answers::Action;
use model::command::{Change, Condition, Write};
use model::object::{Body, Identity, Object};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// See `ApiServer::review`.
pub(crate) async fn review(
    state: &Arc<ServerState>,
    view: &View,
    question: &Question,
) -> Result<Review, Status> {
    match question.old.as_ref().filter(|old| encryption::applies_to(&old.key.resource)) {
        Some(old) => Box::pin(review_secret(state, view, question, old)).await,
        None => review_plain(state, view, question).await,
    }
}

/// Webhooks and policies see the open Secret. The answer enters the log, so it has no plain text.
async fn review_secret(
    state: &Arc<ServerState>,
    view: &View,
    question: &Question,
    old: &Arc<Object>,
) -> Result<Review, Status> {
    let keys = &state.config.keys;
    let key = &question.key;
    let open = |new: &Body| {
        keys.open(&Arc::new(new.join(key.clone(), old.uid, old.created, old.revision)))
    };
    let new = question.new.as_ref().map(open).transpose()?.map(|new| new.body());
    let opened = Question { old: Some(keys.open(old)?), new, ..question.clone() };
    let mut review = review_plain(state, view, &opened).await.map_err(|mut status| {
        status.message = format!(
            "admission has refused to change {key} with code {}; its message is withheld, because \
             it may quote the Secret: try the change with `kubectl --dry-run=server`",
            status.code
        );
        status
    })?;

    if let (Some(object), Some(id)) = (&mut review.object, encryption::sealed_with(&old.bytes)) {
        let missing = || MissingKey { id: id.to_owned(), secret: key.clone() };
        let cipher = keys.get(id).ok_or_else(missing)?;
        let sealed = kinds::body(&key.resource, object).and_then(|body| cipher.seal(key, &body));
        let sealed = sealed.map_err(|error| Status::internal(error.to_string()))?;
        *object = sealed.join(key.clone(), old.uid, old.created, old.revision).value();
    }
    Ok(review)
}

async fn review_plain(
    state: &Arc<ServerState>,
    view: &View,
    question: &Question,
) -> Result<Review, Status> {
    let object = question.new_value();
    let old = question.old.as_ref().map(|old| old.value());
    // No rule can match a kind that is not served in any version.
    let Some(request) = request(state, view, question, old.as_ref().unwrap_or(&object)) else {
        return Ok(Review::default());
    };
    // The objects may be stored in a version that is not served.
    let stored = AnyObject::new(old.as_ref().unwrap_or(&object)).api_version().to_owned();
    let object = conversion::value(&request, object, request.kind.api_version()).await?;
    let old = match old {
        Some(old) => Some(conversion::value(&request, old, request.kind.api_version()).await?),
        None => None,
    };

    let operation = match question.action {
        Action::Create => Operation::Create,
        Action::Update | Action::Scale => Operation::Update,
        Action::Delete => Operation::Delete,
    };
    let chain = AdmissionChain {
        plugins: api::admission::SHARED.as_slice().into(),
        ..AdmissionChain::of(&request, view, operation, false, old.as_ref())
    };
    let reviewing = Box::pin(run(&chain, question, object));
    let mut review = crate::filters::timeout::within(REQUEST_MAX, reviewing).await?;
    if let Some(object) = review.object.take() {
        review.object = Some(conversion::value(&request, object, stored).await?);
    }
    Ok(review)
}

/// See `ApiServer::admit_create`.
pub(crate) async fn admit_create(
    state: &Arc<ServerState>,
    view: &View,
    user: UserInfo,
    write: Write,
) -> Result<Write, Status> {
    let (Condition::Absent, Change::Put(body)) = (write.condition, &write.change) else {
        return Ok(write);
    };
    let action = Action::Create;
    let key = write.key.clone();
    let new = Some(body.clone());
    let question = Question { action, key, user, old: None, new, is_unfinished: false };
    let Some(object) = review(state, view, &question).await?.object else { return Ok(write) };
    let body = kinds::body(&write.key.resource, &object)
        .map_err(|error| Status::internal(format!("cannot store the admitted object: {error}")))?;
    Ok(Write { change: Change::Put(Body { identity: Identity::read(&object), ..body }), ..write })
}

async fn run(
    chain: &AdmissionChain<'_>,
    question: &Question,
    decided: Value,
) -> Result<Review, Status> {
    let mut object = decided.clone();
    let changed_by = match chain.applicable(|configuration| &configuration.mutating, &object) {
        Some(loaded) => chain.mutate_dynamically(loaded, &mut object).await?,
        None => Vec::new(),
    };

    let is_create = question.action == Action::Create;
    if is_create {
        let chosen = question.new.as_ref().and_then(|new| new.identity);
        let new = || metadata::new_identity(chain.request, chain.view.time());
        chosen.unwrap_or_else(new).write_to(&mut object);
    }
    let is_changed = !changed_by.is_empty() || question.is_unfinished;
    if is_changed {
        finish(chain, question, &decided, &mut object).map_err(|mut status| {
            if !changed_by.is_empty() {
                status.message += &format!(" (after changes by {})", changed_by.join(", "));
            }
            status
        })?;
    }

    let shown = chain.old.filter(|_| question.action == Action::Delete).unwrap_or(&object);
    if let Some(loaded) = chain.applicable(|configuration| &configuration.validating, shown) {
        chain.validate_dynamically(loaded, shown).await?;
    }
    Ok(Review { object: (is_changed || is_create).then_some(object), changed_by })
}

/// Completes and validates a mutated object. The chain has reset the fields that a client cannot
/// write; the author's values come back here.
fn finish(
    chain: &AdmissionChain<'_>,
    question: &Question,
    decided: &Value,
    object: &mut Value,
) -> Result<(), Status> {
    let kind = &chain.request.kind;
    if question.is_unfinished {
        chain.run(kinds::strategy(kind).prepare, object)?;
    } else if let Some(status) = decided.get("status") {
        object["status"] = status.clone();
    }

    match chain.old {
        Some(old) => {
            metadata::update_generation(kind, old, object);
            // Controllers make some changes that clients may not.
            let mut before = decided.clone();
            kinds::default(kind, &mut before);
            validation::update(kind, &before, object, "")?;
        }
        None => validation::create(kind, object)?,
    }
    chain.validate_with_plugins(object).map(drop)
}

/// The request that the author would send to Kubernetes, in the version of `object`.
fn request(
    state: &Arc<ServerState>,
    view: &View,
    Question { action, key, user, .. }: &Question,
    object: &Value,
) -> Option<ResourceRequest> {
    let kinds = state.kinds(view);
    let object = AnyObject::new(object);
    let stored = kinds.by_api_version(object.api_version(), object.kind());
    let stored = stored.filter(|kind| *kind.resource == *key.resource);
    let kind = stored.or_else(|| kinds.by_resource(&key.resource))?.clone();

    let target = RequestInfo {
        group: kind.group.to_string(),
        version: kind.version.to_string(),
        resource: kind.plural.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        subresource: if *action == Action::Scale { "scale".into() } else { String::new() },
        ..RequestInfo::default()
    };
    let method = Default::default();
    let uri = Default::default();
    let headers = Default::default();
    let body = Default::default();
    let audit_id = "".into();
    let rule = "".into();
    let admission = Default::default();
    Some(ResourceRequest {
        state: state.clone(),
        http: Request { method, uri, headers, body, user: None, from: None },
        user: user.clone(),
        // A tenant's workloads use the tenant's share of each webhook.
        holder: Holder::Namespace(key.namespace.clone()),
        seat: Arc::default(),
        target: Arc::new(target),
        kind,
        query: Default::default(),
        format: ResponseFormat::Json,
        past: None,
        origin: RequestOrigin {
            audit_id,
            from: None,
            rule,
            impersonator: None,
            admission,
            unconfirmed: None,
        },
        draft: None,
    })
}
