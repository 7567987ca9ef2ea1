//! The write path for controllers and nodes, whose writes are not requests.
//!
//! Policies and webhooks must see such a write as they would in Kubernetes, where its author is a
//! client. So this module makes up the request that the author would send, and runs admission on
//! it. It stores nothing: the author gets the admitted object back, and submits its own command.
use crate::admission::AdmissionChain;
use crate::attempt::Attempt;
use crate::encoding::negotiation::ResponseFormat;
use crate::encryption::{self, MissingKey};
use crate::http::request::Request;
use crate::limits::REQUEST_MAX;
use crate::limits::holder::Holder;
use crate::request::context::RequestOrigin;
use crate::request::info::RequestInfo;
use crate::resource::{ResourceRequest, conversion, metadata};
use crate::state::ServerState;
use api::admission::bind_review::{self, BINDING, BindReview};
use api::admission::question::{Question, Review};
use api::admission::request::Operation;
use api::status::Status;
use api::typed::AnyObject;
use api::typed::core_v1::Node;
use api::user::UserInfo;
use api::{kinds, validation};
use model::answers::Action;
use model::command::{Change, Condition, Write};
use model::object::{Body, Identity, Object};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// Runs admission for the write in `question`. See `ApiServer::review`.
pub(crate) async fn review(
    state: &Arc<ServerState>,
    view: &View,
    question: &Question,
) -> Result<Review, Status> {
    if question.action == Action::Bind {
        return Box::pin(review_bind(state, view, question)).await;
    }
    match question.old.as_ref().filter(|old| encryption::applies_to(&old.key.resource)) {
        Some(old) => Box::pin(review_secret(state, view, question, old)).await,
        None => review_plain(state, view, question).await,
    }
}

/// Runs admission on the Binding in a review of the scheduler, and returns the review with the
/// admitted Binding.
async fn review_bind(
    state: &Arc<ServerState>,
    view: &View,
    question: &Question,
) -> Result<Review, Status> {
    let malformed = || Status::internal("the review of a bind is malformed");
    let wanted = question.old.as_deref().and_then(BindReview::read).ok_or_else(malformed)?;
    let about_pod = Question { key: wanted.pod.clone(), ..question.clone() };
    let request = request(state, view, &about_pod, &Value::Null).ok_or_else(malformed)?;
    let chain =
        AdmissionChain::for_question(Attempt::new(&request, view, Operation::Create, false, None));

    let mut review = question.new_value();
    let decided = review[BINDING].clone();
    let binding = &mut review[BINDING];
    let reviewing = Box::pin(async {
        let changed_by = chain.mutate_after_plugins(binding).await?;
        chain.validate_after_plugins(binding).await?;
        Ok(changed_by)
    });
    let changed_by = crate::filters::timeout::within(REQUEST_MAX, reviewing).await?;

    // The scheduler has kept a place only for this pod on this node.
    let names = ["/metadata/name", "/target/name"];
    if names.iter().any(|name| binding.pointer(name) != decided.pointer(name)) {
        let authors = changed_by.join(", ");
        return Err(Status::bad_request(format!(
            "admission by {authors} has changed the Binding's pod or node; it may only add labels \
             and annotations"
        )));
    }
    // If the pod or the node was deleted, the scheduler drops the review.
    let node = view.get(Node::RESOURCE, "", &wanted.node);
    if let Some((pod, node)) = view.get_key(&wanted.pod).zip(node) {
        bind_review::bind(pod, node, binding, view.time())?;
    }
    Ok(Review { object: Some(review), changed_by })
}

/// Reviews the change of a Secret. Webhooks and policies see the open Secret. The answer enters the
/// log, so neither its object nor its error may have plain text.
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

/// Reviews a write whose objects are not sealed. They are converted to a served version for
/// admission, and the result is converted back.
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
        Action::Create | Action::Bind => Operation::Create,
        Action::Update | Action::Scale => Operation::Update,
        Action::Delete => Operation::Delete,
    };
    let attempt = Attempt::new(&request, view, operation, false, old.as_ref());
    let reviewing = Box::pin(run(attempt, question, object));
    let mut review = crate::filters::timeout::within(REQUEST_MAX, reviewing).await?;
    if let Some(object) = review.object.take() {
        review.object = Some(conversion::value(&request, object, stored).await?);
    }
    Ok(review)
}

/// Reviews a write that creates an object, and returns it with the admitted object. Any other write
/// is returned as it is. See `ApiServer::admit_create`.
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

/// Runs both passes of admission on the object that the author has `decided` to write.
async fn run(attempt: Attempt<'_>, question: &Question, decided: Value) -> Result<Review, Status> {
    let chain = AdmissionChain::for_question(attempt);
    let mut object = decided.clone();
    let changed_by = chain.mutate_after_plugins(&mut object).await?;

    // A new object gets its uid and creation time now, so that the validating pass sees those that
    // will be stored.
    let is_create = question.action == Action::Create;
    if is_create {
        let chosen = question.new.as_ref().and_then(|new| new.identity);
        let new = || metadata::new_identity(attempt.request, attempt.view.time());
        chosen.unwrap_or_else(new).write_to(&mut object);
    }

    // The author's own checks suffice for an object that it has finished and nothing has changed.
    let is_changed = !changed_by.is_empty() || question.is_unfinished;
    if is_changed {
        finish(attempt, &chain, question, &decided, &mut object).map_err(|mut status| {
            if !changed_by.is_empty() {
                status.message += &format!(" (after changes by {})", changed_by.join(", "));
            }
            status
        })?;
    }

    let shown = match attempt.old {
        Some(old) if question.action == Action::Delete => old,
        _ => &object,
    };
    chain.validate_after_plugins(shown).await?;
    Ok(Review { object: (is_changed || is_create).then_some(object), changed_by })
}

/// Completes and validates a mutated object. The chain has reset the fields that a client cannot
/// write; the author's values come back here.
fn finish(
    attempt: Attempt<'_>,
    chain: &AdmissionChain<'_>,
    question: &Question,
    decided: &Value,
    object: &mut Value,
) -> Result<(), Status> {
    let kind = &attempt.request.kind;
    if question.is_unfinished {
        attempt.prepare(object)?;
    } else if let Some(status) = decided.get("status") {
        object["status"] = status.clone();
    }

    match attempt.old {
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

/// Makes up the request that the author would send to Kubernetes, because admission works on
/// requests. Returns `None` if the kind is not served in any version.
fn request(
    state: &Arc<ServerState>,
    view: &View,
    Question { action, key, user, .. }: &Question,
    object: &Value,
) -> Option<ResourceRequest> {
    // Prefer the version that `object` has, which needs no conversion. If that one is not served,
    // take another version of the same resource.
    let kinds = state.kinds(view);
    let object = AnyObject::new(object);
    let stored = kinds.by_api_version(object.api_version(), object.kind());
    let stored = stored.filter(|kind| *kind.resource == *key.resource);
    let kind = stored.or_else(|| kinds.by_resource(&key.resource))?.clone();

    // The rules of webhooks and policies match the parts of the URL.
    let target = RequestInfo {
        group: kind.group.to_string(),
        version: kind.version.to_string(),
        resource: kind.plural.to_string(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        subresource: match action {
            Action::Scale => "scale".into(),
            Action::Bind => "binding".into(),
            Action::Create | Action::Update | Action::Delete => String::new(),
        },
        ..RequestInfo::default()
    };

    // No HTTP request exists, and nothing has authorized or audited it, so these parts are empty.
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
            began: rt::now(),
            session: None,
            traceparent: None,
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
