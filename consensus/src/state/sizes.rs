//! Limits the bytes of the state, in all (etcd: `--quota-backend-bytes`) and for each namespace,
//! and the bytes that a namespace writes to the log. The member that submits a command checks it
//! against its own view, so the limits are not part of the fold, and hold for every author.
//!
//! The state machine counts the *stored* bytes from the events. An admitted command counts as
//! *pending* until its submission ends, so that concurrent commands cannot all take the same free
//! bytes. A member knows only its own pending commands, so several members together can exceed a
//! limit by what they have in flight.
pub(crate) mod priority;

use crate::config::WriteLimits;
use crate::limits::{
    NODE_PARTS, NOTICE_PARTS, OBJECT_OVERHEAD_BYTES, REFUSAL_SHOWN_FOR, REPLACED_BYTES_MIN,
    REPLACED_PARTS, UPKEEP_PARTS,
};
use crate::state::disk_alarms::DiskLevel;
use crate::state::sizes::priority::{NODE_ACTOR, NODES, Priority};
use model::command::{Change, Command};
use model::object::Object;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

const DAY_MS: u128 = 24 * 3_600 * 1_000;

/// The sizes of the state, kept up to date from the events of the fold.
#[derive(Default)]
pub(crate) struct StateSizes {
    pub(crate) limits: WriteLimits,
    inner: Mutex<Sizes>,
}

#[derive(Default)]
struct Sizes {
    total: Usage,
    namespaces: BTreeMap<Arc<str>, Usage>,
    /// What each node has lately added through this member, in `written`.
    nodes: BTreeMap<String, Usage>,
    refused_writes: u64,
    /// When a limit has last refused a write, and its message.
    last_refusal: Option<(Millis, String)>,
    /// The revision of the newest checkpoint, and the bytes of its objects that were replaced or
    /// deleted since.
    checkpoint: Revision,
    replaced: u64,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    stored: u64,
    /// The growth of this member's commands that are not applied yet.
    pending: u64,
    /// The bytes written lately, as of `written_at`. They shrink by the daily limit each day.
    written: u64,
    written_at: Millis,
}

/// An admitted command. Its growth counts against the limits until this is dropped.
pub(crate) struct Admitted<'a> {
    sizes: &'a StateSizes,
    growth: Vec<(Arc<str>, u64)>,
}

impl StateSizes {
    pub(crate) fn new(limits: WriteLimits) -> Self {
        Self { limits, inner: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Sizes> {
        self.inner.lock()
    }

    pub(crate) fn total_bytes(&self) -> u64 {
        self.lock().total.stored
    }

    pub(crate) fn refused_writes(&self) -> u64 {
        self.lock().refused_writes
    }

    /// The message of the last refusal, if that is recent.
    pub(crate) fn recent_refusal(&self) -> Option<String> {
        let (time, reason) = self.lock().last_refusal.clone()?;
        let age_ms = u128::from(rt::wall().0.abs_diff(time.0));
        (age_ms < REFUSAL_SHOWN_FOR.as_millis()).then_some(reason)
    }

    /// The namespace with the most bytes, and their number.
    pub(crate) fn largest_namespace(&self) -> Option<(Arc<str>, u64)> {
        let sizes = self.lock();
        let namespaces = sizes.namespaces.iter().filter(|(name, _)| !name.is_empty());
        let (name, usage) = namespaces.max_by_key(|(_, usage)| usage.stored)?;
        Some((name.clone(), usage.stored))
    }

    pub(crate) fn note_checkpoint(&self, revision: Revision) {
        let mut sizes = self.lock();
        sizes.checkpoint = revision;
        sizes.replaced = 0;
    }

    /// Whether a new checkpoint would free much memory: the newest one keeps its objects there.
    pub(crate) fn is_checkpoint_outdated(&self) -> bool {
        let sizes = self.lock();
        sizes.replaced >= REPLACED_BYTES_MIN.max(sizes.total.stored / REPLACED_PARTS)
    }

    /// Counts the objects of a state that was restored from a checkpoint.
    pub(crate) fn reset(&self, view: &View) {
        self.note_checkpoint(view.revision());
        let mut sizes = self.lock();
        sizes.total.stored = 0;
        for usage in sizes.namespaces.values_mut() {
            usage.stored = 0;
        }
        for object in view.all() {
            sizes.total.stored += size_of(object);
            sizes.update(&object.key.namespace, &self.limits, |usage| {
                usage.stored += size_of(object)
            });
        }
    }

    /// Counts the changes of applied entries.
    pub(crate) fn note(&self, events: &[Arc<WatchEvent>]) {
        let mut sizes = self.lock();
        for event in events {
            let before = event.before.as_deref().map_or(0, size_of);
            if event.before.as_ref().is_some_and(|old| old.revision <= sizes.checkpoint) {
                sizes.replaced += before;
            }
            let is_deleted = event.event_type == EventType::Deleted;
            if is_deleted && &*event.object.key.resource == NODES {
                sizes.nodes.remove(&*event.object.key.name);
            }
            let after = if is_deleted { 0 } else { size_of(&event.object) };
            sizes.total.stored = sizes.total.stored + after - before;
            sizes.update(&event.object.key.namespace, &self.limits, |usage| {
                usage.stored = usage.stored + after - before;
                usage.written =
                    usage.written_lately(event.time, self.limits.namespace_daily_bytes) + after;
                usage.written_at = event.time;
            });
        }
    }

    /// Admits a command, or says why a full disk or a limit refuses it.
    ///
    /// The checks and the reservation happen under one lock, so two commands cannot both take the
    /// last free bytes. A command of a higher `Priority` may pass a limit, because a full cluster
    /// must still be able to delete objects.
    pub(crate) fn admit(
        &self,
        view: &View,
        disk: DiskLevel,
        command: &Command,
    ) -> Result<Admitted<'_>, String> {
        let growth = growth_of(view, command);
        let mut sizes = self.lock();
        let refusal = |priority| {
            refusal_for_disk(disk, priority)
                .or_else(|| sizes.refusal(&self.limits, &growth, priority))
        };
        // Most commands are admitted whatever their priority, which is more work to find.
        if refusal(Priority::Ordinary).is_some()
            && let Some(reason) = refusal(Priority::of(view, command))
        {
            return Err(sizes.refuse(reason));
        }

        // Each node also has a daily allowance, so that one node cannot fill the state. Its
        // essential reports pass even when that is used up.
        let added = growth.iter().map(|(_, bytes)| bytes).sum();
        if let Some(node) = command.actor.strip_prefix(NODE_ACTOR)
            && let Some(limit) = self.limits.state_bytes.map(|bytes| bytes / NODE_PARTS)
            && !sizes.charge_node(node, added, limit, view.time())
            && Priority::of(view, command) != Priority::Essential
        {
            return Err(sizes.refuse(format!(
                "node {node} may add {limit} bytes of objects a day: check what it writes, or \
                 raise --state-bytes on all members"
            )));
        }

        // Reserve the growth until the caller drops the result.
        let mut growth = growth;
        growth.retain(|(_, bytes)| *bytes > 0);
        for (namespace, bytes) in &growth {
            sizes.total.pending += bytes;
            sizes.update(namespace, &self.limits, |usage| usage.pending += bytes);
        }
        Ok(Admitted { sizes: self, growth })
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        for (namespace, bytes) in &self.growth {
            let mut sizes = self.sizes.lock();
            sizes.total.pending -= bytes;
            sizes.update(namespace, &self.sizes.limits, |usage| usage.pending -= bytes);
        }
    }
}

impl Sizes {
    fn refuse(&mut self, reason: String) -> String {
        self.refused_writes += 1;
        self.last_refusal = Some((rt::wall(), reason.clone()));
        reason
    }

    /// Counts the bytes for the node, unless they exceed its daily limit.
    fn charge_node(&mut self, node: &str, bytes: u64, daily: u64, now: Millis) -> bool {
        let usage = self.nodes.entry(node.to_owned()).or_default();
        let written = usage.written_lately(now, Some(daily)) + bytes;
        if written <= daily {
            usage.written = written;
            usage.written_at = now;
        }
        written <= daily
    }

    /// Changes the usage of a namespace. Forgets an empty one, unless it has written much.
    fn update(
        &mut self,
        namespace: &Arc<str>,
        limits: &WriteLimits,
        change: impl FnOnce(&mut Usage),
    ) {
        let usage = match self.namespaces.get_mut(namespace) {
            Some(usage) => usage,
            None => self.namespaces.entry(namespace.clone()).or_default(),
        };
        change(usage);
        let has_written_much =
            limits.namespace_daily_bytes.is_some_and(|max| usage.written > max / 2);
        if usage.stored + usage.pending == 0 && !has_written_much {
            self.namespaces.remove(namespace);
        }
    }

    /// Returns the message of the first limit that refuses a command with this `growth` by
    /// namespace: the size of the whole state, the size of a namespace, or a namespace's writes in
    /// a day.
    fn refusal(
        &self,
        limits: &WriteLimits,
        growth: &[(Arc<str>, u64)],
        priority: Priority,
    ) -> Option<String> {
        let exceeded =
            |limit: Option<u64>, bytes: u64| limit.filter(|limit| exceeds(bytes, *limit, priority));
        // A command that adds nothing passes the limits of size, even if they are exceeded already.
        let exceeded_by = |limit: Option<u64>, usage: &Usage, growth: u64| {
            if growth == 0 { None } else { exceeded(limit, usage.stored + usage.pending + growth) }
        };

        let total_growth = growth.iter().map(|(_, bytes)| bytes).sum();
        if let Some(limit) = exceeded_by(limits.state_bytes, &self.total, total_growth) {
            return Some(format!(
                "the cluster's objects would exceed their limit of {limit} bytes: delete objects, \
                 or raise --state-bytes on all members"
            ));
        }

        // Cluster-scoped objects have the empty namespace, and count only for the whole state.
        for (namespace, bytes) in growth.iter().filter(|(namespace, _)| !namespace.is_empty()) {
            let usage = self.namespaces.get(namespace).copied().unwrap_or_default();
            if let Some(limit) = exceeded_by(limits.namespace_bytes, &usage, *bytes) {
                return Some(format!(
                    "the objects of namespace {namespace} would exceed their limit of {limit} \
                     bytes: delete objects, or raise --namespace-bytes on all members"
                ));
            }
            // Even an update of the same size adds history. The count only shrinks with time, so
            // the clock is read only if the last count is too high.
            let daily = limits.namespace_daily_bytes;
            if exceeded(daily, usage.written).is_some()
                && let Some(limit) = exceeded(daily, usage.written_lately(rt::wall(), daily))
            {
                return Some(format!(
                    "namespace {namespace} has used its {limit} bytes of history a day: write less \
                     often, or raise --namespace-daily-bytes on all members"
                ));
            }
        }
        None
    }
}

impl Usage {
    /// Returns the written bytes that still count at `now`. They shrink evenly, by `daily` bytes a
    /// day.
    fn written_lately(&self, now: Millis, daily: Option<u64>) -> u64 {
        let Some(daily) = daily else { return 0 };
        // If the log's time was set back, the bytes would otherwise count until it has caught up.
        let elapsed_ms = u128::from(now.0.abs_diff(self.written_at.0));
        let expired = u64::try_from(elapsed_ms * u128::from(daily) / DAY_MS).unwrap_or(u64::MAX);
        self.written.saturating_sub(expired)
    }
}

/// Returns the message for a command whose priority is too low for a disk at this level.
fn refusal_for_disk(disk: DiskLevel, priority: Priority) -> Option<String> {
    let needed = match disk {
        DiskLevel::Available => Priority::Ordinary,
        DiskLevel::Full => Priority::Upkeep,
        DiskLevel::ReserveLow => Priority::Essential,
    };
    (priority < needed).then(|| {
        "the disk of a member is full, so the cluster takes only deletions: free space on it \
         (`rutter status` names the member)"
            .to_owned()
    })
}

/// Whether `bytes` exceeds `limit` by more than a command of this priority may.
fn exceeds(bytes: u64, limit: u64, priority: Priority) -> bool {
    match priority {
        Priority::Ordinary => bytes > limit,
        Priority::Notice => bytes > limit.saturating_add(limit / NOTICE_PARTS),
        Priority::Upkeep => bytes > limit.saturating_add(limit / UPKEEP_PARTS),
        Priority::Essential => false,
    }
}

/// The bytes by which a command grows each namespace that it writes to; 0 if it does not.
fn growth_of(view: &View, command: &Command) -> Vec<(Arc<str>, u64)> {
    let mut changes: BTreeMap<&Arc<str>, (u64, u64)> = BTreeMap::new();
    for write in &command.writes {
        let after = match &write.change {
            Change::Put(body) => body.text.len() as u64 + OBJECT_OVERHEAD_BYTES,
            Change::Delete => 0,
            Change::Check | Change::Splice(_) => continue,
        };
        let (added, removed) = changes.entry(&write.key.namespace).or_default();
        *added += after;
        *removed += view.get_key(&write.key).map_or(0, |before| size_of(before));
    }
    let growth = changes.into_iter();
    growth.map(|(name, (added, removed))| (name.clone(), added.saturating_sub(removed))).collect()
}

/// The bytes of the object's body, and a fixed number for the fields that the fold inserts.
fn size_of(object: &Object) -> u64 {
    object.bytes.len() as u64 - u64::from(object.hole.1 - object.hole.0) + OBJECT_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests;
