//! The requests of a pod that is resized in place (KEP-1287). A container counts with the larger of
//! the requests in its spec and in its status, or with the status alone if the node has found the
//! resize infeasible.
use api::kinds::core::pod::conditions::POD_RESIZE_PENDING;
use api::kinds::core::pod::resources::{amounts, container_requests};
use api::quantity::Amounts;
use api::typed::core_v1::{
    Container, ContainerStatus, Pod, PodCondition, PodStatus, ResourceRequirements,
};
use api::typed::{FromJson, List};
use model::object::{Object, raw};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// What a node has allocated to a pod's containers.
#[derive(PartialEq)]
pub(crate) struct Allocation<'a> {
    infeasible: bool,
    /// The JSON of the allocated and the applied requests, by the JSON of the container's name.
    containers: BTreeMap<&'a [u8], [Option<&'a [u8]>; 2]>,
}

impl<'a> Allocation<'a> {
    /// Reads the allocation from the pod's status. Returns `None`, without reading the JSON, for a
    /// pod whose spec has never changed.
    pub(crate) fn of(pod: &'a Object) -> Option<Self> {
        // A deletion raises the generation too.
        if pod.facet.generation <= 1 + u64::from(pod.facet.deleting.is_some()) {
            return None;
        }
        let status = raw::get(&pod.bytes, &Pod::FIELD.status())?;
        let lists =
            [PodStatus::FIELD.container_statuses(), PodStatus::FIELD.init_container_statuses()]
                .into_iter()
                .filter_map(|list| raw::get(status, &list));
        let containers: BTreeMap<_, _> =
            lists.flat_map(raw::items).filter_map(reported_requests).collect();
        let conditions = Pod::FIELD.status().conditions().decode(pod);
        let infeasible = List::<PodCondition<'_>>::from_json(&conditions).iter().any(|condition| {
            condition.r#type() == POD_RESIZE_PENDING && condition.reason() == "Infeasible"
        });
        (!containers.is_empty()).then_some(Self { infeasible, containers })
    }

    /// Returns the JSON of the pod's template with the requests that count.
    pub(super) fn apply(&self, pod: &Object, template: &[u8]) -> Option<Vec<u8>> {
        let mut template = model::json::value(template)?;
        for list in [Pod::FIELD.spec().containers(), Pod::FIELD.spec().init_containers()] {
            let originals = raw::items(raw::get(&pod.bytes, &list).unwrap_or_default());
            for (container, original) in list.items_mut(&mut template).iter_mut().zip(originals) {
                let name = raw::get(original, &Container::FIELD.name());
                let Some(allocated) = name.and_then(|name| self.containers.get(name)) else {
                    continue;
                };
                let allocated = allocated
                    .iter()
                    .filter_map(|json| model::json::value((*json)?))
                    .map(|list| amounts(&list));
                let desired = (!self.infeasible).then(|| container_requests(container));
                let requests = largest(allocated.chain(desired));
                Container::FIELD.resources().set(container, json!({"requests": requests}));
            }
        }
        serde_json::to_vec(&template).ok()
    }
}

/// Returns the JSON of the name in a container's status, and that of its allocated and its applied
/// requests. Returns `None` if the status has no resources.
fn reported_requests(container: &[u8]) -> Option<(&[u8], [Option<&[u8]>; 2])> {
    let resources = raw::get(container, &ContainerStatus::FIELD.resources())?;
    let applied = raw::get(resources, &ResourceRequirements::FIELD.requests());
    let allocated = raw::get(container, &ContainerStatus::FIELD.allocated_resources());
    Some((raw::get(container, &ContainerStatus::FIELD.name())?, [allocated, applied]))
}

/// Returns a ResourceList with the largest amount of each resource.
fn largest(lists: impl Iterator<Item = Amounts>) -> Value {
    let mut largest: BTreeMap<String, i64> = BTreeMap::new();
    for (name, amount) in lists.flatten() {
        let known = largest.entry(name).or_default();
        *known = amount.thousandths().max(*known);
    }
    largest.into_iter().map(|(name, thousandths)| (name, format!("{thousandths}m"))).collect()
}
