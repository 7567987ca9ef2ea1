//! The table of nodes with their pods, summaries of it, and a journal of its recent changes.
//!
//! Each change of an existing node or of its pods must enter the journal. Counters and indexes
//! remember their position in it, and catch up from there. An addition and a removal are one
//! operation with the `sign` 1 or -1, so a change is undone by repeating it with the other sign.
pub(crate) mod node;

use crate::id::Id;
use crate::limits::JOURNAL_MIN;
use crate::pod::PodInfo;
use crate::pod::terms::{AffinityTerm, Namespaces};
use api::selector::LabelSelector;
use model::object::key::Key;
use node::{Node, NodeInfo, NodeRef, Presence};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A node's position in the table. It depends on earlier views, so it must not affect a decision.
pub(crate) type Row = usize;

/// All nodes, with their bound, assumed and nominated pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cluster {
    table: Vec<Node>,
    free_rows: Vec<Row>,
    rows: BTreeMap<Id, Row>,
    pub(crate) summary: Summary,
    /// Changes whenever the set of `summary.terms` changes.
    pub(crate) terms_version: u64,
    /// The position in the journal after the last change of a Node object.
    pub(crate) nodes_changed_at: usize,
    journal: VecDeque<JournalEntry>,
    journal_start: usize,
}

/// Lookups that save a pass over all nodes or pods.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(crate) node_count: usize,
    /// The nodes by label key and value.
    pub(crate) domains: BTreeMap<Id, BTreeMap<Id, BTreeSet<Id>>>,
    /// The number of nodes that have each image.
    pub(crate) images: BTreeMap<Id, i64>,
    /// The bound and assumed pods in cohorts, by namespace.
    pub(crate) cohorts: BTreeMap<Arc<str>, BTreeMap<(Id, Presence), Cohort>>,
    /// The affinity terms of the pods on nodes, and how often each occurs.
    pub(crate) terms: BTreeMap<Id, (AffinityTerm, i64)>,
    /// The number of bound and assumed pods that use each claim.
    pub(crate) claim_users: BTreeMap<Key, i64>,
    /// The number of bound pods of each PodGroup that are not terminating.
    pub(crate) group_members: BTreeMap<Key, i64>,
    pub(crate) namespaces: Namespaces,
    /// The selectors of Services, by namespace and name.
    pub(crate) services: BTreeMap<Arc<str>, BTreeMap<Arc<str>, LabelSelector>>,
}

/// Pods with equal templates and labels. A selector needs to look at only one of them.
#[derive(Clone, Debug)]
pub(crate) struct Cohort {
    pub(crate) sample: Arc<PodInfo>,
    pub(crate) by_node: BTreeMap<Id, i64>,
}

impl PartialEq for Cohort {
    fn eq(&self, other: &Self) -> bool {
        self.by_node == other.by_node
    }
}

/// The addition or removal of a node, or of a pod on it. A changed node is removed and added with
/// all its pods.
#[derive(Clone, Debug)]
pub(crate) struct JournalEntry {
    pub(crate) row: Row,
    pub(crate) node: Arc<NodeInfo>,
    pub(crate) pod: Option<(Arc<PodInfo>, Presence)>,
    /// 1 for an addition, -1 for a removal.
    pub(crate) sign: i64,
}

impl Cluster {
    pub(crate) fn row_count(&self) -> usize {
        self.table.len()
    }

    pub(crate) fn row_of(&self, id: Id) -> Option<Row> {
        self.rows.get(&id).copied()
    }

    /// Returns the node in this row, or `None` if the row is free or has only the pods of a missing
    /// Node.
    pub(crate) fn at(&self, row: Row) -> Option<NodeRef<'_>> {
        let state = &self.table[row];
        Some(NodeRef { info: state.info.as_ref()?, state })
    }

    pub(crate) fn node(&self, id: Id) -> Option<NodeRef<'_>> {
        self.at(self.row_of(id)?)
    }

    pub(crate) fn is_nominated(&self, pod: &PodInfo, node: Id) -> bool {
        self.row_of(node)
            .is_some_and(|row| self.table[row].nominated.contains_key(&(pod.priority(), pod.id)))
    }

    /// Returns all rows in the order of their ids.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (Id, Row)> {
        self.rows.iter().map(|(id, row)| (*id, *row))
    }

    /// Returns all nodes in the order of their ids, starting at `start` and wrapping around.
    pub(crate) fn nodes_from(&self, start: Id) -> impl Iterator<Item = NodeRef<'_>> {
        self.rows
            .range(start..)
            .chain(self.rows.range(..start))
            .filter_map(|(_, row)| self.at(*row))
    }

    /// The position after the newest change.
    pub(crate) fn position(&self) -> usize {
        self.journal_start + self.journal.len()
    }

    /// Returns the changes from `position` on, oldest first. Returns `None` if the journal no
    /// longer reaches back to `position`.
    pub(crate) fn changes_since(
        &self,
        position: usize,
    ) -> Option<impl Iterator<Item = &JournalEntry>> {
        Some(self.journal.range(position.checked_sub(self.journal_start)?..))
    }

    /// Drops old changes. An index that is further behind is cheaper to build again.
    pub(crate) fn trim_journal(&mut self) {
        let kept = JOURNAL_MIN + 2 * self.summary.node_count;
        let excess = self.journal.len().saturating_sub(kept);
        self.journal.drain(..excess);
        self.journal.shrink_to(4 * kept);
        self.journal_start += excess;
    }

    /// Adds, replaces or removes a Node object. Its pods stay.
    pub(crate) fn set_node(&mut self, id: Id, info: Option<NodeInfo>) {
        let row = self.allocate_row(id);
        self.count_node(row, -1);
        self.table[row].info = info.map(Arc::new);
        self.count_node(row, 1);
        self.nodes_changed_at = self.position();
        self.free_row_if_unused(id, row);
    }

    /// Records the addition or removal of the row's Node in the journal and the summary. Its pods
    /// enter the journal too, because the node's labels decide in which domains they count.
    fn count_node(&mut self, row: Row, sign: i64) {
        let state = &self.table[row];
        let Some(node) = &state.info else { return };
        let pods = state.pods().map(|(pod, presence)| Some((pod.clone(), presence)));
        self.journal.extend(pods.chain([None]).map(|pod| JournalEntry {
            row,
            node: node.clone(),
            pod,
            sign,
        }));
        self.summary.count_node(node, sign);
    }

    /// Adds a pod to a node if `sign` is 1, and removes it if `sign` is -1.
    pub(crate) fn change_pod(
        &mut self,
        node: Id,
        pod: &Arc<PodInfo>,
        presence: Presence,
        sign: i64,
    ) {
        let row = self.allocate_row(node);
        let state = &mut self.table[row];
        state.change_pod(pod, presence, sign);
        if presence != Presence::Nominated {
            self.summary.count_pod(node, pod, presence, sign);
        }
        if let Some(node) = state.info.clone() {
            self.journal.push_back(JournalEntry {
                row,
                node,
                pod: Some((pod.clone(), presence)),
                sign,
            });
        }
        let terms = self.summary.terms.len();
        self.summary.count_terms(pod, sign);
        self.terms_version += u64::from(terms != self.summary.terms.len());
        self.free_row_if_unused(node, row);
    }

    fn allocate_row(&mut self, id: Id) -> Row {
        *self.rows.entry(id).or_insert_with(|| {
            self.free_rows.pop().unwrap_or_else(|| {
                self.table.push(Node::default());
                self.table.len() - 1
            })
        })
    }

    fn free_row_if_unused(&mut self, id: Id, row: Row) {
        if self.table[row] == Node::default() {
            self.rows.remove(&id);
            self.free_rows.push(row);
        }
    }
}

/// Compares the content, but not the rows or the journal.
impl PartialEq for Cluster {
    fn eq(&self, other: &Self) -> bool {
        let theirs = other.rows().map(|(id, row)| (id, &other.table[row]));
        self.summary == other.summary
            && self.rows().map(|(id, row)| (id, &self.table[row])).eq(theirs)
    }
}

impl Summary {
    fn count_node(&mut self, node: &NodeInfo, sign: i64) {
        self.node_count =
            self.node_count.checked_add_signed(sign as isize).expect("a removed node was counted");
        for image in node.images.keys() {
            add_population(&mut self.images, *image, sign);
        }
        for (key, value) in &node.labels {
            let changed = edit_entry(&mut self.domains, *key, |domains| {
                edit_entry(domains, *value, |nodes| {
                    if sign > 0 { nodes.insert(node.id) } else { nodes.remove(&node.id) }
                })
            });
            assert!(changed, "the scheduler added or removed node {} twice", node.name());
        }
    }

    fn count_pod(&mut self, node: Id, pod: &Arc<PodInfo>, presence: Presence, sign: i64) {
        let key = (pod.cohort, presence);
        edit_entry(&mut self.cohorts, pod.object.key.namespace.clone(), |cohorts| {
            let new = || Cohort { sample: pod.clone(), by_node: BTreeMap::new() };
            let cohort = cohorts.entry(key).or_insert_with(new);
            add_population(&mut cohort.by_node, node, sign);
            if cohort.by_node.is_empty() {
                cohorts.remove(&key);
            }
        });
        for claim in &pod.claims {
            add_population(&mut self.claim_users, claim.clone(), sign);
        }
        if let Some(group) = pod.group.as_ref()
            && pod.node.is_some()
            && !pod.is_terminating()
        {
            add_population(&mut self.group_members, group.clone(), sign);
        }
    }

    fn count_terms(&mut self, pod: &PodInfo, sign: i64) {
        for term in &pod.template.terms {
            let (_, count) = self.terms.entry(term.id).or_insert_with(|| (term.clone(), 0));
            *count += sign;
            assert!(*count >= 0, "the scheduler removed an affinity term that it had not counted");
            if *count == 0 {
                self.terms.remove(&term.id);
            }
        }
    }
}

/// Edits a value in a map that leaves out empty values and zeros.
pub(crate) fn edit_entry<K: Ord, V: Default + PartialEq, R>(
    map: &mut BTreeMap<K, V>,
    key: K,
    edit: impl FnOnce(&mut V) -> R,
) -> R {
    match map.entry(key) {
        Entry::Occupied(mut entry) => {
            let result = edit(entry.get_mut());
            if *entry.get() == V::default() {
                entry.remove();
            }
            result
        }
        Entry::Vacant(entry) => {
            let mut value = V::default();
            let result = edit(&mut value);
            if value != V::default() {
                entry.insert(value);
            }
            result
        }
    }
}

/// Like [`add_count`], for a number of existing pods or nodes.
///
/// # Panics
/// If the number becomes negative: the cache has removed something that it had not added.
#[track_caller]
pub(crate) fn add_population<K: Ord>(counts: &mut BTreeMap<K, i64>, key: K, amount: i64) -> i64 {
    let count = add_count(counts, key, amount);
    assert!(count >= 0, "a count in the scheduler's cache is {count} after adding {amount}");
    count
}

/// Adds to a count in a map that leaves out zeros, and returns the new count.
pub(crate) fn add_count<K: Ord>(counts: &mut BTreeMap<K, i64>, key: K, amount: i64) -> i64 {
    edit_entry(counts, key, |count| {
        *count += amount;
        *count
    })
}
