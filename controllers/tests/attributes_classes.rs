//! Tests of the protection of VolumeAttributesClasses.
use crate::cluster::Cluster;
use api::admission::storage_object_in_use_protection::CLASS;
use api::kinds::storage::volume_attributes_class::STRATEGY;
use serde_json::json;

#[test]
fn a_deleted_class_stays_while_a_volume_names_it() {
    let mut cluster = Cluster::new(0);
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"},
        "spec": {"volumeAttributesClassName": "used"},
    });
    cluster.create("persistentvolumes", volume);
    for name in ["used", "unused"] {
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass",
            "metadata": {"name": name, "finalizers": [CLASS]},
        });
        cluster.create(STRATEGY.resource, class);
        cluster.delete(STRATEGY.resource, "", name, "");
        cluster.settle();
        assert_eq!(cluster.get(STRATEGY.resource, "", name).is_some(), name == "used");
    }
    cluster.delete("persistentvolumes", "", "v", "");
    cluster.settle();
    assert_eq!(cluster.get(STRATEGY.resource, "", "used"), None);
}
