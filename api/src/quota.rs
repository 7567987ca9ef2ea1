//! ResourceQuota accounting: computes usage and the writes that charge it.
//!
//! The charge is part of the command that writes the object, and is conditional on the quota's
//! revision. Concurrent writers therefore cannot exceed a quota.
pub mod scope;
#[cfg(test)]
mod tests;
mod usage;

use crate::kinds::core::pod::resources::{add, amounts};
use crate::kinds::strategy::QuotaEvaluator;
use crate::kinds::strategy_of;
use crate::quantity::{Amounts, Quantity};
use model::command::{Change, Condition, Write};
use model::object::Object;
use scope::Scope;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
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
    pub recorded: Amounts,
    scopes: Vec<Scope>,
    /// The resources whose objects count under the names of `hard`.
    resources: BTreeSet<String>,
}

/// Lists the objects of a resource in the quota's namespace.
pub type ListObjects<'a> = &'a dyn Fn(&str) -> Vec<Arc<Object>>;

impl Quota {
    #[must_use]
    pub fn read(quota: &Value) -> Self {
        let hard = amounts(&quota["spec"]["hard"]);
        Self {
            resources: hard
                .keys()
                .filter_map(|name| usage::resource(name))
                .map(Into::into)
                .collect(),
            name: quota["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            hard,
            recorded: amounts(&quota["status"]["used"]),
            scopes: scope::read(&quota["spec"]),
        }
    }

    /// Whether the quota limits any usage of this resource.
    #[must_use]
    pub fn counts(&self, resource: &str) -> bool {
        (self.scopes.is_empty()
            || usage::evaluator(resource)
                .is_some_and(|evaluator| evaluator.matches_scope.is_some()))
            && self.resources.contains(resource)
    }

    /// Returns the usage of one object that this quota counts.
    #[must_use]
    pub fn usage_of(&self, resource: &str, value: &Value) -> Amounts {
        if !self.applies_to(resource, value) {
            return Amounts::new();
        }
        let mut usage = usage::usage(resource, value);
        usage.retain(|name, amount| self.hard.contains_key(name) && !amount.is_zero());
        usage
    }

    /// Recomputes the usage from all objects.
    #[must_use]
    pub fn compute_usage(&self, list: ListObjects<'_>) -> Amounts {
        let mut used: Amounts =
            self.hard.keys().map(|name| (name.clone(), Quantity::ZERO)).collect();
        for resource in self.resources.iter().filter(|resource| self.counts(resource)) {
            let objects = list(resource);
            let reads_content = usage::evaluator(resource).is_some();
            for (object, count) in self.samples(resource, &objects) {
                let value = if reads_content { object.value() } else { Value::Null };
                add(&mut used, &multiply(&self.usage_of(resource, &value), count));
            }
        }
        used
    }

    /// Returns the first of the objects with the same usage, and their number. The order stays,
    /// because the first amount gives a sum its notation.
    fn samples<'a>(&self, resource: &str, objects: &'a [Arc<Object>]) -> Vec<(&'a Object, usize)> {
        let classes = usage::evaluator(resource).and_then(|evaluator| evaluator.classes.as_ref());
        let Some(classes) = classes.filter(|_| self.scopes.is_empty()) else {
            return objects.iter().map(|object| (&**object, 1)).collect();
        };

        let only_count = self.limits_only_count(resource);
        let mut samples = Vec::new();
        let mut positions = BTreeMap::new();
        for object in objects {
            let amounts = (!only_count).then(|| classes.field.of(object));
            let class = ((classes.is_finished)(&object.facet), amounts);
            let position = *positions.entry(class).or_insert(samples.len());
            if position == samples.len() {
                samples.push((&**object, 0));
            }
            samples[position].1 += 1;
        }
        samples
    }

    fn limits_only_count(&self, resource: &str) -> bool {
        let mut names = self.hard.keys().filter(|name| usage::resource(name) == Some(resource));
        names.all(|name| name.strip_prefix("count/").unwrap_or(name) == resource)
    }

    /// Whether the quota has the scope `name`, and the object is in all its scopes.
    #[must_use]
    pub fn covers(&self, name: &str, resource: &str, object: &Value) -> bool {
        self.scopes.iter().any(|scope| scope.name == name) && self.is_in_scopes(resource, object)
    }

    /// Whether the quota counts the resource, and the object is in all its scopes.
    fn applies_to(&self, resource: &str, object: &Value) -> bool {
        self.counts(resource) && self.is_in_scopes(resource, object)
    }

    fn is_in_scopes(&self, resource: &str, object: &Value) -> bool {
        let matches = usage::evaluator(resource).and_then(|evaluator| evaluator.matches_scope);
        self.scopes.iter().all(|scope| matches.is_some_and(|matches| matches(scope, object)))
    }

    /// Checks that a new object specifies the resources that the quota limits.
    fn check_specified(&self, object: &ChargedObject<'_>) -> Result<(), String> {
        let evaluator = usage::evaluator(object.resource)
            .filter(|_| self.applies_to(object.resource, object.new));
        let missing = evaluator
            .map(|evaluator| (evaluator.missing_resources)(&self.hard, object.new))
            .unwrap_or_default();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(format!("failed quota: {}: must specify {missing}", self.name))
        }
    }

    /// Returns `status.used`, or recomputes the usage if the status is incomplete.
    fn used(&self, list: ListObjects<'_>) -> Amounts {
        if self.hard.keys().any(|name| !self.recorded.contains_key(name)) {
            return self.compute_usage(list);
        }
        self.hard
            .keys()
            .filter_map(|name| Some((name.clone(), *self.recorded.get(name)?)))
            .collect()
    }

    /// Returns the increase in usage that the changes cause.
    fn increase(&self, objects: &[ChargedObject<'_>]) -> Amounts {
        let mut increase = Amounts::new();
        for change in objects.iter().filter(|change| self.counts(change.resource)) {
            let before =
                change.old.map(|old| self.usage_of(change.resource, old)).unwrap_or_default();
            for (name, amount) in self.usage_of(change.resource, change.new) {
                let grown = amount.minus(before.get(&name).copied().unwrap_or(Quantity::ZERO));
                if !grown.is_negative() && !grown.is_zero() {
                    add(&mut increase, &Amounts::from([(name, grown)]));
                }
            }
        }
        increase
    }

    fn check_limits(&self, used: &Amounts, increase: &Amounts) -> Result<Amounts, String> {
        let mut sum = used.clone();
        add(&mut sum, increase);
        let over = |name: &&String| {
            sum.get(*name).zip(self.hard.get(*name)).is_some_and(|(sum, hard)| sum.exceeds(hard))
        };
        let over: Vec<&String> = increase.keys().filter(over).collect();
        if over.is_empty() {
            return Ok(sum);
        }
        let describe = |amounts: &Amounts| {
            let one = |name: &&String| {
                format!("{name}={}", amounts.get(*name).map_or("0".into(), Quantity::canonical))
            };
            over.iter().map(one).collect::<Vec<_>>().join(",")
        };
        let name = &self.name;
        let requested = describe(increase);
        let used = describe(used);
        let limited = describe(&self.hard);
        Err(format!(
            "exceeded quota: {name}, requested: {requested}, used: {used}, limited: {limited}"
        ))
    }
}

/// Returns one status write for each quota whose usage the objects increase.
///
/// # Errors
/// Kubernetes' message for the first quota that rejects them.
pub fn charge(
    quotas: &[Arc<Object>],
    objects: &[ChargedObject<'_>],
    list: ListObjects<'_>,
) -> Result<Vec<Write>, String> {
    let mut writes = Vec::new();
    for object in quotas {
        let mut value = object.value();
        let quota = Quota::read(&value);
        for new in objects.iter().filter(|change| change.old.is_none()) {
            quota.check_specified(new)?;
        }
        let increase = quota.increase(objects);
        if increase.is_empty() {
            continue;
        }
        // Add to the recorded usage, so that every charge changes the quota. An unchanged quota
        // would keep its revision, and a concurrent recount at that revision could undo the charge.
        let used = quota.check_limits(&quota.used(list), &increase)?;
        set_status(&mut value, &used);
        let body = crate::kinds::body_of_any_size(RESOURCE, &value)
            .map_err(|error| format!("cannot charge quota {}: {error}", object.key.name))?;
        let condition = Condition::Revision(object.revision);
        writes.push(Write { key: object.key.clone(), condition, change: Change::Put(body) });
    }
    Ok(writes)
}

/// Recomputes usage and returns a write for each quota whose status is wrong. This releases the
/// usage of deleted objects.
#[must_use]
pub fn recount(quotas: &[Arc<Object>], list: ListObjects<'_>) -> Vec<Write> {
    let one = |object: &Arc<Object>| {
        let mut value = object.value();
        let counted = Quota::read(&value).compute_usage(list);
        set_status(&mut value, &counted);
        // A quota that cannot be written keeps its old usage, and `charge` reports the error.
        crate::writes::update_if_changed(object, &value).ok()?
    };
    quotas.iter().filter_map(one).collect()
}

/// Returns how many objects like `new` the quotas allow, up to `wanted`, and the reason if they
/// allow fewer.
#[must_use]
pub fn capacity(
    quotas: &[Arc<Object>],
    new: ChargedObject<'_>,
    wanted: usize,
    list: ListObjects<'_>,
) -> (usize, Option<String>) {
    let mut capacity = wanted;
    let mut detail = None;
    for object in quotas {
        let quota = Quota::read(&object.value());
        if let Err(missing) = quota.check_specified(&new) {
            return (0, Some(missing));
        }
        let increase = quota.increase(&[new]);
        if increase.is_empty() {
            continue;
        }
        let used = quota.used(list);
        let left = |(name, each): (&String, &Quantity)| {
            let hard = quota.hard.get(name);
            let used = used.get(name);
            hard.zip(used).map_or(0, |(hard, used)| hard.minus(*used).times(each))
        };
        let left = increase.iter().map(left).min().unwrap_or(capacity);
        if left < capacity {
            capacity = left;
            let mut then = used;
            add(&mut then, &multiply(&increase, capacity));
            detail = quota.check_limits(&then, &increase).err();
        }
    }
    (capacity, detail)
}

fn multiply(each: &Amounts, count: usize) -> Amounts {
    each.iter().map(|(name, amount)| (name.clone(), amount.by(count))).collect()
}

/// Whether no quota counts the objects of a resource.
#[must_use]
pub fn is_exempt(resource: &str) -> bool {
    matches!(strategy_of(resource).quota, QuotaEvaluator::Exempt)
}

/// Whether an update can have changed the usage or the scopes of an object.
#[must_use]
pub fn may_change_usage(old: &Object, new: &Object) -> bool {
    let Some(evaluator) = usage::evaluator(&new.key.resource) else { return false };
    evaluator.classes.as_ref().is_none_or(|classes| {
        old.facet.generation != new.facet.generation
            || (classes.is_finished)(&old.facet) != (classes.is_finished)(&new.facet)
            || classes.field.of(old) != classes.field.of(new)
    })
}

/// Sets `status.used`, and copies `spec.hard` to `status.hard`.
pub fn set_status(quota: &mut Value, used: &Amounts) {
    let shown: Map<String, Value> =
        used.iter().map(|(name, amount)| (name.clone(), amount.canonical().into())).collect();
    let hard = match &quota["spec"]["hard"] {
        Value::Null => json!({}),
        hard => hard.clone(),
    };
    quota["status"] = json!({"hard": hard, "used": shown});
}
