//! The objects that a pod refers to, all in its own namespace (Kubernetes: `VisitPodSecretNames`
//! and its relatives).
//!
//! The node authorizer, the objects sent to a node, admission, the scheduler and storage protection
//! all use these lists. A name is returned once for each reference.
use crate::unstructured::elements;
use model::object::cursor::JsonCursor;
use model::object::key::Key;
use model::object::{Object, raw};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The annotation of a mirror pod, which a node creates to show a static pod in the API.
pub const MIRROR: &str = "kubernetes.io/config.mirror";

/// A PersistentVolumeClaim that a pod mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeClaim<'a> {
    pub name: Cow<'a, str>,
    /// The claim of a generic ephemeral volume, named `<pod>-<volume>` (KEP-1698).
    pub ephemeral: bool,
}

/// A node can create mirror pods itself, so their references must never give it access to an
/// object.
#[must_use]
pub fn is_mirror(pod: &Value) -> bool {
    pod["metadata"]["annotations"].get(MIRROR).is_some()
}

/// Decodes the parts of a stored pod that [`needed_by_node`] reads, and its RuntimeClass.
#[must_use]
pub fn excerpt(pod: &Object) -> Value {
    let container = |cursor: &mut JsonCursor<'_>| {
        cursor.object(|name, cursor| match name {
            "envFrom" => cursor.decode(),
            "env" => {
                let variables = raw::items(cursor.skip()?);
                let referring = variables.filter(|one| raw::get(one, &["valueFrom"]).is_some());
                referring.map(model::json::value).collect()
            }
            _ => cursor.omit(),
        })
    };
    let excerpt = JsonCursor::new(&pod.bytes).object(|name, cursor| match name {
        "metadata" => cursor.object(|name, cursor| match name {
            "annotations" | "name" | "namespace" => cursor.decode(),
            _ => cursor.omit(),
        }),
        "spec" => cursor.object(|name, cursor| match name {
            "containers" | "ephemeralContainers" | "initContainers" => cursor.list(container),
            "imagePullSecrets" | "runtimeClassName" | "volumes" => cursor.decode(),
            _ => cursor.omit(),
        }),
        _ => cursor.omit(),
    });
    excerpt.unwrap_or_else(|| pod.value())
}

/// Returns the Secrets, ConfigMaps and PersistentVolumeClaims that the pod's node needs and may
/// read.
#[must_use]
pub fn needed_by_node(pod: &Value) -> BTreeSet<Key> {
    if is_mirror(pod) {
        return BTreeSet::new();
    }
    let namespace = pod["metadata"]["namespace"].as_str().unwrap_or_default();
    let secrets = secrets(pod).map(|name| Key::new("secrets", namespace, name));
    let config_maps = config_maps(pod).map(|name| Key::new("configmaps", namespace, name));
    let claims =
        volume_claims(pod).map(|claim| Key::new("persistentvolumeclaims", namespace, &claim.name));
    secrets.chain(config_maps).chain(claims).collect()
}

/// Returns the names of the Secrets in environment variables, volumes and `imagePullSecrets`.
pub fn secrets(pod: &Value) -> impl Iterator<Item = &str> {
    let sources = volumes(pod).filter_map(Value::as_object).flatten();
    let mounted = sources.filter_map(|(source_type, source)| match source_type.as_str() {
        "secret" | "azureFile" => non_empty(&source["secretName"]),
        "csi" => name(&source["nodePublishSecretRef"]),
        "cephfs" | "cinder" | "flexVolume" | "iscsi" | "rbd" | "scaleIO" | "storageos" => {
            name(&source["secretRef"])
        }
        _ => None,
    });
    let projected = projected_sources(pod).map(|source| &source["secret"]);
    let references = environment(pod, "secretRef", "secretKeyRef").chain(projected);
    references.chain(elements(&pod["spec"]["imagePullSecrets"])).filter_map(name).chain(mounted)
}

/// Returns the names of the ConfigMaps in environment variables and volumes.
pub fn config_maps(pod: &Value) -> impl Iterator<Item = &str> {
    let mounted = volumes(pod).chain(projected_sources(pod)).map(|source| &source["configMap"]);
    environment(pod, "configMapRef", "configMapKeyRef").chain(mounted).filter_map(name)
}

/// Returns the pod's PersistentVolumeClaims in the order of its volumes.
pub fn volume_claims(pod: &Value) -> impl Iterator<Item = VolumeClaim<'_>> {
    volumes(pod).filter_map(|volume| {
        if volume["ephemeral"].is_object() {
            let name = format!("{}-{}", name(&pod["metadata"])?, name(volume)?);
            return Some(VolumeClaim { name: name.into(), ephemeral: true });
        }
        let name = non_empty(&volume["persistentVolumeClaim"]["claimName"])?;
        Some(VolumeClaim { name: name.into(), ephemeral: false })
    })
}

/// Returns the names of the ResourceClaims in the spec, and of the generated ones that the status
/// records.
pub fn resource_claims(pod: &Value) -> impl Iterator<Item = &str> {
    let status = &pod["status"];
    let claims = elements(&pod["spec"]["resourceClaims"])
        .iter()
        .chain(elements(&status["resourceClaimStatuses"]));
    claims
        .chain([&status["extendedResourceClaimStatus"]])
        .filter_map(|claim| non_empty(&claim["resourceClaimName"]))
}

/// Whether a projected volume refers to ClusterTrustBundles, by name or by selector.
#[must_use]
pub fn uses_cluster_trust_bundles(pod: &Value) -> bool {
    projected_sources(pod).any(|source| source["clusterTrustBundle"].is_object())
}

/// Returns the field `env_from` of each `envFrom` item and `value_from` of each variable, in all
/// containers.
fn environment<'a>(
    pod: &'a Value,
    env_from: &'a str,
    value_from: &'a str,
) -> impl Iterator<Item = &'a Value> {
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    lists.into_iter().flat_map(move |list| elements(&pod["spec"][list])).flat_map(
        move |container| {
            let sources =
                elements(&container["envFrom"]).iter().map(move |source| &source[env_from]);
            sources.chain(
                elements(&container["env"])
                    .iter()
                    .map(move |variable| &variable["valueFrom"][value_from]),
            )
        },
    )
}

fn volumes(pod: &Value) -> impl Iterator<Item = &Value> {
    elements(&pod["spec"]["volumes"]).iter()
}

fn projected_sources(pod: &Value) -> impl Iterator<Item = &Value> {
    volumes(pod).flat_map(|volume| elements(&volume["projected"]["sources"]))
}

fn name(reference: &Value) -> Option<&str> {
    non_empty(&reference["name"])
}

fn non_empty(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_kind_of_reference_is_found() {
        let pod = json!({
            "metadata": {"namespace": "ns", "name": "p"},
            "spec": {
                "initContainers": [{
                    "envFrom": [{"configMapRef": {"name": "c1"}}, {"secretRef": {"name": "s1"}}]
                }],
                "containers": [{
                    "env": [
                        {"name": "A", "valueFrom": {"configMapKeyRef": {"name": "c2", "key": "k"}}},
                        {"name": "B", "valueFrom": {"secretKeyRef": {"name": "s2", "key": "k"}}},
                        {"name": "C", "value": "plain"},
                    ]
                }],
                "ephemeralContainers": [{"envFrom": [{"configMapRef": {"name": "c3"}}]}],
                "volumes": [
                    {"name": "a", "configMap": {"name": "c4"}},
                    {"name": "b", "secret": {"secretName": "s3"}},
                    {
                        "name": "c",
                        "projected": {
                            "sources": [
                                {"configMap": {"name": "c5"}},
                                {"secret": {"name": "s4"}},
                                {"serviceAccountToken": {}},
                            ]
                        },
                    },
                    {"name": "d", "persistentVolumeClaim": {"claimName": "v1"}},
                    {"name": "e", "emptyDir": {}},
                ],
                "imagePullSecrets": [{"name": "s5"}, {}],
            },
        });
        let named: Vec<String> = needed_by_node(&pod).iter().map(ToString::to_string).collect();
        let expected = [
            "configmaps/ns/c1",
            "configmaps/ns/c2",
            "configmaps/ns/c3",
            "configmaps/ns/c4",
            "configmaps/ns/c5",
            "persistentvolumeclaims/ns/v1",
            "secrets/ns/s1",
            "secrets/ns/s2",
            "secrets/ns/s3",
            "secrets/ns/s4",
            "secrets/ns/s5",
        ];
        assert_eq!(named, expected);

        let mut pod = pod;
        pod["apiVersion"] = "v1".into();
        pod["kind"] = "Pod".into();
        let body = crate::kinds::body("pods", &pod).expect("a body");
        let key = Key::new("pods", "ns", "p");
        let stored = body.join(key, model::object::Uid(1), Default::default(), Default::default());
        let excerpt = excerpt(&stored);
        assert_eq!(needed_by_node(&excerpt), needed_by_node(&pod));
        assert!(!excerpt.to_string().contains("plain"));
    }

    #[test]
    fn a_malformed_pod_has_no_references() {
        for pod in [
            json!(null),
            json!({"spec": 7}),
            json!({"spec": {"containers": {"a": 1}, "volumes": [3]}}),
        ] {
            assert!(needed_by_node(&pod).is_empty());
        }
    }

    #[test]
    fn a_node_needs_ephemeral_claims_and_driver_secrets_except_for_a_mirror_pod() {
        let mut pod = json!({"metadata": {"namespace": "ns", "name": "p"}, "spec": {"volumes": [
            {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {}}},
            {"name": "a", "csi": {"nodePublishSecretRef": {"name": "csi"}}},
            {"name": "b", "rbd": {"secretRef": {"name": "rbd"}}},
            {"name": "c", "azureFile": {"secretName": "azure"}}]}});
        let needed: Vec<String> = needed_by_node(&pod).iter().map(ToString::to_string).collect();
        assert_eq!(
            needed,
            [
                "persistentvolumeclaims/ns/p-scratch",
                "secrets/ns/azure",
                "secrets/ns/csi",
                "secrets/ns/rbd"
            ]
        );
        pod["metadata"]["annotations"] = json!({MIRROR: ""});
        assert!(needed_by_node(&pod).is_empty());
    }
}
