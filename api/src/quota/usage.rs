//! Maps the names in a quota to kinds, and computes the usage of one object with its kind's
//! `QuotaEvaluator`.
use crate::kinds::core::pod;
use crate::kinds::strategy::{QuotaEvaluator, Strategy, UsageEvaluator};
use crate::kinds::{STRATEGIES, strategy_of};
use crate::quantity::{Amounts, Quantity};
use serde_json::Value;
use std::sync::LazyLock;

/// The few kinds that have quota names other than `count/<resource>`.
static NAMED: LazyLock<Vec<&Strategy>> = LazyLock::new(|| {
    let named = |strategy: &&Strategy| {
        !matches!(strategy.quota, QuotaEvaluator::Exempt | QuotaEvaluator::Count)
    };
    STRATEGIES.iter().copied().filter(named).collect()
});

/// Returns the resource whose objects count under `name`, or `None` if that resource is exempt.
pub(super) fn resource(name: &str) -> Option<&str> {
    if let Some(resource) = name.strip_prefix("count/") {
        return (!matches!(strategy_of(resource).quota, QuotaEvaluator::Exempt))
            .then_some(resource);
    }
    let tracking = NAMED.iter().find(|strategy| match strategy.quota {
        QuotaEvaluator::Usage(evaluator) => (evaluator.tracks)(name),
        _ => strategy.resource == name,
    });
    Some(tracking.map_or(pod::STRATEGY.resource, |strategy| strategy.resource))
}

/// Returns the kind's evaluator, or `None` if only the number of its objects counts.
pub(super) fn evaluator(resource: &str) -> Option<&'static UsageEvaluator> {
    match NAMED.iter().find(|strategy| strategy.resource == resource)?.quota {
        QuotaEvaluator::Usage(evaluator) => Some(evaluator),
        _ => None,
    }
}

/// Returns the usage of one object. `object` is read only if the kind has an evaluator.
pub(super) fn usage(resource: &str, object: &Value) -> Amounts {
    let mut total = Amounts::from([(format!("count/{resource}"), Quantity::of(1))]);
    match strategy_of(resource).quota {
        QuotaEvaluator::Exempt => total.clear(),
        QuotaEvaluator::Count => {}
        QuotaEvaluator::CountWithAlias => {
            total.insert(resource.to_owned(), Quantity::of(1));
        }
        QuotaEvaluator::Usage(evaluator) => (evaluator.usage)(object, &mut total),
    }
    total
}
