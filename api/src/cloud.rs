//! What the log records about Rutter's own cloud provider: the ConfigMap `kube-system/cloud`, and
//! the labels, annotations and taints of Nodes. The leader writes what it observes in the cloud,
//! and admission and the controllers read only that.
use crate::parts::{self, Choice, Part};
use crate::typed::core_v1::{Node, NodeAddress};
use crate::typed::{NodeAddressType, TaintEffect};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

/// A node may not change the labels and annotations that start with this.
pub const PREFIX: &str = "cloud.rutter.dev/";
/// The label of the ConfigMap with the provider's name. It is empty until the provider answers.
pub const PROVIDER_LABEL: &str = "cloud.rutter.dev/provider";
/// The label of the ConfigMap that says whether the provider has load balancers.
pub const LOAD_BALANCERS_LABEL: &str = "cloud.rutter.dev/load-balancers";
/// The label of a Node that Rutter has added, with the name of its group.
pub const GROUP_LABEL: &str = "cloud.rutter.dev/group";
/// The annotation of a Node with an [`InstanceRecord`].
pub const INSTANCE_ANNOTATION: &str = "cloud.rutter.dev/instance";
/// The annotation of a Node whose machine the provider has refused to create, with its message.
pub const REFUSAL_ANNOTATION: &str = "cloud.rutter.dev/refusal";
/// The annotation of a Node whose drain is complete. Its machine is deleted next.
pub const DRAINED_ANNOTATION: &str = "cloud.rutter.dev/drained";
/// Keeps a Service until its load balancer is deleted.
pub const FINALIZER: &str = "cloud.rutter.dev/load-balancer";

/// Keeps pods off a Node until it has its zone.
pub const UNINITIALIZED_TAINT: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// Marks a Node whose machine is powered off.
pub const SHUTDOWN_TAINT: &str = "node.cloudprovider.kubernetes.io/shutdown";
/// Marks a Node that is being drained for removal. Other programs know it from cluster-autoscaler.
pub const DRAINING_TAINT: &str = "ToBeDeletedByClusterAutoscaler";

/// What the leader last learned about the machine of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct InstanceRecord {
    /// Empty if no machine was ever listed for the Node.
    pub id: String,
    pub state: InstanceState,
    /// Empty unless Rutter has created the machine.
    pub group: String,
    pub region: String,
    pub zone: String,
    pub instance_type: String,
    pub external_addresses: Vec<String>,
    /// When the machine was created, in milliseconds since 1970.
    pub created_millis: u64,
}

/// The state of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceState {
    #[default]
    Running,
    Stopped,
    /// The provider's lists have lacked it for a minute.
    Missing,
    /// Rutter has deleted it.
    Deleted,
}

/// Returns the key of the ConfigMap. It exists once a member has started with `--cloud`.
#[must_use]
pub fn key() -> Key {
    Key::new("configmaps", "kube-system", "cloud")
}

/// Whether a change of the object at `key` can change the result of [`settings`].
#[must_use]
pub fn is_setting(key: &Key) -> bool {
    parts::is_key(key)
        || (&*key.name, &*key.namespace, &*key.resource) == ("cloud", "kube-system", "configmaps")
}

/// Returns the ConfigMap, if a provider is set and the part `cloud` is on.
#[must_use]
pub fn settings(cluster: &dyn ObjectReader) -> Option<Arc<Object>> {
    let config_map = cluster.get("configmaps", "kube-system", "cloud")?;
    let is_ours = config_map.facet.label(PROVIDER_LABEL).is_some();
    (is_ours && is_on(cluster, Part::Cloud)).then_some(config_map)
}

/// Whether the provider takes the place of the built-in load balancer. That is also assumed until
/// it has answered, so that no Service gets other addresses first.
#[must_use]
pub fn has_load_balancers(cluster: &dyn ObjectReader) -> bool {
    settings(cluster).is_some_and(|found| found.facet.label(LOAD_BALANCERS_LABEL) != Some("false"))
        && is_on(cluster, Part::LoadBalancer)
}

/// Whether the part has its built-in implementation.
#[must_use]
pub fn is_on(cluster: &dyn ObjectReader, part: Part) -> bool {
    part.choice(cluster.get("configmaps", "kube-system", "parts").as_ref()) == Choice::Builtin
}

/// Gives a new Node the taint [`UNINITIALIZED_TAINT`] while a provider is set.
pub fn taint_new_node(cluster: &dyn ObjectReader, node: &mut Value) {
    if settings(cluster).is_some() && !injected(Bug::NewNodeNotTainted) {
        set_taint(node, UNINITIALIZED_TAINT, true);
    }
}

/// Whether the Node has a taint with this key.
#[must_use]
pub fn has_taint(node: &Value, key: &str) -> bool {
    Node::new(node).spec().taints().iter().any(|taint| taint.key() == key)
}

/// Adds or removes a `NoSchedule` taint.
pub fn set_taint(node: &mut Value, key: &str, present: bool) {
    let field = Node::FIELD.spec().taints();
    match (has_taint(node, key), present) {
        (false, true) => {
            let effect = TaintEffect::NoSchedule.as_str();
            field.push(node, json!({"key": key, "effect": effect}));
        }
        (true, false) => {
            let others = field.get(node).iter().filter(|taint| taint.key() != key);
            let others = others.map(|taint| taint.json().clone()).collect();
            field.set_items(node, others);
        }
        _ => {}
    }
}

/// Makes the `ExternalIP` addresses of a Node those of its machine, if that is known.
pub fn set_external_addresses(node: &mut Value) {
    let Some(record) = InstanceRecord::of(node) else { return };
    let field = Node::FIELD.status().addresses();
    let is_other = |address: &NodeAddress<'_>| address.r#type() != NodeAddressType::ExternalIP;
    let others = field.get(node).iter().filter(is_other).map(|address| address.json().clone());
    let external =
        |address| json!({"type": NodeAddressType::ExternalIP.as_str(), "address": address});
    let addresses: Vec<Value> =
        others.chain(record.external_addresses.iter().map(external)).collect();
    if addresses != field.get(node).as_slice() {
        field.set_items(node, addresses);
    }
}

impl InstanceRecord {
    /// Reads the annotation of a Node. A malformed one counts as absent, and is written again.
    #[must_use]
    pub fn of(node: &Value) -> Option<Self> {
        let text = Node::new(node).metadata().annotations().get(INSTANCE_ANNOTATION)?;
        serde_json::from_str(text).ok()
    }

    /// Writes the annotation of a Node.
    pub fn write(&self, node: &mut Value) {
        let text = json!(self).to_string();
        Node::FIELD.metadata().annotations().insert(node, INSTANCE_ANNOTATION, text);
    }

    /// Whether the machine exists.
    #[must_use]
    pub fn is_present(&self) -> bool {
        matches!(self.state, InstanceState::Running | InstanceState::Stopped)
    }

    /// The well-known labels of the machine's place and type, without empty ones.
    pub fn labels(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let labels = [
            ("topology.kubernetes.io/region", &*self.region),
            ("topology.kubernetes.io/zone", &*self.zone),
            ("node.kubernetes.io/instance-type", &*self.instance_type),
        ];
        labels.into_iter().filter(|(_, value)| !value.is_empty())
    }
}
