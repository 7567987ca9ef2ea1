//! The attached volumes that this node may have mounted, for `status.volumesInUse` of its Node. The
//! attach/detach controller leaves them attached. Pure.
//!
//! A volume is mounted only after the stored Node lists it. The list alone does not show that: it
//! may be from an earlier report, while one without the volume is on its way. So each list has an
//! id, which the Node repeats in an annotation.
use api::typed::core_v1::Node;
use serde_json::Value;
use std::collections::BTreeSet;

const REPORT_ID: &str = "rutter.dev/volumes-report";

pub(super) struct VolumesInUse {
    names: BTreeSet<String>,
    /// The names that a stored report and all later ones have.
    confirmed: BTreeSet<String>,
    /// The id of `names`, until the Node shows it.
    pending: Option<String>,
}

impl VolumesInUse {
    /// Starts with the volumes that an earlier agent has `mounted`. They count as confirmed,
    /// because that agent has reported them first.
    pub(super) fn new(mounted: BTreeSet<String>) -> Self {
        Self { names: mounted.clone(), confirmed: mounted, pending: None }
    }

    /// Replaces the list. Returns whether the names have changed, and must be reported.
    pub(super) fn update(&mut self, names: BTreeSet<String>, id: impl FnOnce() -> u128) -> bool {
        if names == self.names {
            return false;
        }
        self.confirmed.retain(|name| names.contains(name));
        self.names = names;
        self.pending = Some(format!("{:x}", id()));
        true
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Adds the report to a Node that the agent is about to send.
    pub(super) fn add_to(&self, node: &mut Value) {
        let names = self.names.iter().map(|name| name.as_str().into()).collect();
        Node::FIELD.status().volumes_in_use().set_items(node, names);
        if let Some(id) = &self.pending {
            Node::FIELD.metadata().annotations().insert(node, REPORT_ID, id.as_str());
        }
    }

    /// Takes note of a change of the stored Node.
    pub(super) fn confirm(&mut self, node: Node<'_>) {
        let stored = node.metadata().annotations().get(REPORT_ID);
        if self.pending.take_if(|id| stored == Some(id.as_str())).is_some() {
            self.confirmed = self.names.clone();
        }
    }

    pub(super) fn is_confirmed(&self, name: &str) -> bool {
        self.confirmed.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_report_does_not_confirm_a_volume_that_was_released_since() {
        let report = |in_use: &mut VolumesInUse, names: &[&str], id| {
            assert!(in_use.update(names.iter().map(|&name| name.into()).collect(), || id));
            let mut node = serde_json::json!({});
            in_use.add_to(&mut node);
            node
        };
        let mut in_use = VolumesInUse::new(["old".into()].into());
        let first = report(&mut in_use, &["old", "v"], 1);
        assert!(in_use.is_confirmed("old") && !in_use.is_confirmed("v"));
        in_use.confirm(Node::new(&first));
        assert!(in_use.is_confirmed("v") && !in_use.is_pending());

        report(&mut in_use, &["old"], 2);
        let third = report(&mut in_use, &["old", "v"], 3);
        in_use.confirm(Node::new(&first));
        assert!(in_use.is_confirmed("old") && !in_use.is_confirmed("v"));
        in_use.confirm(Node::new(&third));
        assert!(in_use.is_confirmed("v"));
    }
}
