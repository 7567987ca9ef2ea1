//! The nodes on which a CSI driver has space for a new volume (KEP-1472).
use super::objects::{Claim, Class};
use crate::quantity::Quantity;
use crate::selector::LabelSelector;
use crate::typed::storage_v1::{CSIDriver, StorageClass};
use model::object::reader::ObjectReader;
use model::object::{Object, facet};
use std::collections::BTreeMap;

pub(super) const RESOURCE: &str = "csistoragecapacities.storage.k8s.io";

type Label = (Box<str>, Box<str>);

#[derive(Clone, Debug, Default)]
pub(super) struct StorageCapacity {
    /// Each selector is listed under one label that it requires, so a node is compared with few.
    topologies: BTreeMap<Option<Label>, Vec<LabelSelector>>,
    /// The sum of the hashes of their objects.
    pub(super) hash: u128,
}

impl StorageCapacity {
    /// Costs one pass over all CSIStorageCapacities. The space of a claim with a selected node may
    /// be subtracted already, so such a claim is not checked.
    pub(super) fn read(reader: &dyn ObjectReader, claim: &Claim, class: &Class) -> Option<Self> {
        let driver =
            reader.get(CSIDriver::RESOURCE, "", StorageClass::new(&class.value).provisioner())?;
        if CSIDriver::FIELD.spec().storage_capacity().decode(&driver) != true
            || claim.selected_node().is_some()
        {
            return None;
        }

        let mut found = Self::default();
        for object in reader.list(RESOURCE, None) {
            if object.value_at(&["storageClassName"]) != claim.class_name() {
                continue;
            }
            let size = |field| Quantity::parse(object.value_at(&[field]).as_str()?).ok();
            let size = size("maximumVolumeSize").or_else(|| size("capacity"));
            let topology = object.value_at(&["nodeTopology"]);
            if size.is_some_and(|size| size.thousandths() >= claim.request().thousandths())
                && topology.is_object()
                && let Ok(selector) = LabelSelector::of(&topology)
            {
                let label = facet::labels(&topology["matchLabels"]).first().cloned();
                found.topologies.entry(label).or_default().push(selector);
                found.hash = found.hash.wrapping_add(object.hash);
            }
        }
        Some(found)
    }

    pub(super) fn allows(&self, node: &Object) -> bool {
        let labels = node.facet.labels.iter().cloned().map(Some).chain([None]);
        labels
            .filter_map(|label| self.topologies.get(&label))
            .flatten()
            .any(|selector| selector.matches(&node.facet))
    }
}
