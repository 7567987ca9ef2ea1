//! A forecast equals what a simulated cluster with real agents then does.
//!
//! The nodes of new pods are not compared: among equal nodes, the choice follows the pod's name and
//! the timing of the scheduler.
use debugger::forecast::Forecast;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use simulation::{Capture, Scenario, ScenarioFile, in_fresh_thread};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Five rounds of the workload. The node is lost in the last one.
const SCENARIO: &str = "members 1\nnodes 3\nfor 490s\nclients 1 forecasts\nclient-pause 10ms\n\
    runtime pull 50ms call 5ms failing 0 crashing 0\nsessions simulated\nkeep all\nfaults none\n\
    at 475s for 60s stop n1";

/// What happens to the pods of one workload.
#[derive(Debug, Default, PartialEq, Eq)]
struct Effect {
    /// Before, at the lowest, and afterwards.
    ready: [usize; 3],
    stopped: usize,
    started: usize,
    pending: usize,
    blocked: usize,
}

type Pods = BTreeMap<Key, Arc<Object>>;

fn apply(pods: &mut Pods, event: &WatchEvent) {
    let pod = &event.object;
    if event.event_type == EventType::Deleted || pod.facet.deleting.is_some() {
        pods.remove(&pod.key);
    } else {
        pods.insert(pod.key.clone(), pod.clone());
    }
}

/// Compares the pods of `app` at the revision of the forecast and after the last of `events`.
fn happened(app: &str, events: &[&WatchEvent], forecast: &Forecast, spec: &Value) -> Effect {
    let own = events.iter().filter(|event| {
        &*event.object.key.resource == "pods" && event.object.facet.label("app") == Some(app)
    });
    let (earlier, later): (Vec<&WatchEvent>, Vec<_>) =
        own.partition(|event| event.revision <= forecast.revision);
    let ready = |pods: &Pods| {
        pods.values().filter(|pod| api::kinds::conditions::is_true(&pod.value(), "Ready")).count()
    };
    let mut before = Pods::new();
    for event in earlier {
        apply(&mut before, event);
    }
    let mut after = before.clone();
    let mut lowest = ready(&before);
    for event in later {
        apply(&mut after, event);
        lowest = lowest.min(ready(&after));
    }

    let uids = |pods: &Pods, wanted: &dyn Fn(&str) -> bool| -> BTreeSet<_> {
        let pods =
            pods.values().filter(|pod| wanted(pod.facet.field("spec.nodeName").unwrap_or("")));
        pods.map(|pod| pod.uid).collect()
    };
    let bound_before = uids(&before, &|node| !node.is_empty());
    let bound_after = uids(&after, &|node| !node.is_empty());
    Effect {
        ready: [ready(&before), lowest, ready(&after)],
        stopped: bound_before.difference(&bound_after).count(),
        started: bound_after.difference(&bound_before).count(),
        pending: uids(&after, &str::is_empty).difference(&uids(&before, &|_| true)).count(),
        blocked: uids(&after, &|node| spec["drain"] == node && app != "daemon").len(),
    }
}

fn foreseen(app: &str, forecast: &Forecast) -> Option<Effect> {
    let workload = forecast.workloads.iter().find(|one| one.name.ends_with(&format!("/{app}")))?;
    Some(Effect {
        ready: [workload.ready.now, workload.ready.lowest, workload.ready.afterwards],
        stopped: workload.stopped.values().sum(),
        started: workload.started.values().sum(),
        pending: workload.pending.as_ref().map_or(0, |pods| pods.count),
        blocked: workload.blocked.as_ref().map_or(0, |pods| pods.count),
    })
}

/// Returns the kinds of changes and effects that the run had.
fn compare(seed: u64) -> BTreeSet<String> {
    let settings = ScenarioFile::read(SCENARIO).expect("the scenario is valid");
    let run = in_fresh_thread(&Scenario::drawn(seed, &settings), Capture::default());
    assert!(run.violations.is_empty(), "seed {seed}: {:?}", run.violations);
    let events = run.evidence.commands.iter().flat_map(|command| &command.changes);
    let events: Vec<&WatchEvent> = events.map(|event| &**event).collect();

    let mut seen = BTreeSet::new();
    for (position, event) in events.iter().enumerate() {
        if !event.object.key.name.starts_with("forecast-") {
            continue;
        }
        let record = event.object.value();
        let field = |name| -> Value {
            serde_json::from_str(record["data"][name].as_str().expect("a text")).expect("JSON")
        };
        let spec = field("spec");
        let response = field("response");
        let forecast = serde_json::from_value::<Forecast>(response["status"].clone());
        let forecast = forecast.unwrap_or_else(|error| panic!("{error}: {response}"));
        println!("seed {seed}: {}", forecast.sentences.join("\n"));
        assert!(forecast.complete);

        for app in ["web", "large", "db", "daemon"] {
            let happened = happened(app, &events[..position], &forecast, &spec);
            let nothing = Effect { ready: [happened.ready[0]; 3], ..Effect::default() };
            assert_eq!(foreseen(app, &forecast).unwrap_or(nothing), happened, "seed {seed}: {app}");
            seen.extend((happened.pending > 0).then(|| "pending".to_owned()));
            seen.extend((happened.blocked > 0).then(|| "blocked".to_owned()));
        }
        seen.extend(spec.as_object().expect("a spec").keys().cloned());
    }
    seen
}

/// `RUTTER_FORECAST_SEEDS` sets another number of runs.
#[test]
fn a_forecast_equals_what_the_cluster_then_does() {
    let seeds =
        std::env::var("RUTTER_FORECAST_SEEDS").map_or(3, |text| text.parse().expect("a number"));
    let seen: BTreeSet<String> = (1..=seeds).flat_map(compare).collect();
    assert_eq!(Vec::from_iter(seen), ["apply", "blocked", "drain", "lose", "pending", "scale"]);
}
