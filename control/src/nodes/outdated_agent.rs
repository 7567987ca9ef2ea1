//! Writes the condition `NetworkPolicyUnavailable` for an agent that is older than the enforcement
//! of NetworkPolicies. A newer agent reports the condition itself.
use super::report::put_if_changed;
use crate::controller_manager::MEMBER_ACTOR;
use crate::submit::Actor;
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::node::POLICY_UNAVAILABLE;
use api::typed::core_v1::Node;
use consensus::Member;
use link::message::{Feature, Features};
use model::command::Outcome;

const ACTOR: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "node-sessions" };

const NOT_ENFORCED: StatusCondition<'static> = StatusCondition {
    kind: POLICY_UNAVAILABLE,
    status: "True",
    reason: "AgentOutdated",
    message: "the node's agent is too old to enforce NetworkPolicies, so the pods that they select \
        are not isolated; upgrade the agent",
};
const NOT_NEEDED: StatusCondition<'static> = StatusCondition {
    status: "False",
    message: "the node's agent is too old to enforce NetworkPolicies, but the namespaces of its \
        pods have none",
    ..NOT_ENFORCED
};

/// The condition of one session.
pub(super) struct OutdatedAgent<'a> {
    node: &'a str,
    /// The status that the Node is known to have.
    written: Option<bool>,
}

impl<'a> OutdatedAgent<'a> {
    /// `None` for an agent that enforces policies.
    pub(super) fn detect(node: &'a str, features: &Features) -> Option<Self> {
        (!features.contains(Feature::NetworkPolicies)).then_some(Self { node, written: None })
    }

    /// Updates the condition. If that fails, or if there is no Node yet, the next call tries again.
    pub(super) async fn update(&mut self, member: &Member, has_policies: bool) {
        if self.written == Some(has_policies) {
            return;
        }
        let Some(leader) = member.as_leader() else { return };
        let view = leader.view();
        let Some(old) = view.get(Node::RESOURCE, "", self.node) else { return };
        let mut new = old.value();
        let condition = if has_policies { NOT_ENFORCED } else { NOT_NEEDED };
        conditions::put(&mut new, condition, rt::wall(), false);

        let Ok(write) = put_if_changed(old, &new) else { return };
        if let Some(write) = write {
            let outcome = leader.submit(ACTOR.command(view.revision(), vec![write])).await;
            if !matches!(outcome, Ok(Outcome::Done { .. })) {
                return;
            }
        }
        self.written = Some(has_policies);
        if has_policies {
            tracing::error!(node = self.node, "{}", NOT_ENFORCED.message);
        }
    }
}
