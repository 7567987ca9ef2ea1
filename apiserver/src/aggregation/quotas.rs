//! Recounts the objects of an aggregated API server for ResourceQuotas. As in Kubernetes, that
//! server's own admission charges and refuses new ones.
use super::objects::{Collection, Item, update_status};
use crate::server::ApiServer;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::quantity::Quantity;
use api::typed::core_v1::ResourceQuota;
use std::collections::BTreeMap;
use store::view::View;

/// `view` is older than the list, so a later charge makes the write fail.
pub(super) async fn recount(
    server: &ApiServer,
    view: &View,
    collection: &Collection,
    listed: &[Item],
) {
    let resource = format!("{}.{}", collection.plural, collection.api.group);
    if view.get(DEFINITIONS, "", &resource).is_some() {
        return;
    }
    let name = format!("count/{resource}");
    let mut counts = BTreeMap::new();
    for item in listed {
        *counts.entry(item.metadata().namespace()).or_insert(0) += 1;
    }
    let hard = ResourceQuota::FIELD.spec().hard();
    let quotas = view.list(ResourceQuota::RESOURCE, None);
    let counting: Vec<_> = quotas.filter(|one| hard.decode(one).get(&name).is_some()).collect();
    for quota in counting {
        let count = Quantity::of(counts.get(&*quota.key.namespace).copied().unwrap_or(0));
        let mut new = quota.value();
        ResourceQuota::FIELD.status().used().insert(&mut new, &name, count.canonical());
        update_status(server, "resourcequota-controller", "/api/v1", quota, &new).await;
    }
}
