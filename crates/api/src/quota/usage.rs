//! Maps the names in a quota to kinds, and computes the usage of one object with its kind's `QuotaEvaluator`.
use crate::kinds::core::pod;
use crate::kinds::strategy::{QuotaEvaluator, Strategy};
use crate::kinds::{STRATEGIES, strategy_of};
use crate::quantity::{Amounts, Quantity};
use serde_json::Value;
use std::sync::LazyLock;

/// The few kinds that have quota names other than `count/<resource>`.
static NAMED: LazyLock<Vec<&Strategy>> = LazyLock::new(|| {
    let named = |strategy: &&Strategy| !matches!(strategy.quota, QuotaEvaluator::Exempt | QuotaEvaluator::Count);
    STRATEGIES.iter().copied().filter(named).collect()
});

/// Returns the resource whose objects count under `name`, or `None` if that resource is exempt.
pub(super) fn resource(name: &str) -> Option<&str> {
    if let Some(resource) = name.strip_prefix("count/") {
        return (!matches!(strategy_of(resource).quota, QuotaEvaluator::Exempt)).then_some(resource);
    }
    let tracking = NAMED.iter().find(|strategy| match strategy.quota {
        QuotaEvaluator::Usage { tracks, .. } => tracks(name),
        _ => strategy.resource == name,
    });
    Some(tracking.map_or(pod::STRATEGY.resource, |strategy| strategy.resource))
}

/// Whether usage depends on the content of the objects, and not only on their number.
pub(super) fn depends_on_content(resource: &str) -> bool {
    matches!(strategy_of(resource).quota, QuotaEvaluator::Usage { .. })
}

/// Returns the usage of one object. `object` is read only if `depends_on_content(resource)`.
pub(super) fn usage(resource: &str, object: &Value) -> Amounts {
    let mut total = Amounts::from([(format!("count/{resource}"), Quantity::of(1))]);
    match strategy_of(resource).quota {
        QuotaEvaluator::Exempt => total.clear(),
        QuotaEvaluator::Count => {}
        QuotaEvaluator::CountWithAlias => _ = total.insert(resource.to_owned(), Quantity::of(1)),
        QuotaEvaluator::Usage { usage, .. } => usage(object, &mut total),
    }
    total
}
