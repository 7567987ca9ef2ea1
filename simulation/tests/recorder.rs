//! Runs the recorder against a source that does what Rutter's own API server never does: it goes
//! back in time, accepts a watch from a future version, and breaks a slow page off after a minute.
//! kube-apiserver does all three.
use bytes::Bytes;
use client::ApiError;
use client::patience::Patience;
use client::reflector::{ApiReply, ClusterApi};
use consensus::Member;
use futures::future::{BoxFuture, pending};
use futures::{FutureExt as _, StreamExt as _};
use model::recording::Recording;
use parking_lot::Mutex;
use recorder::{Recorder, Source};
use serde_json::{Value, json};
use simulation::world::trace::Node;
use simulation::world::{Order, World};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TICK: Duration = Duration::from_millis(100);
const MINUTE: Duration = Duration::from_secs(60);

/// A cluster whose only kind is ConfigMap.
#[derive(Clone, Default)]
struct SimulatedSource(Arc<Mutex<SourceState>>);

#[derive(Default)]
struct SourceState {
    /// The name and the value of each write. `None` is a write of another kind. The version of the
    /// source is the length of this list.
    writes: Vec<Option<(String, String)>>,
    is_down: bool,
    refuses_lists: bool,
    /// Whether the recorder treats it as a real source, and repeats requests.
    is_foreign: bool,
    /// How many of the next requests for a watch are told to retry.
    busy_watches: u32,
    /// No response begins before this time, as while a user logs in.
    silent_until: Option<rt::Instant>,
    /// The bytes of a page that arrive in one tick, or `None` for a fast link.
    tick_bytes: Option<usize>,
    lists: usize,
}

impl SimulatedSource {
    fn write(&self, name: &str, value: &str) {
        self.0.lock().writes.push(Some((name.into(), value.into())));
    }

    fn restore(&self, version: usize) {
        self.0.lock().writes.truncate(version);
    }

    /// Returns the value of each ConfigMap.
    fn values(&self) -> BTreeMap<String, String> {
        self.0.lock().writes.iter().flatten().cloned().collect()
    }

    fn page(&self, path: &str) -> Value {
        let first = parameter(path, "continue").unwrap_or(0);
        let end = first + parameter(path, "limit").expect("the recorder asks for pages");
        let values = self.values();
        let all = values.iter().map(|(name, value)| config_map(name, value, 1));
        let items: Vec<Value> = all.take(end).skip(first).collect();
        let next = if end < values.len() { end.to_string() } else { String::new() };

        let mut state = self.0.lock();
        state.lists += 1;
        let metadata = json!({"resourceVersion": state.writes.len().to_string(), "continue": next});
        json!({"metadata": metadata, "items": items})
    }

    /// Sends a body at the speed of the link.
    fn send(&self, body: &Value) -> ApiReply {
        let body = Bytes::from(body.to_string());
        let tick_bytes = self.0.lock().tick_bytes.unwrap_or(body.len());
        let deadline = rt::now().after(MINUTE);
        let starts = (0..body.len()).step_by(tick_bytes);
        let pieces = futures::stream::iter(starts).then(move |start| {
            let piece = body.slice(start..body.len().min(start + tick_bytes));
            rt::sleep(TICK).map(move |()| if rt::now() < deadline { Ok(piece) } else { broken() })
        });
        (200, pieces.boxed())
    }

    /// Sends the writes after `version` for a minute, also if that version lies in the future.
    fn watch(&self, version: usize) -> ApiReply {
        let end = rt::now().after(MINUTE);
        let events = futures::stream::unfold((self.clone(), version), move |(source, sent)| {
            rt::sleep(TICK).map(move |()| {
                let lines = source.0.lock().events_after(sent);
                let sent = sent.max(source.0.lock().writes.len());
                (rt::now() < end).then_some((lines, (source, sent)))
            })
        });
        (200, events.boxed())
    }
}

impl SourceState {
    fn events_after(&self, sent: usize) -> Result<Bytes, ApiError> {
        if self.is_down {
            return broken();
        }
        let mut lines = String::new();
        for (version, write) in (1..).zip(&self.writes).skip(sent) {
            let event = match write {
                Some((name, value)) => {
                    json!({"type": "MODIFIED", "object": config_map(name, value, version)})
                }
                None => json!({"type": "BOOKMARK", "object": config_map("", "", version)}),
            };
            lines += &format!("{event}\n");
        }
        Ok(lines.into())
    }
}

impl ClusterApi for SimulatedSource {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        let kind = json!({
            "name": "configmaps", "kind": "ConfigMap", "namespaced": true, "verbs": ["watch"],
        });
        let is_down = self.0.lock().is_down;
        let refuses_lists = self.0.lock().refuses_lists;
        let reply = match (path, parameter(path, "resourceVersion")) {
            _ if is_down => broken(),
            ("/apis", _) => Ok(self.send(&json!({"kind": "APIGroupList"}))),
            ("/api/v1", _) => {
                Ok(self.send(&json!({"kind": "APIResourceList", "resources": [kind]})))
            }
            (_, Some(_)) if self.0.lock().busy_watches > 0 => {
                self.0.lock().busy_watches -= 1;
                Err(ApiError::Busy { code: 429, retry_after: None, body: Bytes::new() })
            }
            (_, Some(version)) => Ok(self.watch(version)),
            _ if refuses_lists && path.contains("configmaps") => broken(),
            _ if path.starts_with("/api/v1/configmaps?") => Ok(self.send(&self.page(path))),
            _ => Ok((404, futures::stream::empty().boxed())),
        };
        let silent_until = self.0.lock().silent_until;
        Box::pin(async move {
            if let Some(end) = silent_until {
                rt::sleep_until(end).await;
            }
            reply
        })
    }

    fn patience(&self) -> Patience {
        if self.0.lock().is_foreign { Patience::Foreign } else { Patience::Member }
    }
}

fn broken<T>() -> Result<T, ApiError> {
    Err(std::io::Error::other("connection reset").into())
}

fn parameter(path: &str, name: &str) -> Option<usize> {
    let mut pairs = path.split(['?', '&']);
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

fn config_map(name: &str, value: &str, version: usize) -> Value {
    let metadata = json!({"namespace": "a", "name": name, "resourceVersion": version.to_string()});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"value": value}})
}

/// A recorder and its source, in virtual time.
struct Trial {
    world: World,
    source: SimulatedSource,
    member: Member,
}

impl Trial {
    /// Starts the recorder on a source with one ConfigMap, and the version 1.
    fn start() -> Self {
        let source = SimulatedSource::default();
        source.write("kept", "first");
        let trial = Self::record(source);
        trial.wait(Duration::from_secs(5));
        assert!(trial.is_equal());
        trial
    }

    fn record(source: SimulatedSource) -> Self {
        let world = World::new(1, Order::Fifo);
        let member = world.enter(Member::standalone);
        let starting = Recorder::start(member.clone(), Source::new(Arc::new(source.clone())));
        world.spawn_on(Node(1), "recorder", async {
            let recorder = starting.await.expect("the source answers");
            recorder.run(pending().boxed()).await.expect("the source stays the same cluster");
        });
        Self { world, source, member }
    }

    fn wait(&self, time: Duration) {
        self.world.run(self.world.time() + time.as_nanos() as u64, |_| false);
        assert!(self.world.panics().is_empty(), "{:?}", self.world.panics());
    }

    /// Stops the source until the recorder has opened a gap, and calls `change` meanwhile.
    fn outage(&self, change: impl FnOnce()) {
        self.source.0.lock().is_down = true;
        self.wait(Duration::from_secs(5));
        assert!(self.has_open_gap());
        change();
        self.source.0.lock().is_down = false;
    }

    /// Waits for a minute, during which the recording must be right or say that it is not.
    fn assert_never_silently_wrong(&self) {
        for _ in 0..600 {
            self.wait(TICK);
            assert!(self.is_equal() || self.has_open_gap(), "{:?}", self.recording());
        }
        assert!(self.is_equal() && !self.has_open_gap(), "{:?}", self.recording());
    }

    fn recording(&self) -> Recording {
        self.member.view().recording().unwrap_or_default()
    }

    fn has_open_gap(&self) -> bool {
        !self.recording().interrupted.is_empty()
    }

    fn is_equal(&self) -> bool {
        let mut recorded = BTreeMap::new();
        for map in self.member.view().list("configmaps", None) {
            let value = map.value_at(&["data", "value"]);
            recorded.insert(map.key.name.to_string(), value.as_str().expect("a text").to_owned());
        }
        recorded == self.source.values()
    }
}

#[test]
fn a_restore_during_an_outage_is_recorded_whether_or_not_the_versions_have_caught_up() {
    for new_writes in 0..=3 {
        let trial = Trial::start();
        trial.source.write("kept", "lost");
        trial.source.write("lost", "lost");
        trial.wait(Duration::from_secs(5));
        trial.outage(|| {
            trial.source.restore(1);
            for number in 0..new_writes {
                trial.source.write(&format!("new-{number}"), "new");
            }
        });
        trial.assert_never_silently_wrong();
        assert!(trial.recording().gaps[0].reason.contains("restore"));
    }
}

#[test]
fn a_restore_that_changes_no_object_of_a_kind_does_not_hide_its_next_change() {
    let trial = Trial::start();
    trial.source.0.lock().writes.extend([None, None, None]);
    trial.wait(Duration::from_secs(5));
    trial.outage(|| trial.source.restore(1));
    trial.assert_never_silently_wrong();

    trial.source.write("kept", "second");
    trial.wait(Duration::from_secs(1));
    assert!(trial.is_equal());
}

#[test]
fn a_restore_without_a_broken_watch_is_found_although_the_version_is_the_same() {
    let _marks = model::marks::ExpectedMarks::new(&["recorder-differs-from-source"]);
    let trial = Trial::start();
    trial.source.write("kept", "lost");
    trial.wait(Duration::from_secs(5));
    trial.source.restore(1);
    trial.source.write("kept", "second");

    trial.wait(11 * MINUTE);
    assert!(trial.is_equal());
    assert!(trial.recording().gaps[0].reason.contains("restore"));
}

#[test]
fn a_restore_is_found_at_once_although_retries_have_hidden_the_restart_of_the_source() {
    let trial = Trial::start();
    trial.source.0.lock().is_foreign = true;
    trial.source.write("lost", "lost");
    // The first watch ends regularly after a minute, and the next one is refused.
    trial.source.0.lock().busy_watches = 10;
    trial.wait(MINUTE);
    assert!((1..10).contains(&trial.source.0.lock().busy_watches));
    assert!(trial.is_equal() && !trial.has_open_gap() && trial.recording().gaps.is_empty());

    trial.source.restore(1);
    trial.wait(Duration::from_secs(15));
    assert!(trial.is_equal());
    assert!(trial.recording().gaps[0].reason.contains("restore"));
}

#[test]
fn a_watch_that_waits_for_minutes_is_a_gap_until_its_changes_have_arrived() {
    let trial = Trial::start();
    trial.source.0.lock().is_foreign = true;
    trial.source.0.lock().silent_until = Some(trial.world.enter(rt::now).after(5 * MINUTE));
    trial.wait(2 * MINUTE);
    assert!(trial.has_open_gap());

    trial.source.write("kept", "second");
    trial.wait(2 * MINUTE + MINUTE / 2);
    trial.assert_never_silently_wrong();
    assert_eq!(trial.recording().gaps.len(), 1);
}

#[test]
fn a_kind_that_cannot_be_checked_has_a_gap_since_its_last_check() {
    let trial = Trial::start();
    let began = trial.recording().began;
    trial.source.0.lock().refuses_lists = true;
    trial.wait(11 * MINUTE);
    assert!(trial.recording().interrupted["configmaps"].since < began + 5_000);

    trial.source.0.lock().refuses_lists = false;
    trial.wait(MINUTE);
    assert!(!trial.has_open_gap() && trial.recording().gaps[0].reason.contains("compared"));
}

#[test]
fn a_difference_from_before_an_outage_has_a_gap_from_before_it() {
    let trial = Trial::start();
    trial.source.write("kept", "lost");
    trial.wait(Duration::from_secs(5));
    let restored = trial.member.view().time().0;
    trial.source.restore(1);
    trial.source.write("kept", "second");
    trial.wait(5 * MINUTE);

    trial.outage(|| {});
    trial.assert_never_silently_wrong();
    assert!(trial.recording().gaps[0].from <= restored);
}

#[test]
fn the_changes_of_an_outage_are_recorded_one_by_one_if_the_source_still_has_them() {
    let trial = Trial::start();
    trial.outage(|| {
        trial.source.write("kept", "second");
        trial.source.write("kept", "first");
    });
    let revision = || trial.member.view().get("configmaps", "a", "kept").map(|map| map.revision);
    let before = revision();
    trial.wait(MINUTE);

    assert!(trial.is_equal() && !trial.has_open_gap() && revision() > before);
    assert_eq!(trial.recording().gaps[0].reason, "the source did not answer");
}

#[test]
fn the_checks_of_a_busy_source_are_few_and_name_no_gap() {
    let trial = Trial::start();
    trial.source.0.lock().tick_bytes = Some(200);
    for number in 0..4_500 {
        trial.source.write(&format!("busy-{}", number % 7), &number.to_string());
        trial.wait(Duration::from_millis(330));
    }
    trial.wait(Duration::from_secs(1));

    assert!(trial.is_equal() && !trial.has_open_gap());
    assert_eq!((trial.recording().gaps, trial.source.0.lock().lists), (Vec::new(), 3));
}

#[test]
fn large_objects_arrive_over_a_link_that_needs_minutes_for_their_list() {
    let source = SimulatedSource::default();
    source.0.lock().tick_bytes = Some(200);
    for number in 0..40 {
        source.write(&format!("large-{number}"), &"x".repeat(10_000));
    }
    let trial = Trial::record(source);
    trial.wait(6 * MINUTE);
    assert!(trial.is_equal() && !trial.has_open_gap());
}
