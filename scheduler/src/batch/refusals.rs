//! Remembers why each node refuses an unschedulable class, so that later decisions look only at
//! changed nodes.
//!
//! A record takes one byte for each node, which is much less than an index, and it also serves pods
//! with claims. It covers the filters that use no counters.
use crate::cluster::node::NodeRef;
use crate::cluster::{Cluster, Row};
use crate::id::Id;
use crate::limits::{BINDS_MAX, REFUSAL_RECORD_BYTES_MAX};
use crate::plugins::cycle::{Cycle, Overlay};
use crate::plugins::reason::{Reason, Refusals};
use crate::plugins::volume_binding::Volumes;
use crate::plugins::{add_nominated, filter_by_node};
use crate::preemption::without_lower_priorities;
use crate::schedule_one::Diagnosis;
use api::volume_binding::INPUTS;
use std::collections::BTreeMap;
use store::view::ResourceSubset;

/// Estimated bytes of a record without its rows.
const FIXED_BYTES: usize = 1_024;

/// The records by class and claims.
#[derive(Clone, Debug, Default)]
pub(super) struct RefusalRecords(BTreeMap<Id, Record>);

/// The result of the filters without counters for one row of the cluster's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    NoNode,
    Passes,
    /// The filter's reason, and why preemption cannot help, if that is known.
    Refused(Reason, Option<Reason>),
}

/// The verdicts of all nodes for one class with one set of claims.
#[derive(Clone, Debug)]
struct Record {
    /// The position in the cluster's journal up to which the record is current.
    position: usize,
    /// The distinct verdicts with their numbers of rows. The first is `NoNode`.
    verdicts: Vec<(Verdict, usize)>,
    /// The position in `verdicts` for each row.
    rows: Vec<u8>,
    /// The fingerprint of the claims and volumes for which the verdicts hold.
    volumes: Option<Id>,
    /// The objects from which volume limits were computed.
    storage: Option<ResourceSubset>,
    /// The number of consecutive uses in which a node passed.
    misses: usize,
}

impl RefusalRecords {
    /// Gives the error of `schedule_one::select`, if a record shows that no node is feasible.
    pub(super) fn diagnose(&mut self, cycle: Cycle<'_>, visits: &mut usize) -> Option<Diagnosis> {
        let record = self.0.get_mut(&key(cycle))?;
        if record.misses >= BINDS_MAX
            || !record.has_same_volumes(cycle)
            || record.update(cycle, visits).is_none()
        {
            self.0.remove(&key(cycle));
            return None;
        }
        let diagnosis = record.diagnose();
        record.misses = if diagnosis.is_some() { 0 } else { record.misses + 1 };
        diagnosis
    }

    /// Records why each node refuses the class. It does nothing at the memory limit: decisions use
    /// the records in a cycle, so replacing one would gain nothing.
    pub(super) fn add(&mut self, cycle: Cycle<'_>, visits: &mut usize) {
        if self.0.len() * (FIXED_BYTES + cycle.cluster.row_count()) >= REFUSAL_RECORD_BYTES_MAX {
            return;
        }
        let mut record = Record {
            position: cycle.cluster.position(),
            verdicts: vec![(Verdict::NoNode, 0)],
            rows: Vec::new(),
            volumes: cycle.volumes.map(Volumes::fingerprint),
            storage: cycle
                .volumes
                .filter(|volumes| volumes.checks_limits())
                .map(|volumes| volumes.view.part(&INPUTS)),
            misses: 0,
        };
        if record.check(cycle, 0..cycle.cluster.row_count(), visits).is_some() {
            self.0.insert(key(cycle), record);
        }
    }

    pub(super) fn drop_outdated(&mut self, cluster: &Cluster) {
        self.0.retain(|_, record| cluster.changes_since(record.position).is_some());
    }
}

fn key(Cycle { class, volumes, .. }: Cycle<'_>) -> Id {
    volumes.map_or(class.id, |volumes| {
        Id::of(
            volumes.claims.iter().map(|claim| claim.name.as_bytes()).chain([&class.id.bytes()[..]]),
        )
    })
}

impl Record {
    fn has_same_volumes(&self, cycle: Cycle<'_>) -> bool {
        self.volumes == cycle.volumes.map(Volumes::fingerprint)
            && self
                .storage
                .as_ref()
                .zip(cycle.volumes)
                .is_none_or(|(storage, volumes)| storage.is_current(volumes.view))
    }

    /// Checks the nodes again whose verdicts may have changed. Returns `None` if the record cannot
    /// be brought up to date.
    fn update(&mut self, cycle: Cycle<'_>, visits: &mut usize) -> Option<()> {
        let since = std::mem::replace(&mut self.position, cycle.cluster.position());
        if cycle.cluster.nodes_changed_at <= since
            && !self.current().any(|(verdict, _)| verdict.depends_on_pods())
        {
            return Some(());
        }
        let depends_on_pods = |row: Row| {
            self.rows.get(row).is_some_and(|at| self.verdicts[usize::from(*at)].0.depends_on_pods())
        };
        let changes = cycle
            .cluster
            .changes_since(since)?
            .filter(|change| change.pod.is_none() || depends_on_pods(change.row));
        let mut rows: Vec<Row> = changes.map(|change| change.row).collect();
        rows.sort_unstable();
        rows.dedup();
        self.check(cycle, rows.into_iter(), visits)
    }

    /// Filters the nodes in `rows`, and stores their verdicts. Returns `None` if there are too many
    /// distinct verdicts.
    fn check(
        &mut self,
        cycle: Cycle<'_>,
        rows: impl Iterator<Item = Row>,
        visits: &mut usize,
    ) -> Option<()> {
        self.verdicts[0].1 += cycle.cluster.row_count() - self.rows.len();
        self.rows.resize(cycle.cluster.row_count(), 0);
        for row in rows {
            *visits += 1;
            let verdict =
                cycle.cluster.at(row).map_or(Verdict::NoNode, |node| Verdict::of(cycle, node));
            let new = self.verdicts.iter().position(|(known, _)| *known == verdict).unwrap_or_else(
                || {
                    self.verdicts.push((verdict, 0));
                    self.verdicts.len() - 1
                },
            );
            let old = std::mem::replace(&mut self.rows[row], u8::try_from(new).ok()?);
            self.verdicts[usize::from(old)].1 -= 1;
            self.verdicts[new].1 += 1;
        }
        Some(())
    }

    fn current(&self) -> impl Iterator<Item = (Verdict, usize)> {
        self.verdicts
            .iter()
            .copied()
            .filter(|(verdict, nodes)| *nodes > 0 && *verdict != Verdict::NoNode)
    }

    /// Sums up the verdicts. Returns `None` if any node passes.
    fn diagnose(&self) -> Option<Diagnosis> {
        let mut diagnosis =
            Diagnosis { refusals: Refusals::default(), preemption: Some(Refusals::default()) };
        for (verdict, nodes) in self.current() {
            let Verdict::Refused(reason, preemption) = verdict else { return None };
            diagnosis.refusals.add(reason, nodes);
            match diagnosis.preemption.as_mut().zip(preemption) {
                Some((refusals, reason)) => refusals.add(reason, nodes),
                None => diagnosis.preemption = None,
            }
        }
        Some(diagnosis)
    }
}

impl Verdict {
    fn of(cycle: Cycle<'_>, node: NodeRef<'_>) -> Self {
        let filter = |overlay| filter_by_node(cycle, node, &add_nominated(cycle, node, &overlay));
        match filter(Overlay::default()) {
            Ok(()) => Self::Passes,
            Err(reason) if reason.is_resolvable() => {
                Self::Refused(reason, without_lower_priorities(cycle, node).and_then(filter).err())
            }
            Err(reason) => Self::Refused(reason, Some(Reason::PreemptionNotHelpful)),
        }
    }

    /// Whether a change of the node's pods may change the verdict. A taint, for example, refuses
    /// the class whichever pods run there.
    fn depends_on_pods(self) -> bool {
        !matches!(
            self,
            Self::Refused(
                Reason::Cordoned | Reason::Taint | Reason::EnforcedAffinity | Reason::NodeAffinity,
                _
            )
        )
    }
}
