//! Sets the rules of each ClusterRole that has an `aggregationRule` to the union of the selected
//! roles' rules (upstream: `clusterroleaggregation`).
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use api::rbac::CLUSTER_ROLES;
use api::rbac::aggregation::{selectors, union};
use api::typed::rbac_v1::ClusterRole;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use std::collections::BTreeSet;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "cluster_role", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    if &*event.object.key.resource == CLUSTER_ROLES { all(view) } else { Vec::new() }
}

fn all(view: &View) -> Vec<Key> {
    let roles = view.list(CLUSTER_ROLES, None).filter(|role| may_aggregate(role));
    roles.map(|role| role.key.clone()).collect()
}

/// Searches the role's text, which avoids decoding every role. `decide` ignores false matches.
fn may_aggregate(role: &Object) -> bool {
    std::str::from_utf8(&role.bytes).is_ok_and(|text| text.contains("\"aggregationRule\""))
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(role) = view.get_key(key) else { return Ok(Decision::idle()) };
    let mut value = role.value();
    let Some(selectors) = selectors(&value) else { return Ok(Decision::idle()) };
    let selected = selectors.iter().flat_map(|selector| {
        let others = view.list(CLUSTER_ROLES, None).filter(|other| other.key != *key);
        others.filter(|other| selector.matches(&other.facet))
    });
    let mut seen = BTreeSet::new();
    let rules = union(selected.filter(|other| seen.insert(other.uid)).map(|other| other.value()));
    if ClusterRole::new(&value).rules().as_slice() == rules {
        return Ok(Decision::idle());
    }
    ClusterRole::FIELD.rules().set(&mut value, rules);
    Ok(Decision::one(replace(role, &value)?.into_iter().collect(), ""))
}
