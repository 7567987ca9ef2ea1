//! ResourceQuota accounting: computes usage and the writes that charge it.
//!
//! The charge is part of the command that writes the object, and is conditional on the quota's revision. Concurrent
//! writers therefore cannot exceed a quota.
mod scope;
#[cfg(test)]
mod tests;
mod usage;

use crate::command::{Change, Condition, Write};
use crate::kinds::core::pod::quota::missing_resources;
use crate::kinds::core::pod::resources::{add, amounts};
use crate::object::Object;
use crate::quantity::{Amounts, Quantity};
use scope::Scope;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

pub const RESOURCE: &str = "resourcequotas";

/// An object that the command creates or updates.
#[derive(Clone, Copy, Debug)]
pub struct ChargedObject<'a> {
    /// The storage resource: `pods`, `deployments.apps`.
    pub resource: &'a str,
    /// The stored object; `None` on create.
    pub old: Option<&'a Value>,
    pub new: &'a Value,
}

/// A parsed ResourceQuota.
#[derive(Clone, Debug)]
pub struct Quota {
    pub name: String,
    pub hard: Amounts,
    /// `status.used`, which may lack some names of `hard`.
    said: Amounts,
    scopes: Vec<Scope>,
}

/// Lists the objects of a resource in the quota's namespace.
pub type List<'a> = &'a dyn Fn(&str) -> Vec<Arc<Object>>;

impl Quota {
    #[must_use]
    pub fn read(quota: &Value) -> Self {
        Self {
            name: quota["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            hard: amounts(&quota["spec"]["hard"]),
            said: amounts(&quota["status"]["used"]),
            scopes: scope::read(&quota["spec"]),
        }
    }

    /// Whether the quota limits any usage of this resource.
    #[must_use]
    pub fn counts(&self, resource: &str) -> bool {
        (self.scopes.is_empty() || resource == "pods")
            && self.hard.keys().any(|name| usage::resource(name) == Some(resource))
    }

    /// Returns the usage of one object that this quota counts.
    #[must_use]
    pub fn takes(&self, resource: &str, value: &Value) -> Amounts {
        if !self.counts(resource) || !self.scopes.iter().all(|scope| scope.holds(value)) {
            return Amounts::new();
        }
        let mut taken = usage::usage(resource, value);
        taken.retain(|name, amount| self.hard.contains_key(name) && !amount.is_zero());
        taken
    }

    /// Recomputes the usage from all objects.
    #[must_use]
    pub fn counted(&self, list: List<'_>) -> Amounts {
        let mut used: Amounts = self.hard.keys().map(|name| (name.clone(), Quantity::ZERO)).collect();
        let resources: BTreeSet<&str> = self.hard.keys().filter_map(|name| usage::resource(name)).collect();
        for resource in resources.into_iter().filter(|resource| self.counts(resource)) {
            for object in list(resource) {
                add(&mut used, &self.takes(resource, &self.seen(&object)));
            }
        }
        used
    }

    /// Decodes as much of an object as counting needs. An object count needs no decoding.
    fn seen(&self, object: &Object) -> Value {
        let number =
            |name: &String| matches!(name.as_str(), "pods" | "count/pods") || usage::resource(name) != Some("pods");
        match &*object.key.resource {
            "pods" if self.scopes.is_empty() && self.hard.keys().all(number) => {
                json!({"status": {"phase": object.facet.field("status.phase")}})
            }
            resource if usage::depends_on_content(resource) => object.value(),
            _ => Value::Null,
        }
    }

    /// Returns `status.used`, or recomputes the usage if the status is incomplete.
    fn used(&self, list: List<'_>) -> Amounts {
        if self.hard.keys().any(|name| !self.said.contains_key(name)) {
            return self.counted(list);
        }
        self.hard.keys().filter_map(|name| Some((name.clone(), *self.said.get(name)?))).collect()
    }

    /// Returns the increase in usage that the changes cause.
    fn more(&self, taken: &[ChargedObject<'_>]) -> Amounts {
        let mut more = Amounts::new();
        for change in taken.iter().filter(|change| self.counts(change.resource)) {
            let before = change.old.map(|old| self.takes(change.resource, old)).unwrap_or_default();
            for (name, amount) in self.takes(change.resource, change.new) {
                let grown = amount.minus(before.get(&name).copied().unwrap_or(Quantity::ZERO));
                if !grown.is_negative() && !grown.is_zero() {
                    add(&mut more, &Amounts::from([(name, grown)]));
                }
            }
        }
        more
    }

    fn exceeded(&self, used: &Amounts, more: &Amounts) -> Result<Amounts, String> {
        let mut sum = used.clone();
        add(&mut sum, more);
        let over =
            |name: &&String| sum.get(*name).zip(self.hard.get(*name)).is_some_and(|(sum, hard)| sum.exceeds(hard));
        let over: Vec<&String> = more.keys().filter(over).collect();
        if over.is_empty() {
            return Ok(sum);
        }
        let told = |amounts: &Amounts| {
            let one = |name: &&String| format!("{name}={}", amounts.get(*name).map_or("0".into(), Quantity::canonical));
            over.iter().map(one).collect::<Vec<_>>().join(",")
        };
        let (name, requested, used, limited) = (&self.name, told(more), told(used), told(&self.hard));
        Err(format!("exceeded quota: {name}, requested: {requested}, used: {used}, limited: {limited}"))
    }
}

/// Returns one status write for each quota whose usage the objects increase.
///
/// # Errors
/// Kubernetes' message for the first quota that rejects them.
pub fn charge(quotas: &[Arc<Object>], taken: &[ChargedObject<'_>], list: List<'_>) -> Result<Vec<Write>, String> {
    let mut writes = Vec::new();
    for object in quotas {
        let mut value = object.value();
        let quota = Quota::read(&value);
        for new in taken.iter().filter(|change| change.old.is_none() && change.resource == "pods") {
            complete(&quota, new.new)?;
        }
        let more = quota.more(taken);
        if more.is_empty() {
            continue;
        }
        // Add to the recorded usage, so that every charge changes the quota. An unchanged quota would keep its
        // revision, and a concurrent recount at that revision could undo the charge.
        let used = quota.exceeded(&quota.used(list), &more)?;
        put(&mut value, &used);
        if let Ok(body) = crate::kinds::body(RESOURCE, &value) {
            let condition = Condition::Revision(object.revision);
            writes.push(Write { key: object.key.clone(), condition, change: Change::Put(body) });
        }
    }
    Ok(writes)
}

/// Recomputes usage and returns a write for each quota whose status is wrong. This releases the usage of deleted
/// objects.
#[must_use]
pub fn recount(quotas: &[Arc<Object>], list: List<'_>) -> Vec<Write> {
    let one = |object: &Arc<Object>| {
        let mut value = object.value();
        let counted = Quota::read(&value).counted(list);
        put(&mut value, &counted);
        let body = crate::kinds::body(RESOURCE, &value).ok()?;
        let condition = Condition::Revision(object.revision);
        let same = body.text == object.body().text;
        (!same).then(|| Write { key: object.key.clone(), condition, change: Change::Put(body) })
    };
    quotas.iter().filter_map(one).collect()
}

/// Returns how many objects like `new` the quotas allow, up to `wanted`, and the reason if they allow fewer.
#[must_use]
pub fn room(quotas: &[Arc<Object>], new: ChargedObject<'_>, wanted: usize, list: List<'_>) -> (usize, Option<String>) {
    let (mut room, mut why) = (wanted, None);
    for object in quotas {
        let quota = Quota::read(&object.value());
        if let (true, Err(missing)) = (new.resource == "pods", complete(&quota, new.new)) {
            return (0, Some(missing));
        }
        let more = quota.more(&[new]);
        if more.is_empty() {
            continue;
        }
        let used = quota.used(list);
        let left = |(name, each): (&String, &Quantity)| {
            let (hard, used) = (quota.hard.get(name), used.get(name));
            hard.zip(used).map_or(0, |(hard, used)| hard.minus(*used).times(each))
        };
        let left = more.iter().map(left).min().unwrap_or(room);
        if left < room {
            room = left;
            let mut then = used;
            add(&mut then, &many(&more, room));
            why = quota.exceeded(&then, &more).err();
        }
    }
    (room, why)
}

fn many(each: &Amounts, count: usize) -> Amounts {
    each.iter().map(|(name, amount)| (name.clone(), amount.by(count))).collect()
}

/// Checks that a pod specifies the requests and limits that the quota counts.
fn complete(quota: &Quota, pod: &Value) -> Result<(), String> {
    if !quota.counts("pods") || !quota.scopes.iter().all(|scope| scope.holds(pod)) {
        return Ok(());
    }
    let missing = missing_resources(&quota.hard, pod);
    if missing.is_empty() { Ok(()) } else { Err(format!("failed quota: {}: must specify {missing}", quota.name)) }
}

/// Sets `status.used`, and copies `spec.hard` to `status.hard`.
pub fn put(quota: &mut Value, used: &Amounts) {
    let shown: Map<String, Value> =
        used.iter().map(|(name, amount)| (name.clone(), amount.canonical().into())).collect();
    let hard = match &quota["spec"]["hard"] {
        Value::Null => json!({}),
        hard => hard.clone(),
    };
    quota["status"] = json!({"hard": hard, "used": shown});
}
