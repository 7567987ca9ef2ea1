//! The plug-ins that copy from other objects, or name them in a refusal. A user who may not read
//! those objects must not learn about them from a preview.
use api::admission::request::Plugin;
use api::admission::{
    default_ingress_class, default_storage_class, persistent_volume_claim_resize,
    pod_topology_labels, priority, runtime_class, service_account,
};

/// Each plug-in, with the resource that it reads.
pub(crate) const LOOKUPS: [(&Plugin, &str); 7] = [
    (&service_account::PLUGIN, "serviceaccounts"),
    (&priority::PLUGIN, "priorityclasses.scheduling.k8s.io"),
    (&default_storage_class::PLUGIN, "storageclasses.storage.k8s.io"),
    (&persistent_volume_claim_resize::PLUGIN, "storageclasses.storage.k8s.io"),
    (&runtime_class::PLUGIN, "runtimeclasses.node.k8s.io"),
    (&default_ingress_class::PLUGIN, "ingressclasses.networking.k8s.io"),
    (&pod_topology_labels::PLUGIN, "nodes"),
];
