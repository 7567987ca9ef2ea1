//! Acts as an operator who replaces this version with the next one, member by member.
use super::Harness;
use crate::evidence::versions::{UpgradeStage, Versions};
use crate::faults::{FaultTarget, PlannedFault, REPLACEMENT_OFFSET};
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use apiserver::interfaces::operator::{Operation, Operator as _};
use consensus::Member;
use control::operator::Operator;
use model::cluster::Format;
use std::time::Duration;

/// The pause between two attempts to raise the format.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

impl Harness {
    /// Returns the highest format that the member's program reads. A replacement gets the program
    /// of the member that it replaces.
    pub(super) fn format_max(&self, member: Node) -> Format {
        let until = self.lock().versions.old_until.get(&original(member)).copied();
        if until.is_none_or(|until| until == Nanos::MAX) { Format::MAX } else { Format::NEXT }
    }

    pub(crate) fn is_upgrading(&self) -> bool {
        self.lock().versions.stage == UpgradeStage::Running
    }

    pub(crate) fn versions(&self) -> Versions {
        self.lock().versions.clone()
    }

    /// Records when the first member has applied the raise of the format.
    pub(super) fn observe_versions(&self, member: &Member) {
        let versions = &mut self.lock().versions;
        if versions.old_until.is_empty() || versions.raised.is_some() {
            return;
        }
        let view = member.view();
        if view.cluster().format == Format::NEXT {
            versions.raised = Some((view.index(), self.world.time()));
        }
    }

    /// Begins the upgrade, unless an earlier fault has. It may outlast the fault phase.
    pub(super) fn begin_upgrade(&self, step: &PlannedFault) {
        {
            let mut inner = self.lock();
            if inner.versions.stage != UpgradeStage::NotBegun || inner.versions.old_until.is_empty()
            {
                return;
            }
            inner.versions.stage = UpgradeStage::Running;
        }
        let harness = self.clone();
        let step = step.clone();
        self.world.spawn_on(Node::default(), "upgrade", async move {
            harness.upgrade_members(&step).await;
            while !harness.raise_format().await {
                rt::sleep(RETRY_PAUSE).await;
            }
            harness.lock().versions.stage = UpgradeStage::Done;
        });
    }

    /// Installs the next version on one member after the other. With the amount 1, the first member
    /// goes back to the old version once.
    async fn upgrade_members(&self, step: &PlannedFault) {
        let count = self.scenario.size.members;
        let pause = Duration::from_millis(step.lasts / u64::from(count + 2));
        let first = step.nodes().next().unwrap_or(Node(1));
        if step.amount == 1 {
            for format in [Format::NEXT, Format::MAX] {
                self.install(first, format);
                rt::sleep(pause).await;
            }
        }
        for number in (first.0..=count).chain(1..first.0) {
            // These attempts must be refused.
            self.raise_format().await;
            self.install(Node(number), Format::NEXT);
            rt::sleep(pause).await;
        }
    }

    /// Restarts a member, or its replacement, with a program that reads up to `format`.
    fn install(&self, member: Node, format: Format) {
        let until = if format == Format::MAX { Nanos::MAX } else { self.world.time() };
        self.lock().versions.old_until.insert(member, until);
        for node in self.members().into_iter().filter(|node| original(*node) == member) {
            self.kill(node, false);
            self.start(node);
        }
    }

    /// Returns the administrative operations of the member on `node`, if it runs.
    pub(super) fn operator(&self, node: Node) -> Option<Operator> {
        self.member(node)?;
        self.lock().running.get(&node)?.operator.clone()
    }

    /// Runs `rutter member upgrade` at a member of the next version. Returns whether it succeeded.
    async fn raise_format(&self) -> bool {
        let mut members = self.members();
        members.retain(|node| self.format_max(*node) == Format::NEXT);
        let Some((node, operator)) =
            members.into_iter().find_map(|node| Some((node, self.operator(node)?)))
        else {
            return false;
        };

        let (sender, answer) = futures::channel::oneshot::channel();
        self.world.spawn_on(node, "member upgrade", async move {
            let operation = Operation {
                actor: "operator".into(),
                agent: "rutter".into(),
                verb: "member/upgrade".into(),
                change: true,
                ..Operation::default()
            };
            // The operator may have stopped waiting.
            let _ = sender.send(operator.call(operation).await.is_ok());
        });
        rt::timeout(5 * RETRY_PAUSE, answer).await == Some(Ok(true))
    }
}

fn original(member: Node) -> Node {
    Node(if member.0 > REPLACEMENT_OFFSET { member.0 - REPLACEMENT_OFFSET } else { member.0 })
}
