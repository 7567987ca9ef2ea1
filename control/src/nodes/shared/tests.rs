//! Compares what a node has after following the shared feed with a fresh copy.
use super::*;
use futures::FutureExt as _;
use messages::ToNode;
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::sync::Arc;
use store::testing::ViewBuilder;

const SLICES: &str = "endpointslices.discovery.k8s.io";

/// The texts that a node has, by resource and name.
type NodeCopy = BTreeMap<(String, String), String>;

fn receive(copy: &mut NodeCopy, message: ToNode) {
    match message {
        ToNode::Batch(messages) => messages.into_iter().for_each(|one| receive(copy, one)),
        ToNode::Set { resource, object } => {
            let value: Value = serde_json::from_str(object.get()).expect("JSON");
            let name = value["metadata"]["name"].as_str().expect("a name");
            copy.insert((resource, name.into()), object.get().into());
        }
        ToNode::Edit { resource, name, difference, .. } => {
            let text = copy.get_mut(&(resource, name)).expect("the node has the object");
            *text = difference.apply(text).expect("the difference fits");
        }
        ToNode::Gone { resource, name, .. } => drop(copy.remove(&(resource, name))),
        other => panic!("{other:?}"),
    }
}

/// Reads as a session does, and returns the bytes too.
fn read(feed: &SharedFeed, copy: &mut NodeCopy, start: SharedStart) -> (SharedPosition, usize) {
    if matches!(start, SharedStart::Nothing) {
        copy.clear();
    }
    let Some((frames, position)) = finish(feed.read(start)) else {
        return read(feed, copy, SharedStart::Nothing);
    };
    for frame in &frames {
        receive(copy, ToNode::decode(frame).expect("decodes"));
    }
    (position, size(&frames))
}

fn finish<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    std::iter::repeat_with(|| future.as_mut().now_or_never()).flatten().next().expect("it ends")
}

/// Bit `n` of `ready` is the readiness of endpoint `n`.
fn slice(endpoints: u32, ready: u32) -> Value {
    let endpoint = |number: u32| {
        json!({
            "addresses": [format!("10.244.{number}.2")], "nodeName": format!("nöde-{number}"),
            "conditions": {"ready": ready.checked_shr(number).is_none_or(|bits| bits & 1 == 1)},
            "targetRef": {"kind": "Pod", "name": format!("pod-{number}")},
        })
    };
    let endpoints: Vec<Value> = (0..endpoints).map(endpoint).collect();
    json!({"kind": "EndpointSlice", "addressType": "IPv4", "endpoints": endpoints})
}

/// Puts or deletes an object.
fn write(log: &mut ViewBuilder, key: Key, value: Option<Value>) -> Vec<Arc<WatchEvent>> {
    let exists = log.view().get_key(&key).is_some();
    let change = value.map_or(Change::Delete, |mut value| {
        value["apiVersion"] = json!("v1");
        value["metadata"] = json!({"name": &*key.name, "namespace": &*key.namespace});
        Change::Put(api::kinds::body(&key.resource, &value).expect("a body"))
    });
    if !exists && change == Change::Delete {
        return Vec::new();
    }
    let condition = if exists { Condition::Exists } else { Condition::Absent };
    log.apply(Millis(0), vec![Write { key, condition, change }]).events
}

/// A member's feed, and the events that it has not seen yet.
#[derive(Default)]
struct Publisher {
    feed: SharedFeed,
    events: Vec<Arc<WatchEvent>>,
}

impl Publisher {
    fn step(&mut self, log: &ViewBuilder, sessions: usize) {
        let events = std::mem::take(&mut self.events);
        let through = log.view().revision();
        finish(self.feed.advance(sessions, through, |objects| objects.apply(&events)));
    }

    fn reset(&mut self, log: &ViewBuilder) {
        self.events.clear();
        finish(self.feed.advance(1, log.view().revision(), |objects| objects.reset(&log.view())));
    }
}

fn change(kind: u8, name: u8, value: Option<u32>) -> (Key, Option<Value>) {
    let node = |number: u32| {
        let address = format!("10.0.0.{}", number % 3);
        let range = if number.is_multiple_of(5) { "" } else { "10.244.1.0/24" };
        json!({
            "kind": "Node", "spec": {"podCIDR": range},
            "status": {"addresses": [{"type": "InternalIP", "address": address}], "phase": number},
        })
    };
    let service = |number| json!({"kind": "Service", "spec": {"ports": [{"port": number % 4}]}});
    let name = name.to_string();
    match kind {
        0 => (Key::new("nodes", "", &name), value.map(node)),
        1 => (Key::new("services", "ns", &name), value.map(service)),
        _ => (Key::new(SLICES, "ns", &name), value.map(|bits| slice(12 + bits % 4, bits))),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Two members take steps at different times or miss events. The node reads rarely or often,
    /// and changes between them.
    #[test]
    fn a_node_that_follows_differences_equals_one_that_gets_everything(
        actions in prop::collection::vec(
            (0..40_u8, 0..4_u8, 0..16_u8, prop::option::weighted(0.8, any::<u32>())), 1..400),
        reads_every in prop::sample::select(vec![1, 7, 150]),
    ) {
        let mut log = ViewBuilder::default();
        let mut members = <[Publisher; 2]>::default();
        let mut copy = NodeCopy::new();
        let mut start = SharedStart::Nothing;
        let mut leader = 0;
        for (number, (action, kind, name, value)) in actions.into_iter().enumerate() {
            let (key, value) = change(kind, name, value);
            let events = write(&mut log, key, value);
            members.iter_mut().for_each(|member| member.events.extend(events.clone()));
            match (action, start) {
                (0, _) => members[usize::from(kind % 2)].reset(&log),
                (1..=3, _) => members[1 - leader].step(&log, 0),
                (4, _) => start = SharedStart::Nothing,
                (5 | 6, SharedStart::Position(position)) => {
                    leader = usize::from(kind % 2);
                    start = SharedStart::Revision(position.through);
                }
                (7..=30, _) => members[leader].step(&log, 1),
                _ => {}
            }
            if number % reads_every != 0 || action > 36 {
                continue;
            }

            members[leader].step(&log, 1);
            let (position, _) = read(&members[leader].feed, &mut copy, start);
            start = SharedStart::Position(position);
            let mut fresh = Publisher::default();
            let mut expected = NodeCopy::new();
            fresh.reset(&log);
            read(&fresh.feed, &mut expected, SharedStart::Nothing);
            prop_assert_eq!(&copy, &expected);
        }
    }
}

#[test]
fn a_node_that_keeps_up_does_not_wait_while_frames_are_encoded() {
    let mut log = ViewBuilder::default();
    let mut member = Publisher::default();
    let start = SharedStart::Position(member.feed.head());
    let (key, value) = change(1, 0, Some(1));
    member.events = write(&mut log, key, value);
    member.step(&log, 1);

    let _encoding = member.feed.state.try_lock().expect("nothing is encoded now");
    let read = member.feed.read(start).now_or_never().flatten();
    assert_eq!(read.map(|(frames, _)| frames.len()), Some(1));
}

#[test]
fn a_new_leader_sends_differences_to_objects_of_the_former_one() {
    let mut log = ViewBuilder::default();
    let mut copy = NodeCopy::new();
    let mut former = Publisher::default();
    let mut new = Publisher::default();
    let key = Key::new(SLICES, "ns", "s");
    write(&mut log, key.clone(), Some(slice(100, u32::MAX)));
    former.reset(&log);
    finish(new.feed.advance(0, log.view().revision(), |objects| objects.reset(&log.view())));
    let (position, _) = read(&former.feed, &mut copy, SharedStart::Nothing);
    let start = SharedStart::Revision(position.through);
    let (position, _) = read(&new.feed, &mut copy, start);

    new.events = write(&mut log, key, Some(slice(100, u32::MAX - 4)));
    new.step(&log, 1);
    let (_, bytes) = read(&new.feed, &mut copy, SharedStart::Position(position));
    assert!((1..250).contains(&bytes), "{bytes}");
}

#[test]
fn one_endpoints_readiness_costs_few_bytes_and_an_unneeded_change_none() {
    let mut log = ViewBuilder::default();
    let mut member = Publisher::default();
    let mut copy = NodeCopy::new();
    let mut start = SharedStart::Nothing;
    let mut send = |(key, value)| {
        member.events = write(&mut log, key, value);
        member.step(&log, 1);
        let (position, bytes) = read(&member.feed, &mut copy, start);
        start = SharedStart::Position(position);
        bytes
    };

    let key = Key::new(SLICES, "ns", "s");
    assert!(send((key.clone(), Some(slice(100, u32::MAX)))) < 1_500);
    assert!((1..250).contains(&send((key, Some(slice(100, u32::MAX - 4))))));
    assert!(send(change(0, 0, Some(1))) > 0);
    assert_eq!(send(change(0, 0, Some(4))), 0, "the Node has the same route");

    let route = r#"{"address":"10.0.0.1","metadata":{"name":"0"},"range":"10.244.1.0/24"}"#;
    assert_eq!(copy[&("routes".into(), "0".into())], route);
    assert!(!copy[&(SLICES.into(), "s".into())].contains("targetRef"));
}
