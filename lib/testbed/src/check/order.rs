//! The order in which the objects are sent, so that the order of the files does not matter. Helm
//! and kustomize sort their objects in the same way.
use api::codec::manifests::Manifest;
use api::unstructured::text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The objects that others cannot exist without.
    Foundation,
    /// The objects that admission looks up.
    Settings,
    Others,
    /// A policy takes effect some time after its creation, so nobody can rely on it for the objects
    /// that are deployed with it. A policy of a chart is often meant to guard the chart's objects.
    Policies,
}

impl Stage {
    pub(super) const ALL: [Self; 4] =
        [Self::Foundation, Self::Settings, Self::Others, Self::Policies];

    pub(super) fn of(manifest: &Manifest) -> Self {
        let version = text(&manifest.value, "apiVersion");
        let group = version.split_once('/').map_or("", |(group, _)| group);
        match (group, text(&manifest.value, "kind")) {
            ("", "Namespace") | ("apiextensions.k8s.io" | "apiregistration.k8s.io", _) => {
                Self::Foundation
            }
            ("", "ServiceAccount" | "LimitRange" | "ResourceQuota")
            | ("networking.k8s.io", "IngressClass")
            | ("scheduling.k8s.io" | "node.k8s.io" | "storage.k8s.io", _) => Self::Settings,
            ("admissionregistration.k8s.io", _) => Self::Policies,
            _ => Self::Others,
        }
    }
}
