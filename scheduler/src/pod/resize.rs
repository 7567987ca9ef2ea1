//! The requests of a pod that is resized in place (KEP-1287). A container counts with the larger of
//! the requests in its spec and in its status, or with the status alone if the node has found the
//! resize infeasible.
use api::kinds::core::pod::conditions::POD_RESIZE_PENDING;
use api::kinds::core::pod::resources::{amounts, container_requests};
use api::quantity::Amounts;
use api::unstructured::{list, set};
use model::object::{Object, raw};
use serde_json::Value;
use std::collections::BTreeMap;

/// What a node has allocated to a pod's containers.
#[derive(PartialEq)]
pub(crate) struct Allocation<'a> {
    infeasible: bool,
    /// The JSON of the allocated and the applied requests, by the JSON of the container's name.
    containers: BTreeMap<&'a [u8], [Option<&'a [u8]>; 2]>,
}

impl<'a> Allocation<'a> {
    /// Returns `None`, without reading the JSON, for a pod whose spec has never changed.
    pub(crate) fn of(pod: &'a Object) -> Option<Self> {
        // A deletion raises the generation too.
        if pod.facet.generation <= 1 + u64::from(pod.facet.deleting.is_some()) {
            return None;
        }
        let status = raw::get(&pod.bytes, &["status"])?;
        let lists = ["containerStatuses", "initContainerStatuses"]
            .into_iter()
            .filter_map(|list| raw::get(status, &[list]));
        let read = |container| {
            let applied = raw::get(raw::get(container, &["resources"])?, &["requests"]);
            Some((
                raw::get(container, &["name"])?,
                [raw::get(container, &["allocatedResources"]), applied],
            ))
        };
        let containers: BTreeMap<_, _> = lists.flat_map(raw::items).filter_map(read).collect();
        let conditions = pod.value_at(&["status", "conditions"]);
        let infeasible = list(&conditions, "").iter().any(|condition| {
            condition["type"] == POD_RESIZE_PENDING && condition["reason"] == "Infeasible"
        });
        (!containers.is_empty()).then_some(Self { infeasible, containers })
    }

    /// Returns the JSON of the pod's template with the requests that count.
    pub(super) fn apply(&self, pod: &Object, template: &[u8]) -> Option<Vec<u8>> {
        let mut template = model::json::value(template)?;
        for list in ["containers", "initContainers"] {
            let originals = raw::items(raw::get(&pod.bytes, &["spec", list]).unwrap_or_default());
            for (container, original) in
                template["spec"][list].as_array_mut().into_iter().flatten().zip(originals)
            {
                let Some(held) =
                    raw::get(original, &["name"]).and_then(|name| self.containers.get(name))
                else {
                    continue;
                };
                let held = held
                    .iter()
                    .filter_map(|json| model::json::value((*json)?))
                    .map(|list| amounts(&list));
                let requests =
                    largest(held.chain((!self.infeasible).then(|| container_requests(container))));
                set(container, &["resources"], Value::from_iter([("requests", requests)]));
            }
        }
        serde_json::to_vec(&template).ok()
    }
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
