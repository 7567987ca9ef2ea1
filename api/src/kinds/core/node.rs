//! Node: a machine that runs pods.
use crate::kinds::conditions;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::selectable_fields::{SelectableField, scalar_or};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::quantity;
use crate::table::cells;
use crate::table::column::Column;
use crate::typed::ConditionStatus;
use crate::typed::core_v1::{Node, NodeCondition, NodeSpec};
use crate::unstructured::{items, text};
use crate::validation::annotations::AnnotationRule;
use crate::validation::checks::{invalid_each, one_of, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names, resources};
use core::net::IpAddr;
use model::object::{Object, raw};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The annotation with the address of a node whose cloud-controller-manager writes the Node's
/// addresses.
pub const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";
/// The annotation with the addresses of `--node-external-ip`, separated by commas. The agent serves
/// load balancers on these, and not on an ExternalIP that a cloud has written.
pub const EXTERNAL_IPS: &str = "rutter.dev/external-ips";

/// Names the join by which the Node's machine came: `TOKEN-ID@SECONDS`.
pub const JOIN_ANNOTATION: &str = "rutter.dev/join";
/// Marks a Node whose agent connects over link, so that its session is its heartbeat.
pub const LINK_ANNOTATION: &str = "rutter.dev/link";

/// The condition that is true while a node cannot enforce the NetworkPolicies of its pods.
pub const POLICY_UNAVAILABLE: &str = "NetworkPolicyUnavailable";

/// Sets the standard conditions of a node that no longer reports to Unknown, as Kubernetes' node
/// lifecycle controller does. `now` is RFC 3339.
pub fn set_unknown(node: &mut Value, message: &str, now: &str) {
    if Node::new(node).status().conditions().iter().all(|condition| condition.r#type() != "Ready") {
        Node::FIELD.status().conditions().push(node, json!({"type": "Ready"}));
    }

    for kind in ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"] {
        let mut conditions = Node::FIELD.status().conditions().items_mut(node).iter_mut();
        if let Some(condition) = conditions.find(|found| NodeCondition::new(found).r#type() == kind)
            && NodeCondition::new(condition).status() != ConditionStatus::Unknown
        {
            let fields = NodeCondition::FIELD;
            fields.status().set(condition, ConditionStatus::Unknown);
            fields.reason().set(condition, "NodeStatusUnknown");
            fields.message().set(condition, message);
            fields.last_transition_time().set(condition, now);
        }
    }
}

/// Returns the pod CIDRs of a node without decoding it, for callers that read all nodes.
pub fn pod_cidrs(node: &Object) -> impl Iterator<Item = &[u8]> {
    let spec = raw::get(&node.bytes, &Node::FIELD.spec()).unwrap_or_default();
    let quoted = raw::items(raw::get(spec, &NodeSpec::FIELD.pod_cidrs()).unwrap_or_default())
        .chain(raw::get(spec, &NodeSpec::FIELD.pod_cidr()));
    quoted
        .filter_map(|range| range.strip_prefix(b"\"")?.strip_suffix(b"\""))
        .filter(|range| !range.is_empty())
}

/// Whether `address` is in a pod CIDR of `node`.
#[must_use]
pub fn has_pod_address(node: &Object, address: IpAddr) -> bool {
    // Stored JSON is UTF-8, and validation has checked the ranges.
    let mut ranges =
        pod_cidrs(node).filter_map(|range| ip::parse_cidr(str::from_utf8(range).ok()?));
    ranges.any(|(first, bits)| {
        first.is_ipv4() == address.is_ipv4()
            && ip::network_address(first, bits) == ip::network_address(address, bits)
    })
}

pub const STRATEGY: Strategy = Strategy {
    resource: "nodes",
    default: |_, object| default(object),
    reset_fields: |request, object| keep_join(request.old.unwrap_or(&Value::Null), object),
    update_unmanaged_fields: keep_join,
    warnings: |node| {
        let warning = "spec.externalID: this field is deprecated, and is unused by Kubernetes";
        Vec::from_iter(node["spec"].get("externalID").map(|_| warning.into()))
    },
    default_status: |_| default_status(),
    validate: |_, object, errors| validate(&object["spec"], errors),
    annotations: &[AnnotationRule {
        name: "scheduler.alpha.kubernetes.io/preferAvoidPods",
        problem: |_| Some("the scheduler does not read this annotation: use a taint".into()),
        is_own: true,
    }],
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    selectable_fields: &[SelectableField::computed("spec.unschedulable", |node| {
        scalar_or(&node["spec"]["unschedulable"], "false")
    })],
    amounts: |node| in_thousandths(&node["status"]["allocatable"]),
    columns: COLUMNS,
    status_on_create: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "The status of the node.", |object, _| status_cell(object)),
    Column::text("Roles", "The roles in the node's labels.", |object, _| roles_cell(object)),
    Column::AGE,
    Column::text("Version", "The version of the node's agent.", |object, _| {
        cells::text_or(&object["status"]["nodeInfo"]["kubeletVersion"], "")
    }),
    Column::text("Internal-IP", "The address of the node within the cluster.", |object, _| {
        address_cell(object, "InternalIP")
    })
    .wide(),
    Column::text("External-IP", "The external address of the node.", |object, _| {
        address_cell(object, "ExternalIP")
    })
    .wide(),
    Column::text("OS-Image", "The operating system of the node.", |object, _| {
        cells::text_or(&object["status"]["nodeInfo"]["osImage"], "<unknown>")
    })
    .wide(),
    Column::text("Kernel-Version", "The kernel of the node.", |object, _| {
        cells::text_or(&object["status"]["nodeInfo"]["kernelVersion"], "<unknown>")
    })
    .wide(),
    Column::text("Container-Runtime", "The container runtime of the node.", |object, _| {
        cells::text_or(&object["status"]["nodeInfo"]["containerRuntimeVersion"], "<unknown>")
    })
    .wide(),
];

fn default(value: &mut Value) {
    // `podCIDR` is the first of `podCIDRs`, and a client may send either.
    let spec = object_mut(value, "spec");
    if let Some(range) = spec["podCIDR"].as_str().or(spec["podCIDRs"][0].as_str()).map(Value::from)
    {
        set(spec, "podCIDRs", json!([range]));
        set(spec, "podCIDR", range);
    }

    let capacity = value["status"]["capacity"].clone();
    if capacity.is_object() {
        set(object_mut(value, "status"), "allocatable", capacity);
    }
}

fn default_status() -> Value {
    json!({
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 0}},
        "nodeInfo": {
            "architecture": "", "bootID": "", "containerRuntimeVersion": "", "kernelVersion": "",
            "kubeProxyVersion": "", "kubeletVersion": "", "machineID": "", "operatingSystem": "",
            "osImage": "", "systemUUID": "",
        },
    })
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let ranges = texts(spec, "podCIDRs");
    for (index, range) in ranges.iter().enumerate() {
        if ip::parse_cidr(range).is_none() {
            errors.invalid_text(format!("spec.podCIDRs[{index}]"), range, ip::INVALID_CIDR);
        }
    }
    if ranges.len() > 2 {
        let detail = "may specify no more than one CIDR for each IP family";
        errors.invalid("spec.podCIDRs", &spec["podCIDRs"], detail);
    }
    let mut seen = BTreeSet::new();
    for (at, taint) in items(spec, "taints").iter().enumerate() {
        let path = format!("spec.taints[{at}]");
        let key = text(taint, "key");
        let value = text(taint, "value");
        let effect = text(taint, "effect");
        invalid_each(&format!("{path}.key"), key, names::qualified(key), errors);
        invalid_each(&format!("{path}.value"), value, names::label_value(value), errors);
        if effect.is_empty() {
            errors.required(format!("{path}.effect"), "");
        } else {
            let known = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
            one_of(&format!("{path}.effect"), effect, &known, errors);
        }
        if !seen.insert((key, effect)) {
            errors.duplicate(path, taint);
        }
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let kept = |field: &str| {
        let before = &old[field];
        before.is_null() || before == "" || *before == new[field]
    };
    if !kept("podCIDR") || !kept("podCIDRs") {
        errors.forbidden(
            "spec.podCIDRs",
            "node updates may not change podCIDR except from \"\" to valid",
        );
    }
    if !kept("providerID") {
        errors.forbidden(
            "spec.providerID",
            "node updates may not change providerID except from \"\" to valid",
        );
    }
}

/// Only a join writes this annotation. An earlier value would let an earlier machine return.
fn keep_join(old: &Value, new: &mut Value) {
    let annotations = crate::typed::AnyObject::FIELD.metadata().annotations();
    match annotations.get(old).get(JOIN_ANNOTATION) {
        Some(join) => annotations.insert(new, JOIN_ANNOTATION, join),
        None if annotations.get(new).get(JOIN_ANNOTATION).is_some() => {
            annotations.remove_key(new, JOIN_ANNOTATION)
        }
        None => {}
    }
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    let mut seen = std::collections::BTreeSet::new();
    for (index, address) in items(status, "addresses").iter().enumerate() {
        if !seen.insert(address.to_string()) {
            errors.duplicate(format!("status.addresses[{index}]"), address);
        }
    }
    for list in ["capacity", "allocatable"] {
        for (address, amount) in status[list].as_object().into_iter().flatten() {
            let path = format!("status.{list}.{address}");
            resources::validate_quantity(address, amount, &path, errors);
        }
    }
}

/// Converts a ResourceList to thousandths by resource name.
fn in_thousandths(list: &Value) -> Vec<(Box<str>, i64)> {
    let fields = list.as_object().into_iter().flatten();
    fields.map(|(name, amount)| (name.as_str().into(), parse_thousandths(amount))).collect()
}

fn parse_thousandths(amount: &Value) -> i64 {
    match amount {
        Value::String(text) => quantity::thousandths(text),
        Value::Number(number) => quantity::thousandths(&number.to_string()),
        _ => 0,
    }
}

fn status_cell(node: &Value) -> String {
    let ready = match conditions::find(node, "Ready").map(|condition| condition["status"] == "True")
    {
        Some(true) => "Ready",
        Some(false) => "NotReady",
        None => "Unknown",
    };
    if node["spec"]["unschedulable"] == true {
        format!("{ready},SchedulingDisabled")
    } else {
        ready.into()
    }
}

fn roles_cell(node: &Value) -> String {
    let labels = node["metadata"]["labels"].as_object().into_iter().flatten();
    let role = |(key, value): (&String, &Value)| match key.strip_prefix("node-role.kubernetes.io/")
    {
        Some(role) => Some(role.to_owned()).filter(|role| !role.is_empty()),
        None if key == "kubernetes.io/role" => cells::scalar(value),
        None => None,
    };
    cells::join(labels.filter_map(role), "<none>")
}

fn address_cell(node: &Value, address_type: &str) -> String {
    let address =
        items(&node["status"], "addresses").iter().find(|address| address["type"] == address_type);
    address
        .and_then(|address| cells::scalar(&address["address"]))
        .unwrap_or_else(|| "<none>".into())
}
