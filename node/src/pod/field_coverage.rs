//! Tests that no field of a pod's spec is ignored silently. The node or another component reads it,
//! or `api/data/unimplemented.tsv` lists it and the client gets a warning.
use super::spec::{
    Container, ContainerPort, DnsConfig, EmptyDir, Handler, HttpGet, Lifecycle, PodSecurityContext,
    PodSpec, SecurityContext, VolumeMount,
};
use serde::de::value::Error;
use serde::de::{Deserialize, Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;
use std::collections::BTreeSet;

/// Fields that the node does not read, and the component that does.
const ELSEWHERE: [(&str, &str); 15] = [
    ("spec.affinity", "the scheduler"),
    ("spec.automountServiceAccountToken", "admission, which adds the volume"),
    ("spec.nodeSelector", "the scheduler"),
    ("spec.os", "validation; nodes are Linux"),
    ("spec.preemptionPolicy", "the scheduler"),
    ("spec.priorityClassName", "admission, which sets the priority"),
    ("spec.schedulerName", "the scheduler"),
    ("spec.schedulingGates", "the scheduler"),
    ("spec.schedulingGroup", "the scheduler"),
    ("spec.securityContext.seLinuxChangePolicy", "none: the node refuses SELinux labels"),
    ("spec.securityContext.windowsOptions", "validation; nodes are Linux"),
    ("spec.containers[].securityContext.windowsOptions", "validation; nodes are Linux"),
    ("spec.serviceAccount", "the API server, which copies it to serviceAccountName"),
    ("spec.tolerations", "the scheduler and the node controller"),
    ("spec.topologySpreadConstraints", "the scheduler"),
];

/// Fields that the node reads only to refuse the pod. The client gets a warning on creation.
const REFUSED: [&str; 2] =
    ["spec.securityContext.seLinuxOptions", "spec.containers[].securityContext.seLinuxOptions"];

/// Collects the field names that serde reads for a struct.
#[derive(Default)]
struct FieldNames(Vec<&'static str>);

impl<'de> Deserializer<'de> for &mut FieldNames {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("no struct"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Error> {
        self.0 = fields.to_vec();
        Err(Error::custom("only the names are wanted"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier
        ignored_any
    }
}

fn read_by_node<'de, T: Deserialize<'de>>() -> Vec<&'static str> {
    let mut names = FieldNames::default();
    // Deserialization always fails, after it has recorded the names.
    let _ = T::deserialize(&mut names);
    names.0
}

#[test]
fn each_pod_field_has_an_effect_or_a_warning() {
    let warned: Vec<&str> = api::unimplemented::fields("pods").collect();
    let below = |field: &str, path: &str| {
        field.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let mut used = BTreeSet::new();
    // Each row has a message of the API's schema, its path in a pod, and the fields that the node
    // decodes. `ELSEWHERE` lists the fields that the node need not read.
    for (message, parent, read) in [
        ("PodSpec", "spec", read_by_node::<PodSpec>()),
        ("PodSecurityContext", "spec.securityContext", read_by_node::<PodSecurityContext>()),
        ("Container", "spec.containers[]", read_by_node::<Container>()),
        ("EphemeralContainer", "spec.ephemeralContainers[]", read_by_node::<Container>()),
        ("EphemeralContainerCommon", "spec.ephemeralContainers[]", read_by_node::<Container>()),
        ("Lifecycle", "spec.containers[].lifecycle", read_by_node::<Lifecycle>()),
        ("LifecycleHandler", "spec.containers[].lifecycle.preStop", read_by_node::<Handler>()),
        ("ContainerPort", "spec.containers[].ports[]", read_by_node::<ContainerPort>()),
        ("HTTPGetAction", "spec.containers[].livenessProbe.httpGet", read_by_node::<HttpGet>()),
        ("PodDNSConfig", "spec.dnsConfig", read_by_node::<DnsConfig>()),
        ("EmptyDirVolumeSource", "spec.volumes[].emptyDir", read_by_node::<EmptyDir>()),
        ("SecurityContext", "spec.containers[].securityContext", read_by_node::<SecurityContext>()),
        ("VolumeMount", "spec.containers[].volumeMounts[]", read_by_node::<VolumeMount>()),
    ] {
        assert!(!read.is_empty(), "{message} is no struct to serde");
        let known =
            api::schema::structure::message(&format!("api.core.v1.{message}")).expect("a message");
        // A field without a name is an inlined message, which has its own row above.
        for field in known.fields.iter().filter(|field| !field.name.is_empty()) {
            let path = format!("{parent}.{}", field.name);
            let acted =
                read.contains(&field.name) || ELSEWHERE.iter().any(|(name, _)| *name == path);
            let known = acted || warned.iter().any(|field| below(field, &path));
            assert!(known, "{path} has no effect: add it to unimplemented.tsv or to ELSEWHERE");
            assert!(
                !acted || !warned.contains(&path.as_str()) || REFUSED.contains(&path.as_str()),
                "{path} has an effect: remove its line in unimplemented.tsv"
            );
            used.insert(path);
        }
    }
    let stale: Vec<&&str> =
        ELSEWHERE.iter().map(|(name, _)| name).filter(|name| !used.contains(**name)).collect();
    assert!(stale.is_empty(), "no such fields: {stale:?}");
}
