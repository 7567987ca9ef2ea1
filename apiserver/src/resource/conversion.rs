//! Converts custom resources between versions with their kind's conversion webhook. Reads convert
//! before they encode, and writes before they commit, so encoders and the log never call a webhook.
//!
//! A conversion of a stored object is cached under the revisions of the object and its definition,
//! and the wanted version. Readers that need the same objects at the same time share one call, so a
//! change does not call the webhook once for each watcher.
use crate::encoding::negotiation::ResponseFormat;
use crate::extension::conversion_cache::{Call, Key};
use crate::extension::webhook_client::{PostError, WebhookClient};
use crate::flow_control::seat::Seat;
use crate::limits::holder::Holder;
use crate::limits::{
    CONVERSION_BYTES_MAX, CONVERSION_CALLS_MAX, CONVERSION_CALLS_RESERVED, CONVERSION_OBJECTS_MAX,
    CONVERSION_TIMEOUT, WEBHOOK_MESSAGE_BYTES_MAX, WEBHOOK_RESPONSE_BYTES_MAX,
};
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::kind::{ConversionWebhook, Kind};
use api::kinds::conversion_review::ConversionReview;
use api::status::Status;
use futures::FutureExt as _;
use model::object::facet::Facet;
use model::object::{Body, BodyError, Object, Uid};
use rt::turns::Pace;
use serde_json::{Value, json};
use std::sync::Arc;

/// A stored object in the version of the request.
///
/// # Errors
/// 500 that names the webhook, or as `Seat::wait_for`.
pub async fn object(request: &ResourceRequest, object: Arc<Object>) -> Result<Arc<Object>, Status> {
    if request.kind.conversion.is_none() {
        return Ok(object);
    }
    Box::pin(async {
        let mut objects = [object];
        if let Some(converter) = Converter::of(request) {
            converter.objects(&request.seat, &mut objects).await?;
        }
        let [object] = objects;
        Ok(object)
    })
    .await
}

/// As `object`, for the result of a write.
///
/// # Errors
/// Always 500, so that the client does not repeat the write.
pub async fn written(
    request: &ResourceRequest,
    stored: Arc<Object>,
) -> Result<Arc<Object>, Status> {
    object(request, stored).await.map_err(|status| {
        let message = "the request succeeded, but its result cannot be shown";
        Status::internal(format!("{message}: {}", status.message))
    })
}

/// `value` in the storage version; `None` if it can be stored as it is.
///
/// # Errors
/// As `object`.
pub async fn to_storage(request: &ResourceRequest, value: &Value) -> Result<Option<Value>, Status> {
    let versions = request.kind.versions.as_ref();
    let Some(versions) = versions.filter(|all| value["apiVersion"] != *all.storage_version) else {
        return Ok(None);
    };
    let version = &versions.storage_version;
    let mut value = Box::pin(self::value(request, value.clone(), version.clone())).await?;
    value["apiVersion"] = version.as_str().into();
    if let Some(schema) = versions.schemas.get(version) {
        schema.prune(&mut value);
        schema.default(&mut value);
    }
    Ok(Some(value))
}

/// An object of the request's kind in the API version `to`. Null stays, and so does an object
/// of a kind without a webhook.
///
/// # Errors
/// As `object`.
pub async fn value(request: &ResourceRequest, value: Value, to: String) -> Result<Value, Status> {
    match Converter::of(request) {
        Some(converter) if !value.is_null() && value["apiVersion"] != *to => {
            Ok(converter.values(&request.seat, vec![value], to).await?.remove(0))
        }
        _ => Ok(value),
    }
}

/// Converts objects of one kind for one client.
#[derive(Clone)]
pub struct Converter {
    state: Arc<ServerState>,
    kind: Arc<Kind>,
    pub webhook: Arc<ConversionWebhook>,
    /// The API version of `kind`.
    version: Arc<str>,
    holder: Holder,
    /// The kind belongs to a past view.
    is_past: bool,
}

impl Converter {
    /// Returns the converter to the request's version, or `None` if its kind has no webhook.
    pub fn of(request: &ResourceRequest) -> Option<Self> {
        Some(Self {
            webhook: request.kind.conversion.clone()?,
            state: request.state.clone(),
            kind: request.kind.clone(),
            version: request.kind.api_version().into(),
            holder: request.flow_holder(),
            is_past: request.past.is_some(),
        })
    }

    /// Whether the response shows more than metadata, which needs no webhook.
    pub fn is_needed_for(format: ResponseFormat) -> bool {
        !matches!(format, ResponseFormat::Metadata(_) | ResponseFormat::MetadataProtobuf)
    }

    /// Replaces stored objects with their form in the version of the request.
    ///
    /// # Errors
    /// As `object`.
    pub async fn objects(&self, seat: &Seat, objects: &mut [Arc<Object>]) -> Result<(), Status> {
        let mut rest = objects.iter_mut();
        loop {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while batch.len() < CONVERSION_OBJECTS_MAX
                && bytes < CONVERSION_BYTES_MAX
                && let Some(object) = rest.next()
            {
                if self.version_of(object) == *self.version {
                    continue;
                }
                match self.state.conversions.lock().get(&self.key(object)) {
                    Some(known) => *object = known.clone(),
                    None => {
                        bytes += object.bytes.len();
                        batch.push(object);
                    }
                }
            }
            if batch.is_empty() {
                return Ok(());
            }

            let stored: Vec<Arc<Object>> = batch.iter().map(|object| Arc::clone(object)).collect();
            let converted = seat.wait_for(async { self.start(stored)?.await }).await??;
            for (object, converted) in batch.into_iter().zip(converted) {
                *object = converted;
            }
        }
    }

    /// Converts objects that are not in the API version `to`, and prunes them.
    ///
    /// # Errors
    /// As `object`.
    pub async fn values(
        &self,
        seat: &Seat,
        objects: Vec<Value>,
        to: String,
    ) -> Result<Vec<Value>, Status> {
        seat.wait_for(self.call(objects, &to, &mut self.pace())).await?
    }

    /// Decodes an object in its stored version, with the current schema of that version.
    pub fn stored_value(&self, object: &Object) -> Value {
        let mut value = object.value();
        let version = self.version_of(object);
        if let Some(schema) = self.webhook.versions.schemas.get(&version) {
            schema.prune(&mut value);
            schema.default(&mut value);
        }
        value["apiVersion"] = version.into();
        value
    }

    /// Starts to convert stored objects, or joins an open call for the same ones. The call runs in
    /// a task, so that a watcher that is not polled cannot hold it up for the others.
    fn start(&self, objects: Vec<Arc<Object>>) -> Result<Call, Status> {
        let keys: Vec<Key> = objects.iter().map(|object| self.key(object)).collect();
        let mut cache = self.state.conversions.lock();
        let open = cache.open_calls.entry(self.kind.resource.clone()).or_default();
        if let Some((call, _)) = open.get(&keys) {
            return Ok(call.clone());
        }

        // Each client keeps a few calls even at the limit, so that one cannot shut out the others.
        let own = open.values().filter(|(_, holder)| *holder == self.holder).count();
        if open.len() >= CONVERSION_CALLS_MAX && own >= CONVERSION_CALLS_RESERVED {
            let reason = format!("failed: {}", PostError::Overloaded);
            return Err(self.error(&self.version_of(&objects[0]), &reason));
        }

        let converter = self.clone();
        let own_keys = keys.clone();
        let task = rt::spawn("conversion", async move {
            let result = converter.convert_stored(&objects).await;
            let mut cache = converter.state.conversions.lock();
            if let Some(open) = cache.open_calls.get_mut(&converter.kind.resource) {
                open.remove(&own_keys);
            }
            cache.open_calls.retain(|_, open| !open.is_empty());
            for (key, object) in own_keys.into_iter().zip(result.iter().flatten()) {
                cache.insert(key, object.clone());
            }
            result
        });
        let interrupted = |_| Err(Status::internal("a conversion was interrupted"));
        let call = task.map(move |result| result.unwrap_or_else(interrupted)).boxed().shared();
        open.insert(keys, (call.clone(), self.holder.clone()));
        Ok(call)
    }

    /// Decodes stored objects, converts them in one call, and encodes them with their defaults.
    async fn convert_stored(&self, objects: &[Arc<Object>]) -> Result<Vec<Arc<Object>>, Status> {
        let mut values = Vec::new();
        let mut pace = self.pace();
        for object in objects {
            pace.step().await;
            values.push(self.stored_value(object));
        }

        let values = self.call(values, &self.version, &mut pace).await?;
        let mut converted = Vec::new();
        for (object, mut value) in objects.iter().zip(values) {
            pace.step().await;
            api::kinds::default(&self.kind, &mut value);
            let body = unlimited_body(value).map_err(|error| {
                self.error(&self.version_of(object), &format!("returned invalid object: {error}"))
            })?;
            // Label selectors see the stored labels, so they select the same in all versions.
            let body = Body { facet: object.facet.clone(), ..body };
            let Object { key, uid, created, revision, .. } = &**object;
            converted.push(Arc::new(body.join(key.clone(), *uid, *created, *revision)));
        }
        Ok(converted)
    }

    /// Sends one ConversionReview to the webhook, and returns `objects` in the API version `to`, in
    /// the same order. A batch can be large, so `pace` lets other requests run between two objects.
    async fn call(
        &self,
        objects: Vec<Value>,
        to: &str,
        pace: &mut Pace<Holder>,
    ) -> Result<Vec<Value>, Status> {
        let from = objects.first().and_then(|object| object["apiVersion"].as_str());
        let from = from.unwrap_or_default().to_owned();
        let failed =
            |reason: &dyn std::fmt::Display| self.error(&from, &format!("failed: {reason}"));
        let gone = "the kind has no conversion webhook now: read it in the version that was stored";
        // A read of the past calls today's webhook, because the address in an old definition may
        // belong to somebody else now.
        let webhook = self.current_webhook().ok_or_else(|| failed(&gone))?;
        let uid = Uid(rt::unique()).to_string();
        let api_version = webhook.review_version;
        let review = ConversionReview {
            api_version,
            uid: &uid,
            kind: &self.kind.kind,
            desired_api_version: to,
        };

        // 1. Encode the objects. Their metadata is kept, to compare the answer with it.
        let mut texts = Vec::new();
        let mut metadata = Vec::new();
        for mut object in objects {
            pace.step().await;
            texts.push(object.to_string());
            metadata.push(object["metadata"].take());
        }

        // 2. Call the webhook. Its objects are matched by position, so their number must be right.
        let question = review.encode(&texts);
        drop(texts);
        let answer = self.post(&webhook, question).await.map_err(|error| failed(&error))?;
        let returned = review.decode(&answer).map_err(|error| failed(&error))?;
        if returned.len() != metadata.len() {
            let reason =
                format!("returned {} objects, expected {}", returned.len(), metadata.len());
            return Err(self.error(&from, &reason));
        }

        // 3. Take only what a webhook may change. Of the metadata, that is labels and annotations,
        //    and fields that the new version's schema lacks are pruned.
        let mut converted = Vec::new();
        for (index, (metadata, object)) in metadata.into_iter().zip(returned).enumerate() {
            pace.step().await;
            let mut object = review.accept(metadata, object).map_err(|reason| {
                self.error(&from, &format!("returned invalid object at index {index}: {reason}"))
            })?;
            if let Some(schema) = self.webhook.versions.schemas.get(to) {
                schema.prune(&mut object);
            }
            converted.push(object);
        }
        Ok(converted)
    }

    /// Sends a review. The wait for a free call counts towards the same timeout as the call.
    async fn post(
        &self,
        webhook: &ConversionWebhook,
        question: String,
    ) -> Result<bytes::Bytes, PostError> {
        let client = WebhookClient::new(&webhook.client_config)?;
        let deadline = rt::now().after(CONVERSION_TIMEOUT);
        let limit = self.state.conversions.lock().call_limit(&self.kind.resource);
        let permit = rt::timeout(CONVERSION_TIMEOUT, limit.acquire()).await;
        let _permit = permit.ok_or(PostError::Overloaded)?;

        let bytes_max = question.len() + WEBHOOK_RESPONSE_BYTES_MAX;
        let extensions = &*self.state.config.extensions;
        let remaining = deadline.since(rt::now());
        let answers = &self.state.extension_answers;
        client.post(extensions, answers, question.into(), remaining, bytes_max).await
    }

    /// Returns the webhook of the kind's present definition. The address in a past definition may
    /// belong to somebody else now, so it is never called.
    fn current_webhook(&self) -> Option<Arc<ConversionWebhook>> {
        if !self.is_past {
            return Some(self.webhook.clone());
        }
        let kinds = self.state.kinds(&self.state.member().view());
        kinds.by_resource(&self.kind.resource)?.conversion.clone()
    }

    /// Returns the API version of a stored object. Without a webhook, objects are stored in the
    /// version of their request. If that version no longer exists, they count as objects of the
    /// storage version, as they would in Kubernetes.
    fn version_of(&self, object: &Object) -> String {
        match object.value_at(&["apiVersion"]) {
            Value::String(version) if self.webhook.versions.schemas.contains_key(&version) => {
                version
            }
            _ => self.webhook.versions.storage_version.clone(),
        }
    }

    fn key(&self, object: &Object) -> Key {
        let api_version = self.version.clone();
        Key { object: object.revision, definition: self.kind.defined, api_version }
    }

    fn pace(&self) -> Pace<Holder> {
        self.state.turns.pace(self.holder.clone())
    }

    /// `from` is the API version of the objects that were sent.
    fn error(&self, from: &str, reason: &str) -> Status {
        let reason = &reason[..reason.floor_char_boundary(WEBHOOK_MESSAGE_BYTES_MAX)];
        Status::internal(format!("conversion webhook for {from}, Kind={} {reason}", self.kind.kind))
    }
}

/// As `Body::new`, but only the metadata counts for the size limit: an object that could be stored
/// may be larger in another version, and must not fail every list.
fn unlimited_body(mut value: Value) -> Result<Body, BodyError> {
    let fields = value.as_object_mut().ok_or(BodyError::NotAnObject)?;
    let mut head = json!({});
    for name in ["apiVersion", "kind", "metadata"] {
        head[name] = fields.remove(name).unwrap_or_default();
    }
    let body = Body::new(&head, Facet::default())?;
    if fields.is_empty() {
        return Ok(body);
    }
    // One closing and one opening brace become a comma.
    let rest = value.to_string();
    let text = [&body.text[..body.text.len() - 1], b",", &rest.as_bytes()[1..]].concat();
    Ok(Body { text: text.into(), ..body })
}
