//! The nodes of a cluster, sorted into groups for one class of pods.
//!
//! The nodes of a group pass or fail the same filters, and differ only in their resource scores. So
//! the plug-ins need to see only the best node of each group, and selecting a node takes O(groups +
//! log nodes).
//!
//! Suppose that 5,000 equal nodes lie in three zones, and that the pods are spread only by zone.
//! There are then three groups, and one more for the nodes that are full. A bind changes the rank
//! of one node.
//!
//! `GroupKey` must contain everything by which a filter or a score other than that of resources can
//! distinguish two nodes. Otherwise the result would differ from that of the plain search.
use crate::cluster::node::NodeRef;
use crate::cluster::{JournalEntry, Row};
use crate::id::Id;
use crate::plugins::cycle::{Candidate, Count, Cycle, NodeScores, Overlay};
use crate::plugins::reason::{Reason, Refusals};
use crate::plugins::{self, node_affinity};
use crate::preemption::without_lower_priorities;
use crate::schedule_one::Diagnosis;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

static UNCHANGED: LazyLock<Overlay> = LazyLock::new(Overlay::default);

/// The properties that all nodes of a group share.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey {
    /// The result of the filters that use no counters.
    refusal: Option<Reason>,
    /// Why preemption cannot help, if that does not depend on a counter.
    preemption: Option<Reason>,
    raw: NodeScores,
    features: Vec<Feature>,
}

/// One property of a node that a plug-in reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Feature {
    /// The node's domain, for a counter with large domains such as zones. A change of the count
    /// then moves no node to another group.
    Domain(Option<Id>),
    /// The count in the node's domain, for a counter with small domains such as hosts. A change of
    /// the count moves the few nodes of that domain.
    Pods(Option<i64>),
    /// The position of a counter, and what the node's nominated pods add to it.
    Nominated(usize, i64),
    /// The anti-affinity of a nominated pod of higher priority matches the class.
    RepelledByHigher,
    /// The position of an image, and its bytes.
    Image(usize, i64),
}

/// A node with its resource score. The best node sorts first.
type Member = (Reverse<i64>, Id, Row);

#[derive(Clone, Debug, Default)]
struct Group {
    size: usize,
    /// The nodes, best first. The set is empty for refused nodes, of which only the number matters.
    members: BTreeSet<Member>,
}

/// A node's place in the index: the number of its group, and its resource score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rank {
    group: u32,
    score: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClassIndex {
    /// The position in the cluster's journal up to which the index is current.
    pub(super) position: usize,
    /// For each counter, whether its feature is `Feature::Pods`.
    small_domains: Vec<bool>,
    /// The position of each group in `groups`.
    numbers: BTreeMap<GroupKey, u32>,
    groups: Vec<Group>,
    free_numbers: Vec<u32>,
    /// The rank of the node in each row of the cluster's table.
    ranks: Vec<Option<Rank>>,
}

impl ClassIndex {
    /// Sorts all nodes into groups for the class of `cycle`.
    pub(super) fn build(cycle: Cycle<'_>, visits: &mut usize) -> Self {
        let mut index = Self {
            position: cycle.cluster.position(),
            small_domains: cycle.counts().map(|count| has_small_domains(cycle, count)).collect(),
            ..Self::default()
        };
        let mut key = GroupKey::default();
        index.ranks = (0..cycle.cluster.row_count())
            .map(|row| Some(index.rank(cycle, cycle.cluster.at(row)?, &mut key)))
            .collect();
        let mut members = vec![Vec::new(); index.groups.len()];
        for (id, row) in cycle.cluster.rows() {
            if let Some(rank) = index.ranks[row] {
                members[rank.group as usize].push((Reverse(rank.score), id, row));
            }
        }
        for (key, number) in &index.numbers {
            let group = &mut index.groups[*number as usize];
            let mut members = std::mem::take(&mut members[*number as usize]);
            group.size = members.len();
            if key.refusal.is_none() {
                // The ids are in order already, and sorting by the few distinct scores is fast.
                members.sort_by_key(|(score, ..)| *score);
                group.members = members.into_iter().collect();
            }
        }
        *visits += index.ranks.len();
        index
    }

    /// Like `build`, but keeps of each group only the member that `select` takes for `seed`.
    pub(super) fn for_one_pod(cycle: Cycle<'_>, seed: Id, visits: &mut usize) -> Self {
        let small_domains: Vec<_> =
            cycle.counts().map(|count| has_small_domains(cycle, count)).collect();
        let order = |(score, id, _): Member| (score, id < seed, id);
        let mut index = Self::default();
        let mut best: Vec<Member> = Vec::new();
        let mut key = GroupKey::default();
        // Most nodes are in the group of the node before them.
        let mut last_key = GroupKey::default();
        let mut group = 0;
        for row in 0..cycle.cluster.row_count() {
            let Some(node) = cycle.cluster.at(row) else { continue };
            key.describe(cycle, node, &small_domains);
            let member = (Reverse(key.score(cycle, node)), node.info.id, row);
            if best.is_empty() || key != last_key {
                group = index.number(&key) as usize;
                best.resize(index.groups.len(), member);
                std::mem::swap(&mut key, &mut last_key);
            }
            index.groups[group].size += 1;
            if order(member) < order(best[group]) {
                best[group] = member;
            }
        }
        for (_, number) in index.numbers.iter().filter(|(key, _)| key.refusal.is_none()) {
            index.groups[*number as usize].members.insert(best[*number as usize]);
        }
        *visits += cycle.cluster.row_count();
        index
    }

    /// Brings the index up to date, by ranking again only the nodes that the cluster's journal
    /// shows to be affected. After a bind that is usually one node. Each of them counts in
    /// `visits`.
    pub(super) fn update(&mut self, cycle: Cycle<'_>, visits: &mut usize) {
        // Start again if the journal no longer reaches back to this index. Do so too if a counter
        // has changed between small and large domains, because the keys of all groups then differ.
        let same_layout = cycle
            .counts()
            .all(|count| has_small_domains(cycle, count) == self.small_domains[count.position]);
        let (true, Some(changes)) = (same_layout, cycle.cluster.changes_since(self.position))
        else {
            *self = Self::build(cycle, visits);
            return;
        };
        self.position = cycle.cluster.position();
        self.ranks.resize(cycle.cluster.row_count(), None);

        // Move each node from its old rank to its new one. An added node has no old rank, and a
        // deleted one has no new rank. `rank` leaves the key of the new group in `key`.
        let mut key = GroupKey::default();
        for (row, old_id) in self.affected_rows(cycle, changes) {
            *visits += 1;
            let new =
                cycle.cluster.at(row).map(|node| (self.rank(cycle, node, &mut key), node.info.id));
            let old = std::mem::replace(&mut self.ranks[row], new.map(|(rank, _)| rank));
            if old.map(|rank| (rank, old_id)) == new {
                continue;
            }
            if let Some(rank) = old {
                let group = &mut self.groups[rank.group as usize];
                group.size -= 1;
                group.members.remove(&(Reverse(rank.score), old_id, row));
            }
            if let Some((rank, id)) = new {
                let group = &mut self.groups[rank.group as usize];
                group.size += 1;
                // A refused node is never selected, so it is only counted.
                if key.refusal.is_none() {
                    group.members.insert((Reverse(rank.score), id, row));
                }
            }
        }

        // Remove the empty groups, because `select` looks at every group.
        let emptied =
            self.numbers.extract_if(.., |_, number| self.groups[*number as usize].size == 0);
        self.free_numbers.extend(emptied.map(|(_, number)| number));
    }

    /// Returns each row whose rank may have changed, with the id under which the index knows it.
    fn affected_rows<'a>(
        &self,
        cycle: Cycle<'_>,
        changes: impl Iterator<Item = &'a JournalEntry>,
    ) -> Vec<(Row, Id)> {
        let summary = &cycle.cluster.summary;
        let mut rows = Vec::new();
        let mut neighbors = Vec::new();
        for change in changes {
            rows.push((change.row, change.node.id));
            let Some((pod, presence)) = &change.pod else { continue };
            // A counted pod also changes `Feature::Pods` of the other nodes in its small domain.
            for Count { query, .. } in
                cycle.counts().filter(|count| self.small_domains[count.position])
            {
                if !query.is_preferred_spread()
                    && query.weight(pod, *presence, &summary.namespaces) != 0
                {
                    let domain = query
                        .domain(&change.node)
                        .and_then(|domain| summary.domains.get(&query.key.id)?.get(&domain));
                    let others = domain.into_iter().flatten().filter(|id| **id != change.node.id);
                    neighbors
                        .extend(others.filter_map(|id| Some((cycle.cluster.row_of(*id)?, *id))));
                }
            }
        }
        // Another node may have taken over a row. The row's first change names the old node, and
        // the sort is stable.
        rows.append(&mut neighbors);
        rows.sort_by_key(|(row, _)| *row);
        rows.dedup_by_key(|(row, _)| *row);
        rows
    }

    /// Finds or creates the node's group, and leaves the group's key in `key`.
    fn rank(&mut self, cycle: Cycle<'_>, node: NodeRef<'_>, key: &mut GroupKey) -> Rank {
        key.describe(cycle, node, &self.small_domains);
        Rank { group: self.number(key), score: key.score(cycle, node) }
    }

    /// Returns the number of the group with this key, and creates the group if there is none.
    fn number(&mut self, key: &GroupKey) -> u32 {
        self.numbers.get(key).copied().unwrap_or_else(|| {
            let number = self.free_numbers.pop().unwrap_or_else(|| {
                self.groups.push(Group::default());
                self.groups.len() as u32 - 1
            });
            self.numbers.insert(key.clone(), number);
            number
        })
    }

    fn groups(&self) -> impl Iterator<Item = (&GroupKey, &Group)> {
        self.numbers.iter().map(|(key, number)| (key, &self.groups[*number as usize]))
    }

    /// Selects the same node as `schedule_one::select`, but looks only at the best node of each
    /// group.
    pub(super) fn select<'a>(
        &self,
        cycle: Cycle<'a>,
        seed: Id,
        visits: &mut usize,
    ) -> Result<NodeRef<'a>, Diagnosis> {
        *visits += self.numbers.len();

        // The members of a group have passed the filters without counters. The others run now,
        // because their counts change with each pod.
        let mut candidates = Vec::with_capacity(self.numbers.len());
        let mut totals = Vec::with_capacity(self.numbers.len());
        for (key, group) in self.groups() {
            if let Some((score, node)) = group.best(cycle)
                && (!cycle.class.filters_by_topology()
                    || plugins::filter(cycle, node, &Overlay::default()).is_ok())
            {
                candidates.push(Candidate { node, represents: group.size, raw: key.raw });
                totals.push((score, group));
            }
        }
        plugins::score_candidates(cycle, &candidates, |position, _, score| {
            totals[position].0 += score
        });

        // Of the nodes with the highest total, take the first from `seed` on, wrapping around.
        let highest = totals.iter().map(|(total, _)| *total).max();
        let tied = totals
            .iter()
            .filter(|(total, _)| Some(*total) == highest)
            .filter_map(|(_, group)| group.best_from(seed));
        let first = tied.min_by_key(|(_, id, _)| (*id < seed, *id));
        first.and_then(|(.., row)| cycle.cluster.at(*row)).ok_or_else(|| self.diagnose(cycle))
    }

    /// Counts the refused nodes by reason. If the groups show that preemption helps on no node, the
    /// result says why, which saves the search for victims.
    fn diagnose(&self, cycle: Cycle<'_>) -> Diagnosis {
        let mut refusals = Refusals::default();
        let mut preemption = Refusals::default();
        let mut hopeless = true;
        for (key, group) in self.groups() {
            let by_counters =
                || plugins::filter(cycle, group.best(cycle)?.1, &Overlay::default()).err();
            let Some(reason) = key.refusal.or_else(by_counters) else { continue };
            refusals.add(reason, group.size);
            match key.preemption {
                _ if !reason.is_resolvable() => {
                    preemption.add(Reason::PreemptionNotHelpful, group.size)
                }
                Some(reason) => preemption.add(reason, group.size),
                None => hopeless = false,
            }
        }
        Diagnosis { refusals, preemption: hopeless.then_some(preemption) }
    }

    pub(super) fn estimated_bytes(&self) -> usize {
        /// The class, and the first allocation of each map.
        const FIXED_BYTES: usize = 4_096;
        let members: usize = self.groups.iter().map(|group| group.members.len()).sum();
        FIXED_BYTES + size_of_val(&*self.ranks) + members * size_of::<Member>()
    }
}

/// Compares the groups, but not their numbers.
impl PartialEq for ClassIndex {
    fn eq(&self, other: &Self) -> bool {
        let [own, other] = [self, other]
            .map(|index| index.groups().map(|(key, group)| (key, group.size, &group.members)));
        own.eq(other)
    }
}

/// Whether moving the nodes of a domain costs less than having a group for each domain.
fn has_small_domains(cycle: Cycle<'_>, Count { query, .. }: Count<'_>) -> bool {
    let summary = &cycle.cluster.summary;
    let domains = summary.domains.get(&query.key.id).map_or(0, BTreeMap::len);
    // Preferred spreading needs the number of domains that have feasible nodes, except for hosts.
    query.key.is_hostname || !query.is_preferred_spread() && domains * domains > summary.node_count
}

impl GroupKey {
    /// The resource score of the node that the key describes.
    fn score(&self, cycle: Cycle<'_>, node: NodeRef<'_>) -> i64 {
        let mut score = 0;
        if self.refusal.is_none() {
            plugins::score_resources(cycle.class, node, |_, points| score += points);
        }
        score
    }

    /// Overwrites this key with all that the plug-ins can see of `node`, apart from its resource
    /// score. Nodes with equal keys form one group. The key is reused, so that its list need not be
    /// allocated for each node.
    fn describe(&mut self, cycle: Cycle<'_>, node: NodeRef<'_>, small_domains: &[bool]) {
        let class = cycle.class;
        // Pods that wait for this node count as if they ran there. Most nodes have none, and share
        // one empty overlay.
        let with_nominated;
        let mut nominated = &*UNCHANGED;
        if !node.state.nominated.is_empty() {
            with_nominated = plugins::add_nominated(cycle, node, nominated);
            nominated = &with_nominated;
        }

        // A refused node gets no score, so its key needs only the reason, and whether it would
        // still be refused without its pods of lower priority. So refused nodes form few groups.
        self.refusal = plugins::filter_by_node(cycle, node, nominated).err();
        self.features.clear();
        if let Some(reason) = self.refusal {
            let filter = |overlay| {
                plugins::filter_by_node(cycle, node, &plugins::add_nominated(cycle, node, &overlay))
            };
            let after_preemption = || without_lower_priorities(cycle, node).and_then(filter).err();
            self.preemption = reason.is_resolvable().then(after_preemption).flatten();
            self.raw = NodeScores::default();
            return;
        }

        // Spreading or pod affinity may still refuse the node when a pod is placed. Without pods of
        // lower priority, preemption cannot help then.
        let no_victims = class.filters_by_topology()
            && node.state.requests_below(class.template.priority).next().is_none();
        self.preemption = no_victims.then_some(Reason::NoVictims);

        // Record the inputs of the remaining filters and scores. For small domains the key has the
        // count, so that all hosts with two pods share a group. For large ones it has the domain,
        // so that a new pod does not move a whole zone.
        self.raw = node_affinity::raw_scores(class, node.info);
        for (count, small) in cycle.counts().zip(small_domains) {
            self.features.push(if *small {
                Feature::Pods(count.at(node.info))
            } else {
                Feature::Domain(count.query.domain(node.info))
            });
            if nominated.of(count) != 0 {
                self.features.push(Feature::Nominated(count.position, nominated.of(count)));
            }
        }
        self.features.extend(nominated.repelled_by_higher.then_some(Feature::RepelledByHigher));
        for (position, image) in class.template.images.iter().enumerate() {
            if let Some(bytes) = node.info.images.get(image) {
                self.features.push(Feature::Image(position, *bytes));
            }
        }
    }
}

impl Group {
    fn best<'a>(&self, cycle: Cycle<'a>) -> Option<(i64, NodeRef<'a>)> {
        let (Reverse(score), _, row) = self.members.first()?;
        Some((*score, cycle.cluster.at(*row)?))
    }

    /// Returns the first of the best members from `seed` on, wrapping around.
    fn best_from(&self, seed: Id) -> Option<&Member> {
        let first = self.members.first()?;
        self.members
            .range((first.0, seed, 0)..)
            .next()
            .filter(|next| next.0 == first.0)
            .or(Some(first))
    }
}
