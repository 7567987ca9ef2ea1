//! Adds the operator's labels, taints and provider id to the Node that the agent reports, and
//! leaves a cloud-controller-manager its part of the Node (kubelet: `initialNode`). Pure.
//!
//! A Node that exists gets only the labels for host name, operating system and architecture, and at
//! the agent's start those for zone, region and instance type. With an external cloud provider,
//! `status.addresses` is written only while it is empty.
//!
//! With `--pod-routes none`, the condition `NetworkUnavailable` belongs to the cloud's route
//! controller. Until another program has written it, the agent uses it for its own problems, such
//! as a missing CNI configuration. After that, these problems are only Events on the Node.
use crate::limits::NODE_LABEL_REPORTS_MAX;
use crate::network::conditions::{
    IMPAIRED, NETWORK_UNAVAILABLE, NOT_WRITTEN, PATH_BROKEN, WRITTEN,
};
use api::cloud::UNINITIALIZED_TAINT;
use api::kinds::core::node::{EXTERNAL_IPS, PROVIDED_NODE_IP};
use api::typed::TaintEffect;
use api::typed::core_v1::{Node, NodeCondition};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The labels that a starting agent also sets on an existing Node, besides those that it always
/// reports.
const UPDATED_AT_START: [&str; 6] = [
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];

/// What the operator has chosen for the Node object.
#[derive(Clone, Debug, Default)]
pub struct NodeSettings {
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<NodeTaint>,
    pub provider_id: Option<String>,
    pub cloud: CloudController,
    /// The addresses at which clients outside the cluster reach the machine, perhaps through NAT.
    pub external_ips: Vec<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTaint {
    pub key: String,
    pub value: Option<String>,
    pub effect: TaintEffect,
}

/// What a cloud-controller-manager does for the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CloudController {
    #[default]
    None,
    /// It initializes the Node, and writes its addresses.
    Initializes,
    /// It may also write the routes between machines, and the condition `NetworkUnavailable`.
    InitializesAndRoutes,
}

/// Applies the settings to the reports of one agent.
pub(super) struct SettingsWriter {
    /// The reports that may still have the labels of [`UPDATED_AT_START`].
    label_reports_left: u32,
}

impl Default for SettingsWriter {
    fn default() -> Self {
        Self { label_reports_left: NODE_LABEL_REPORTS_MAX }
    }
}

impl SettingsWriter {
    /// Changes `report`, the Node that the agent is about to send. `ip` has the machine's
    /// addresses.
    pub(super) fn add_to(
        &mut self,
        report: &mut Value,
        settings: &NodeSettings,
        ip: &str,
        stored: Option<Node<'_>>,
    ) {
        self.add_labels(report, settings, stored);
        if stored.is_none() {
            add_spec(report, settings);
        }
        if settings.cloud != CloudController::None {
            Node::FIELD.metadata().annotations().insert(report, PROVIDED_NODE_IP, ip);
        }
        if !settings.external_ips.is_empty() {
            let all = Vec::from_iter(settings.external_ips.iter().map(IpAddr::to_string));
            Node::FIELD.metadata().annotations().insert(report, EXTERNAL_IPS, all.join(","));
        }
        if settings.cloud == CloudController::InitializesAndRoutes {
            leave_network_condition(report, stored);
        }
    }

    /// Adds the operator's labels. A new Node gets all of them. An existing Node gets only those
    /// that the agent reports anyway, and in the first reports those of [`UPDATED_AT_START`].
    fn add_labels(
        &mut self,
        report: &mut Value,
        settings: &NodeSettings,
        stored: Option<Node<'_>>,
    ) {
        let mut is_current = true;
        for (key, value) in &settings.labels {
            let is_outdated = self.label_reports_left > 0
                && UPDATED_AT_START.contains(&key.as_str())
                && stored.and_then(|node| node.metadata().labels().get(key)) != Some(value);
            is_current &= !is_outdated;

            let labels = Node::FIELD.metadata().labels();
            if stored.is_none() || is_outdated || labels.get(report).get(key).is_some() {
                labels.insert(report, key, value.as_str());
            }
        }
        self.label_reports_left = if is_current { 0 } else { self.label_reports_left - 1 };
    }
}

impl NodeSettings {
    /// Returns the keys of the operator's labels and taints that the existing Node will not get.
    pub(super) fn unapplied(&self, stored: Node<'_>) -> Vec<&str> {
        let mut keys = Vec::new();
        for (key, value) in &self.labels {
            let is_stored = stored.metadata().labels().get(key) == Some(value);
            if !is_stored && !UPDATED_AT_START.contains(&key.as_str()) {
                keys.push(key.as_str());
            }
        }
        for taint in &self.taints {
            if !stored.spec().taints().iter().any(|other| other.key() == taint.key) {
                keys.push(taint.key.as_str());
            }
        }
        keys
    }
}

/// Adds the taints and the provider id, which only a new Node gets.
fn add_spec(report: &mut Value, settings: &NodeSettings) {
    let mut taints = settings.taints.clone();
    let key = UNINITIALIZED_TAINT.to_owned();
    let effect = TaintEffect::NoSchedule;
    if settings.cloud != CloudController::None
        && !taints.iter().any(|taint| taint.key == key && taint.effect == effect)
    {
        taints.push(NodeTaint { key, value: Some("true".into()), effect });
    }

    let spec = Node::FIELD.spec();
    for NodeTaint { key, value, effect } in taints {
        let mut taint = json!({"key": key, "effect": effect.as_str()});
        if let Some(value) = value {
            taint["value"] = value.into();
        }
        spec.taints().push(report, taint);
    }
    if let Some(id) = &settings.provider_id {
        spec.provider_id().set(report, id.as_str());
    }
}

/// Omits `NetworkUnavailable`, so that the stored condition stays, unless the agent has a problem
/// to begin or to end and no other program has written the condition.
fn leave_network_condition(report: &mut Value, stored: Option<Node<'_>>) {
    let is_network = |condition: &NodeCondition<'_>| condition.r#type() == NETWORK_UNAVAILABLE;
    let stored = stored.and_then(|node| node.status().conditions().iter().find(is_network));
    let is_reported = |reason: &str| match stored.map(|condition| condition.reason()) {
        None | Some(WRITTEN) => reason != WRITTEN,
        Some(NOT_WRITTEN | IMPAIRED | PATH_BROKEN) => true,
        Some(_) => false,
    };

    let conditions = Node::new(report).status().conditions().iter();
    let kept =
        conditions.filter(|condition| !is_network(condition) || is_reported(condition.reason()));
    let kept = kept.map(|condition| condition.json().clone()).collect();
    Node::FIELD.status().conditions().set_items(report, kept);
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZONE: &str = "topology.kubernetes.io/zone";
    const HOSTNAME: &str = "kubernetes.io/hostname";

    #[test]
    fn an_existing_node_gets_only_the_well_known_labels_and_the_zone_only_once() {
        let labels = [(ZONE, "a"), (HOSTNAME, "host"), ("rack", "7")];
        let settings = NodeSettings {
            external_ips: Vec::new(),
            labels: labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            taints: vec![NodeTaint {
                key: "gpu".into(),
                value: None,
                effect: TaintEffect::NoExecute,
            }],
            provider_id: Some("aws:///a/i-1".into()),
            cloud: CloudController::Initializes,
        };
        let mut writer = SettingsWriter::default();
        let mut report = |zone: Option<&str>| {
            let stored = zone.map(|zone| json!({"metadata": {"labels": {ZONE: zone}}}));
            let mut report = json!({"metadata": {"labels": {HOSTNAME: "n1"}}});
            writer.add_to(&mut report, &settings, "10.0.0.1", stored.as_ref().map(Node::new));
            assert_eq!(report["metadata"]["annotations"][PROVIDED_NODE_IP], "10.0.0.1");
            (report["metadata"]["labels"].take(), report["spec"].take())
        };

        let taints = json!([
            {"key": "gpu", "effect": "NoExecute"},
            {"key": UNINITIALIZED_TAINT, "value": "true", "effect": "NoSchedule"},
        ]);
        let spec = json!({"taints": taints, "providerID": "aws:///a/i-1"});
        assert_eq!(report(None), (json!({ZONE: "a", HOSTNAME: "host", "rack": "7"}), spec));
        assert_eq!(report(Some("b")), (json!({ZONE: "a", HOSTNAME: "host"}), Value::Null));
        assert_eq!(report(Some("a")).0, json!({HOSTNAME: "host"}));
        assert_eq!(report(Some("b")).0, json!({HOSTNAME: "host"}), "a later change stays");

        let stored = json!({"metadata": {"labels": {HOSTNAME: "host", "rack": "6"}}});
        assert_eq!(settings.unapplied(Node::new(&stored)), ["rack", "gpu"]);
    }

    #[test]
    fn a_label_that_another_program_restores_is_not_sent_for_ever() {
        let labels = [(ZONE.into(), "a".into())].into();
        let settings = NodeSettings { labels, ..NodeSettings::default() };
        let stored = json!({"metadata": {"labels": {ZONE: "b"}}});
        let mut writer = SettingsWriter::default();
        for sent in 0..NODE_LABEL_REPORTS_MAX + 2 {
            let mut report = json!({});
            writer.add_to(&mut report, &settings, "", Some(Node::new(&stored)));
            assert_eq!(report["metadata"]["labels"][ZONE] == "a", sent < NODE_LABEL_REPORTS_MAX);
        }
    }

    #[test]
    fn the_network_condition_of_a_route_controller_is_not_overwritten() {
        let node = |reason: Option<&str>| {
            let network = reason.map(|one| json!({"type": NETWORK_UNAVAILABLE, "reason": one}));
            let conditions = Vec::from_iter([json!({"type": "Ready"})].into_iter().chain(network));
            json!({"status": {"conditions": conditions}})
        };
        for (cloud, stored, own, is_reported) in [
            (CloudController::InitializesAndRoutes, None, WRITTEN, false),
            (CloudController::InitializesAndRoutes, None, NOT_WRITTEN, true),
            (CloudController::InitializesAndRoutes, Some(NOT_WRITTEN), WRITTEN, true),
            (CloudController::InitializesAndRoutes, Some(WRITTEN), WRITTEN, false),
            (CloudController::InitializesAndRoutes, Some("NoRouteCreated"), WRITTEN, false),
            (CloudController::InitializesAndRoutes, Some("RouteCreated"), NOT_WRITTEN, false),
            (CloudController::Initializes, Some("NoRouteCreated"), WRITTEN, true),
        ] {
            let settings = NodeSettings { cloud, ..NodeSettings::default() };
            let mut report = node(Some(own));
            let before = node(stored);
            SettingsWriter::default().add_to(&mut report, &settings, "", Some(Node::new(&before)));

            let expected = node(is_reported.then_some(own));
            assert_eq!(report["status"], expected["status"], "{cloud:?} {stored:?} {own}");
        }
    }
}
