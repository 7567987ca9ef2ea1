//! The flags that a member writes into the ConfigMap `kube-system/parts`, for the whole cluster.
use api::parts::Part;
use api::parts::settings::{self, Entry};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PartFlags {
    /// Turn these parts off for the whole cluster. They stay off until you edit the ConfigMap
    /// kube-system/parts.
    #[arg(long, value_name = "PARTS", value_delimiter = ',', value_parser = part_parser())]
    disable: Vec<Part>,
    /// The range of node ports. Default: 30000-32767.
    #[arg(long, value_name = "FIRST-LAST")]
    #[arg(value_parser = |text: &str| settings::NODE_PORT_RANGE.entry(text))]
    service_node_port_range: Option<Entry>,
    /// How long an Event is kept after it last happened. Default: 1h.
    #[arg(long, value_name = "DURATION")]
    #[arg(value_parser = |text: &str| settings::EVENT_TTL.entry(text))]
    event_ttl: Option<Entry>,
    /// How long a node may have no session before it stops being Ready. Default and minimum: 10s.
    #[arg(long, value_name = "DURATION")]
    #[arg(value_parser = |text: &str| settings::NODE_GRACE.entry(text))]
    node_monitor_grace_period: Option<Entry>,
    /// How long a new pod without a toleration stays on a node that is not ready. Default: 300.
    #[arg(long, value_name = "SECONDS")]
    #[arg(value_parser = |text: &str| settings::NOT_READY_SECONDS.entry(text))]
    default_not_ready_toleration_seconds: Option<Entry>,
    /// How long a new pod without a toleration stays on an unreachable node. Default: 300.
    #[arg(long, value_name = "SECONDS")]
    #[arg(value_parser = |text: &str| settings::UNREACHABLE_SECONDS.entry(text))]
    default_unreachable_toleration_seconds: Option<Entry>,
    /// How many finished pods are kept; 0 keeps all. Default: 12500.
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = |text: &str| settings::FINISHED_PODS.entry(text))]
    terminated_pod_gc_threshold: Option<Entry>,
    /// Approve the objects of administrators for nodes with the runtime fallback.
    #[arg(long, value_name = "BOOL", hide = true)]
    #[arg(value_parser = |text: &str| settings::APPROVE_COMMANDS.entry(text))]
    approve_commands: Option<Entry>,
}

impl PartFlags {
    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.disable.iter().map(|part| part.off()).chain(self.settings().cloned()).collect()
    }

    /// The same flags for a child process. Each setting's key is the name of its flag.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let parts = self.disable.iter().map(|part| format!("--disable={}", part.name()));
        let settings = self.settings().map(|entry| format!("--{}={}", entry.key, entry.value));
        parts.chain(settings).collect()
    }

    fn settings(&self) -> impl Iterator<Item = &Entry> {
        let flags = [
            &self.service_node_port_range,
            &self.event_ttl,
            &self.node_monitor_grace_period,
            &self.default_not_ready_toleration_seconds,
            &self.default_unreachable_toleration_seconds,
            &self.terminated_pod_gc_threshold,
            &self.approve_commands,
        ];
        flags.into_iter().flatten()
    }
}

fn part_parser() -> impl TypedValueParser<Value = Part> {
    let values = Part::ALL.map(|part| PossibleValue::new(part.name()).aliases(name_in_k3s(part)));
    PossibleValuesParser::new(values).try_map(|name| {
        let renamed = Part::ALL.into_iter().find(|part| name_in_k3s(*part) == Some(&name));
        renamed.map_or_else(|| name.parse::<Part>(), Ok)
    })
}

fn name_in_k3s(part: Part) -> Option<&'static str> {
    match part {
        Part::Dns => Some("coredns"),
        Part::Storage => Some("local-storage"),
        Part::LoadBalancer => Some("servicelb"),
        Part::Ingress => Some("traefik"),
        Part::Metrics => Some("metrics-server"),
        Part::NetworkPolicy | Part::Autoscaler | Part::Cloud | Part::StateFile => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_also_known_by_its_name_in_k3s() {
        for name in ["ingress", "traefik"] {
            let parsed = part_parser().parse_ref(&clap::Command::new("up"), None, name.as_ref());
            assert_eq!(parsed.expect(name), Part::Ingress);
        }
    }
}
