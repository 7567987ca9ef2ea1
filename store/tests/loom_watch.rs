//! Checks every interleaving of the publisher and a watcher. With `--cfg weakened` the watcher
//! reads the newest revision after the ring, and the model must fail. tools/scripts/loom runs it.

mod sleeper;

use loom::thread;
use model::object::Uid;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use sleeper::wait_for;
use std::sync::Arc;
use store::watch::{Hub, WatchFilter};

fn event(revision: u64, resource: &str) -> Arc<WatchEvent> {
    let value = serde_json::json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "p", "namespace": "d"},
    });
    let body = api::kinds::body(resource, &value).expect("a body");
    let object =
        Arc::new(body.join(Key::new(resource, "d", "p"), Uid(1), Millis(1), Revision(revision)));
    Arc::new(WatchEvent {
        event_type: EventType::Added,
        revision: Revision(revision),
        time: Millis(1),
        object,
        before: None,
    })
}

/// Events 1 and 3 match, and event 2 does not. The watcher must have received all matching events
/// up to its reported revision.
#[test]
fn a_watcher_receives_all_events_up_to_the_reported_revision() {
    let events = [event(1, "pods"), event(2, "configmaps"), event(3, "pods")];
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(move || {
        let hub = Hub::default();
        let interest = WatchFilter { resource: Some("pods".into()), ..WatchFilter::default() };
        let mut watcher = hub.watch(interest, Revision(0)).expect("it begins with nothing");
        let publisher = {
            let hub = hub.clone();
            let events = events.clone();
            thread::spawn(move || {
                hub.publish(&events[..2], Revision(2));
                hub.publish(&events[2..], Revision(3));
            })
        };
        let mut delivered = Vec::new();
        while delivered.len() < 2 {
            let batch = wait_for(|context| watcher.poll(context, 8)).expect("memory holds it");
            delivered.extend(batch.events.iter().map(|event| event.revision.0));
            let wanted: Vec<u64> =
                [1, 3].into_iter().filter(|revision| *revision <= batch.through.0).collect();
            assert_eq!(delivered, wanted, "through {:?}", batch.through);
        }
        publisher.join().expect("it ends");
    });
}
