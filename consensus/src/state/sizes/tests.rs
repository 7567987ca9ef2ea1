//! What each limit refuses, and what it still admits.
use super::*;
use model::command::{Condition, Write};
use model::object::Body;
use model::object::facet::Facet;
use model::object::key::Key;
use serde_json::{Value, json};
use store::apply::apply_entry;
use store::state::State;

const UNLIMITED: WriteLimits =
    WriteLimits { state_bytes: None, namespace_bytes: None, namespace_daily_bytes: None };
const DELETING: &str = "2026-01-01T00:00:00Z";

struct Cluster {
    state: State,
    sizes: StateSizes,
    disk: DiskLevel,
}

impl Cluster {
    fn new(limits: WriteLimits) -> Self {
        Self { state: State::default(), sizes: StateSizes::new(limits), disk: DiskLevel::Available }
    }

    /// Applies the command if it is admitted, and returns the refusal otherwise.
    fn submit(&mut self, actor: &str, writes: Vec<Write>) -> Result<(), String> {
        let command =
            Command { actor: actor.into(), ..store::testing::command(rt::unique(), writes) };
        let view = self.state.view();
        let _admitted = self.sizes.admit(&view, self.disk, &command)?;
        let entry = model::command::Entry::new(rt::wall(), 1, vec![command]);
        let record = model::record::encode(&entry);
        let applied = apply_entry(&mut self.state, view.index() + 1, Some(&record));
        self.sizes.note(&applied.expect("it decodes").1.events);
        Ok(())
    }
}

/// Writes `path`, which is resource/namespace/name, with `bytes` of data.
fn put(path: &str, condition: Condition, bytes: usize, mut metadata: Value) -> Write {
    let [resource, namespace, name] = path.split('/').collect::<Vec<_>>()[..] else { panic!() };
    metadata["name"] = name.into();
    let facet = Facet::from_metadata(&metadata);
    let object =
        json!({"apiVersion": "v1", "kind": "K", "metadata": metadata, "data": "x".repeat(bytes)});
    let change = Change::Put(Body::new(&object, facet).expect("a body"));
    Write { key: Key::new(resource, namespace, name), condition, change }
}

fn create(path: &str, bytes: usize) -> Write {
    put(path, Condition::Absent, bytes, json!({}))
}

fn update(path: &str, bytes: usize) -> Write {
    put(path, Condition::Exists, bytes, json!({}))
}

fn deleting(path: &str, bytes: usize, finalizers: &[&str]) -> Write {
    let metadata = json!({"deletionTimestamp": DELETING, "finalizers": finalizers});
    put(path, Condition::Exists, bytes, metadata)
}

fn delete(path: &str) -> Write {
    Write { change: Change::Delete, ..update(path, 0) }
}

#[test]
fn a_namespace_at_its_limit_refuses_growth_by_any_author_and_leaves_the_others_alone() {
    let limits =
        WriteLimits { state_bytes: Some(25_000), namespace_bytes: Some(10_000), ..UNLIMITED };
    let mut cluster = Cluster::new(limits);
    assert_eq!(cluster.submit("alice", vec![create("pods/a/one", 9_000)]), Ok(()));
    for actor in ["alice", "system:controller:replicaset", "system:node:n1"] {
        let refusal = cluster.submit(actor, vec![create("pods/a/two", 1_000)]).expect_err(actor);
        assert!(refusal.contains("namespace a would exceed"), "{refusal}");
    }
    assert!(cluster.submit("alice", vec![update("pods/a/one", 10_000)]).is_err());
    assert_eq!(cluster.submit("alice", vec![update("pods/a/one", 8_999)]), Ok(()));
    assert_eq!(cluster.submit("bob", vec![create("pods/b/one", 9_000)]), Ok(()));

    let refusal = cluster.submit("carol", vec![create("pods/c/one", 9_000)]).expect_err("too much");
    assert!(refusal.contains("--state-bytes"), "{refusal}");
    assert_eq!(cluster.submit("alice", vec![delete("pods/a/one")]), Ok(()));
    assert_eq!(cluster.submit("carol", vec![create("pods/c/one", 9_000)]), Ok(()));

    let counted = cluster.sizes.total_bytes();
    cluster.sizes.reset(&cluster.state.view());
    assert_eq!(cluster.sizes.total_bytes(), counted, "a restart counts the same");
}

#[test]
fn events_about_refusals_exceed_a_limit_a_little_and_leave_space_for_upkeep() {
    let mut cluster = Cluster::new(WriteLimits { namespace_bytes: Some(40_000), ..UNLIMITED });
    assert_eq!(cluster.submit("alice", vec![create("jobs/a/one", 39_000)]), Ok(()));
    assert!(cluster.submit("system:controller:job", vec![create("events/a/0", 1_000)]).is_err());
    let admitted = (0..100).take_while(|number| {
        let event = create(&format!("events/a/{number}"), 1_000);
        cluster.submit(priority::NOTICE_ACTOR, vec![event]).is_ok()
    });
    assert_eq!(admitted.count(), 4);
    assert_eq!(cluster.submit("system:controller:job", vec![update("jobs/a/one", 43_000)]), Ok(()));

    cluster.disk = DiskLevel::Full;
    assert!(cluster.submit(priority::NOTICE_ACTOR, vec![create("events/b/0", 10)]).is_err());
}

#[test]
fn a_deletion_does_not_admit_the_other_writes_of_a_transaction() {
    let mut cluster = Cluster::new(WriteLimits { namespace_bytes: Some(10_000), ..UNLIMITED });
    let objects = vec![create("pods/a/one", 10), create("jobs/a/one", 10)];
    assert_eq!(cluster.submit("alice", objects), Ok(()));
    let is_admitted = |disk, writes| {
        let note = r#"{"rule":"r","transaction":"apply"}"#.into();
        let command = Command { note, actor: "alice".into(), ..store::testing::command(1, writes) };
        cluster.sizes.admit(&cluster.state.view(), disk, &command).is_ok()
    };
    for large in [update("jobs/a/one", 90_000), create("events/a/one", 90_000)] {
        assert!(!is_admitted(DiskLevel::Available, vec![delete("pods/a/one"), large]));
    }
    assert!(is_admitted(DiskLevel::ReserveLow, vec![delete("pods/a/one")]));
}

#[test]
fn commands_in_flight_count_against_the_limit() {
    let sizes = StateSizes::new(WriteLimits { namespace_bytes: Some(10_000), ..UNLIMITED });
    let admit = |name| {
        let command = store::testing::command(1, vec![create(name, 6_000)]);
        sizes.admit(&View::default(), DiskLevel::Available, &command)
    };
    let first = admit("pods/a/one").expect("it fits");
    assert!(admit("pods/a/two").is_err());
    drop(first);
    assert!(admit("pods/a/two").is_ok());
    assert!(sizes.lock().namespaces.is_empty());
}

#[test]
fn every_step_of_a_deletion_is_admitted_far_beyond_the_limits_and_on_a_full_disk() {
    let mut cluster = Cluster::new(UNLIMITED);
    let held = put("pods/a/one", Condition::Absent, 9_000, json!({"finalizers": ["x", "y"]}));
    assert_eq!(cluster.submit("alice", vec![held, create("jobs/a/one", 10)]), Ok(()));
    let some = Some(100);
    cluster.sizes.limits =
        WriteLimits { state_bytes: some, namespace_bytes: some, namespace_daily_bytes: some };
    cluster.disk = DiskLevel::ReserveLow;

    assert!(cluster.submit("alice", vec![deleting("pods/a/one", 90_000, &["x", "y"])]).is_err());
    assert_eq!(cluster.submit("alice", vec![deleting("pods/a/one", 9_000, &["x", "y"])]), Ok(()));
    assert!(cluster.submit("alice", vec![deleting("pods/a/one", 9_100, &["x", "y"])]).is_err());
    let report = vec![deleting("pods/a/one", 9_100, &["x", "y"]), create("events/a/one", 100)];
    assert_eq!(cluster.submit("system:node:n1", report), Ok(()));
    assert_eq!(cluster.submit("alice", vec![deleting("pods/a/one", 9_200, &["x"])]), Ok(()));
    let last = vec![delete("pods/a/one"), update("jobs/a/one", 20), create("events/a/two", 100)];
    assert_eq!(cluster.submit("system:controller:job", last), Ok(()));
    assert!(cluster.submit("alice", vec![create("events/a/three", 100)]).is_err());
}

#[test]
fn a_full_disk_admits_upkeep_only_while_half_of_the_reserve_is_left() {
    let mut cluster = Cluster::new(UNLIMITED);
    let lease = "leases.coordination.k8s.io/a/one";
    assert_eq!(cluster.submit("alice", vec![create(lease, 10), create("jobs/a/one", 10)]), Ok(()));
    for (disk, is_admitted) in [(DiskLevel::Full, true), (DiskLevel::ReserveLow, false)] {
        cluster.disk = disk;
        assert!(cluster.submit("alice", vec![update("jobs/a/one", 9)]).is_err());
        assert!(cluster.submit("alice", vec![update(lease, 100_000)]).is_err());
        assert_eq!(cluster.submit("alice", vec![update(lease, 11)]).is_ok(), is_admitted);
        let status = vec![update("jobs/a/one", 11)];
        assert_eq!(cluster.submit("system:controller:job", status).is_ok(), is_admitted);
    }
}

#[test]
fn a_namespace_that_floods_the_log_is_refused_until_time_has_passed() {
    let limits = WriteLimits { namespace_daily_bytes: Some(100_000), ..UNLIMITED };
    let mut cluster = Cluster::new(limits);
    assert_eq!(cluster.submit("alice", vec![create("pods/a/one", 9_000)]), Ok(()));
    let admitted = (1..100).take_while(|round| {
        cluster.submit("alice", vec![update("pods/a/one", 9_000 + round)]).is_ok()
    });
    assert_eq!(admitted.count(), 10);
    assert_eq!(cluster.submit("bob", vec![create("pods/b/one", 9_000)]), Ok(()));

    let usage = cluster.sizes.lock().namespaces["a"];
    let half_a_day_later = Millis(usage.written_at.0 + 12 * 3_600 * 1_000);
    assert_eq!(
        usage.written_lately(half_a_day_later, limits.namespace_daily_bytes),
        usage.written - 50_000
    );
}

#[test]
fn a_checkpoint_is_outdated_when_many_of_its_own_objects_were_replaced() {
    const OBJECT_BYTES: usize = 1024 * 1024;
    let count = REPLACED_BYTES_MIN as usize / OBJECT_BYTES;
    let path = |number| format!("configmaps/a/{number}");
    let mut cluster = Cluster::new(UNLIMITED);
    for number in 0..count {
        assert_eq!(cluster.submit("alice", vec![create(&path(number), OBJECT_BYTES)]), Ok(()));
    }
    cluster.sizes.note_checkpoint(cluster.state.view().revision());

    // The checkpoint has only the first version of each object.
    for number in 1..count {
        assert_eq!(cluster.submit("alice", vec![update(&path(number), 1)]), Ok(()));
        assert_eq!(cluster.submit("alice", vec![update(&path(number), 100_000)]), Ok(()));
        assert_eq!(cluster.submit("alice", vec![delete(&path(number))]), Ok(()));
    }
    assert!(!cluster.sizes.is_checkpoint_outdated());
    assert_eq!(cluster.submit("alice", vec![delete(&path(0))]), Ok(()));
    assert!(cluster.sizes.is_checkpoint_outdated());

    cluster.sizes.note_checkpoint(cluster.state.view().revision());
    assert!(!cluster.sizes.is_checkpoint_outdated());
}
