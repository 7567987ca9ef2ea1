//! The output of failed containers in a recording. `rutter record --container-logs` stores it, and
//! the API server and `rutter why` read it.
//!
//! The last lines of each failed run are one object of a reserved resource. It exists for as long
//! as the pod's status describes that run, and the history keeps it afterwards. Its name is derived
//! from the status, so a reader never takes the output of one run for that of another.
use crate::typed::core_v1::{ContainerStateTerminated, ContainerStatus, Pod};
use model::object::Object;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The storage resource. Its objects are in the namespaces of their pods.
pub const RESOURCE: &str = "containerlogs.rutter.dev";

/// A run of a container that has ended with a failure, or that is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRun {
    /// The key of its log. The name begins with the pod's uid and a dot.
    pub key: Key,
    pub container: String,
    /// Whether `kubectl logs` shows this run, and whether it does so with `--previous`.
    pub is_current: bool,
    pub is_previous: bool,
    /// The times in the status, which has whole seconds. `finished` is `None` while it runs.
    pub started: Option<Millis>,
    pub finished: Option<Millis>,
}

/// The result of reading a run's output in the recorded cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedLog {
    /// When it was read.
    pub time: Millis,
    /// The last lines, each after its time and a space.
    pub lines: String,
    /// Why the lines could not be read.
    pub error: Option<String>,
}

impl RecordedLog {
    /// Returns the log of a pod's container, or `None` if that run is not recorded.
    #[must_use]
    pub fn find(
        cluster: &dyn ObjectReader,
        pod: &Object,
        container: &str,
        is_previous: bool,
    ) -> Option<Self> {
        let is_meant = |run: &FailedRun| {
            run.container == container && if is_previous { run.is_previous } else { run.is_current }
        };
        let Key { namespace, name, .. } = failed_runs(pod).into_iter().find(is_meant)?.key;
        serde_json::from_slice(&cluster.get(RESOURCE, &namespace, &name)?.bytes).ok()
    }

    /// Returns the object that stores this log under `key`.
    #[must_use]
    pub fn to_object(&self, key: &Key) -> Value {
        let mut object = json!(self);
        object["apiVersion"] = "rutter.dev/v1".into();
        object["kind"] = "ContainerLog".into();
        object["metadata"] = json!({"namespace": &*key.namespace, "name": &*key.name});
        object
    }
}

/// Returns the failed runs that the pod's status describes: at most two for each container.
#[must_use]
pub fn failed_runs(object: &Object) -> Vec<FailedRun> {
    let value = object.value();
    let pod = Pod::new(&value);
    let conditions = pod.status().conditions();
    let ready = conditions.iter().find(|condition| condition.r#type() == "Ready");
    let unready_since = ready.and_then(|ready| ready.last_transition_time().millis());
    let restarts_always = value["spec"]["restartPolicy"] == "Always";

    let mut runs = Vec::new();
    for status in pod.status().init_container_statuses() {
        runs.extend(ended_runs(object, status, |end| end.exit_code() != Some(0)));
    }
    for status in pod.status().container_statuses() {
        // A server fails also if it exits with 0.
        runs.extend(ended_runs(object, status, |end| {
            restarts_always || end.exit_code() != Some(0)
        }));

        if let Some(running) = status.state().running().present()
            && status.ready() != Some(true)
        {
            let started = running.started_at().millis();
            runs.push(FailedRun {
                key: key(object, status, status.container_id(), [started, unready_since]),
                container: status.name().into(),
                is_current: true,
                is_previous: false,
                started,
                finished: None,
            });
        }
    }
    runs
}

fn ended_runs(
    pod: &Object,
    status: ContainerStatus<'_>,
    has_failed: impl Fn(ContainerStateTerminated<'_>) -> bool,
) -> Vec<FailedRun> {
    // While a container waits for its restart, the kubelet shows the last run in both ways.
    let is_waiting = status.state().waiting().present().is_some();
    let ends = [(status.state(), true, false), (status.last_state(), is_waiting, true)];

    let mut runs = Vec::new();
    for (state, is_current, is_previous) in ends {
        let Some(end) = state.terminated().present().filter(|end| has_failed(*end)) else {
            continue;
        };
        let started = end.started_at().millis();
        let finished = end.finished_at().millis();
        let key = key(pod, status, end.container_id(), [started, finished]);
        let container = status.name().into();
        runs.push(FailedRun { key, container, is_current, is_previous, started, finished });
    }
    runs
}

fn key(pod: &Object, status: ContainerStatus<'_>, id: &str, times: [Option<Millis>; 2]) -> Key {
    let [first, second] = times.map(|time| time.unwrap_or_default().0);
    let run = blake3::hash(format!("{} {id} {first} {second}", status.name()).as_bytes()).to_hex();
    Key::new(RESOURCE, &pod.key.namespace, &format!("{}.{}", pod.uid, &run[..16]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::object::Uid;
    use model::revision::Revision;

    fn runs(restart_policy: &str, status: Value) -> Vec<FailedRun> {
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"},
            "spec": {"restartPolicy": restart_policy}, "status": {"containerStatuses": [status]},
        });
        let body = crate::kinds::body(Pod::RESOURCE, &pod).expect("a body");
        failed_runs(&body.join(Key::new(Pod::RESOURCE, "a", "p"), Uid(1), Millis(1), Revision(1)))
    }

    fn ended(id: &str, code: i32) -> Value {
        json!({"terminated": {"containerID": id, "exitCode": code}})
    }

    #[test]
    fn a_run_keeps_its_key_until_the_status_forgets_it() {
        let first = &runs("Always", json!({"state": ended("1", 1)}))[0];
        let places = |status| {
            let same = runs("Always", status).into_iter().find(|run| run.key == first.key);
            same.map(|run| (run.is_current, run.is_previous))
        };
        let waiting = json!({"state": {"waiting": {}}, "lastState": ended("1", 1)});
        let running = json!({"state": {"running": {}}, "lastState": ended("1", 1)});
        let later = json!({"state": {"waiting": {}}, "lastState": ended("2", 1)});

        assert_eq!((first.is_current, first.is_previous), (true, false));
        assert_eq!(places(waiting), Some((true, true)));
        assert_eq!(places(running), Some((false, true)));
        assert_eq!(places(later), None);
    }

    #[test]
    fn only_a_failure_counts() {
        for (restart_policy, status, count) in [
            ("Never", json!({"state": ended("1", 0)}), 0),
            ("Never", json!({"state": ended("1", 137)}), 1),
            ("Always", json!({"state": ended("1", 0)}), 1),
            ("Always", json!({"state": {"running": {}}, "ready": true}), 0),
            ("Always", json!({"state": {"running": {}}, "ready": false}), 1),
            ("Always", json!({"state": {"waiting": {}}}), 0),
        ] {
            assert_eq!(runs(restart_policy, status.clone()).len(), count, "{status}");
        }
    }
}
