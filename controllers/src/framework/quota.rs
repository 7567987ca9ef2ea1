//! Enforces resource quotas for objects that controllers create.
//!
//! `Controller::decision` adds the charge to the command that creates the object, so no controller
//! can forget it.
//!
//! Controllers that charge the quotas of one namespace take turns, because all but one of their
//! concurrent commands would be refused.
use crate::framework::admission::questions::reviews_pods;
use crate::framework::events;
use crate::framework::objects::{refusal, without_generated_name};
use crate::limits::{QUOTA_CHARGES_MAX, QUOTA_RETRY_MILLIS};
use api::event_recorder::KubernetesEvent;
use api::quota::{ChargedObject, RESOURCE, charge};
use api::typed::AnyObject;
use model::command::{Change, Condition, Write};
use model::decision::{Decision, ProposedCommand};
use model::object::key::Key;
use model::object::{Body, Object};
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// Returns the ResourceQuotas of a namespace. No quota applies to cluster-scoped objects.
fn quotas(view: &View, namespace: &str) -> Vec<Arc<Object>> {
    if namespace.is_empty() {
        return Vec::new();
    }
    view.list(RESOURCE, Some(namespace)).cloned().collect()
}

/// Returns how many of `wanted` objects like `value` the quotas allow, and the reason if that is
/// fewer. Objects that webhooks may change are counted when their answers arrive.
pub(crate) fn allowed_count(
    context: Context<'_>,
    resource: &str,
    value: &Value,
    wanted: usize,
) -> (usize, Option<String>) {
    if reviews_pods(context) {
        return (wanted, None);
    }
    let view = context.view;
    let namespace = AnyObject::new(value).metadata().namespace();
    let quotas = quotas(view, namespace);
    let list = |resource: &str| view.list(resource, Some(namespace)).cloned().collect();
    api::quota::capacity(&quotas, ChargedObject { resource, old: None, new: value }, wanted, &list)
}

/// Returns the message with which admission or a quota refuses a new object that quotas only count,
/// such as a ReplicaSet. No event announces the end of a quota's refusal, so the caller must retry.
pub(crate) fn refusal_of_counted(
    context: Context<'_>,
    resource: &str,
    namespace: &str,
    name: &str,
) -> Option<String> {
    if let Some(message) = refusal(context, resource, namespace, name) {
        return Some(message.to_owned());
    }
    let counted = serde_json::json!({"metadata": {"namespace": namespace, "name": name}});
    let (_, error) = allowed_count(context, resource, &counted, 1);
    Some(format!("{resource} {name:?} is forbidden: {}", error?))
}

/// The quotas of some namespaces, charged for new objects one after the other.
#[derive(Default)]
pub(crate) struct Created {
    quotas: BTreeMap<Arc<str>, Vec<Arc<Object>>>,
    charges: usize,
}

impl Created {
    /// Returns `create` if its object fits beside the earlier ones. A controller that creates many
    /// objects calls this for each, or one object too many would refuse its whole command.
    ///
    /// # Errors
    /// The message with which the API server would refuse the object.
    pub(crate) fn admit(&mut self, context: Context<'_>, create: Write) -> Result<Write, String> {
        let key = &create.key;
        // Objects that webhooks may change are counted when their answers arrive.
        if reviews_pods(context) || context.view.count(RESOURCE, Some(&key.namespace)) == 0 {
            return Ok(create);
        }
        let new = value(created_body(&create).expect("the write creates a namespaced object"));
        self.add(context.view, key, &new).map_err(|error| {
            let message = format!("{} {:?} is forbidden: {error}", key.resource, key.name);
            without_generated_name(AnyObject::new(&new), &message)
        })?;
        Ok(create)
    }

    /// Whether further objects should be left to the next decision.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.charges >= QUOTA_CHARGES_MAX
    }

    /// Charges one more new object to the quotas of its namespace.
    ///
    /// # Errors
    /// The reason why this object does not fit beside the others.
    pub(super) fn add(&mut self, view: &View, key: &Key, new: &Value) -> Result<(), String> {
        let namespace = &key.namespace;
        let quotas =
            self.quotas.entry(namespace.clone()).or_insert_with(|| quotas(view, namespace));
        self.charges += quotas.len();
        let list = |resource: &str| view.list(resource, Some(namespace)).cloned().collect();
        let object = ChargedObject { resource: &key.resource, old: None, new };

        // The charged quotas replace the private copies, so that the next object sees this usage.
        for Write { key, change, .. } in charge(quotas, &[object], &list)? {
            let quota = quotas.iter_mut().find(|quota| quota.key == key);
            if let (Some(quota), Change::Put(body)) = (quota, change) {
                *quota = Arc::new(body.join(key, quota.uid, quota.created, quota.revision));
            }
        }
        Ok(())
    }
}

/// Adds quota charges to each command. A command that exceeds a quota is replaced by an Event about
/// the object at `key`, and is retried later.
#[must_use]
pub fn add_charges(
    Context { view, now, .. }: Context<'_>,
    key: &Key,
    decision: Decision,
) -> Decision {
    let creates =
        |draft: &ProposedCommand| draft.writes.iter().any(|write| created_body(write).is_some());
    if !decision.commands.iter().any(creates) {
        return decision;
    }
    let mut all = Decision { commands: Vec::new(), wake_at: decision.wake_at };
    for mut draft in decision.commands {
        match charges(view, draft.writes.iter()) {
            Ok(charges) => {
                draft.writes.extend(charges);
                all.commands.push(draft);
            }
            Err(error) => {
                all.wake(Millis(now.0.saturating_add(QUOTA_RETRY_MILLIS)));
                all.push(record_rejection(view, key, &error, now), error);
            }
        }
    }
    all
}

/// Returns the body if the write creates a namespaced object.
fn created_body(write: &Write) -> Option<&Body> {
    match (&write.change, write.condition) {
        (Change::Put(body), Condition::Absent) if !write.key.namespace.is_empty() => Some(body),
        _ => None,
    }
}

/// Decodes a body. A controller encoded it, so this cannot fail.
fn value(body: &Body) -> Value {
    model::json::value(&body.text).unwrap_or(Value::Null)
}

/// Whether the quotas allow these writes.
pub(super) fn fit<'a>(view: &View, writes: impl Iterator<Item = &'a Write>) -> bool {
    charges(view, writes).is_ok()
}

/// Returns the updates of quotas that charge the objects which `writes` create, or the reason why
/// the objects do not fit.
fn charges<'a>(view: &View, writes: impl Iterator<Item = &'a Write>) -> Result<Vec<Write>, String> {
    let mut by_namespace: BTreeMap<&str, Vec<&Write>> = BTreeMap::new();
    for write in writes.filter(|write| created_body(write).is_some()) {
        by_namespace.entry(&write.key.namespace).or_default().push(write);
    }

    let mut all = Vec::new();
    for (namespace, writes) in by_namespace {
        let quotas = quotas(view, namespace);
        if quotas.is_empty() {
            continue;
        }

        // The replicas of a prototype share its facet, and differ only in names, so one of them is
        // decoded for all.
        let bodies =
            writes.iter().filter_map(|write| Some((&*write.key.resource, created_body(write)?)));
        let bodies: Vec<(&str, &Body)> = bodies.collect();
        let replicas: Vec<_> = bodies
            .chunk_by(|(_, body), (_, next)| Arc::ptr_eq(&body.facet, &next.facet))
            .map(|replicas| (replicas, value(replicas[0].1)))
            .collect();
        let mut created = Vec::new();
        for (replicas, new) in &replicas {
            created.extend(replicas.iter().map(|(resource, _)| ChargedObject {
                resource,
                old: None,
                new,
            }));
        }
        let list = |resource: &str| view.list(resource, Some(namespace)).cloned().collect();
        all.extend(charge(&quotas, &created, &list)?);
    }
    Ok(all)
}

/// Records a `FailedCreate` Event about the object at `key`, unless it already exists.
fn record_rejection(view: &View, key: &Key, error: &str, now: Millis) -> Vec<Write> {
    let Some(about) = view.get_key(key).map(|object| object.value()) else { return Vec::new() };
    let message = format!("Error creating: forbidden: {error}");
    let report = KubernetesEvent {
        component: "resourcequota",
        warning: true,
        reason: "FailedCreate",
        message: &message,
    };
    events::write_once(view, &about, report, now).into_iter().collect()
}
