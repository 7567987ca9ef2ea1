//! Fetches the last lines of each container that fails (`api::container_logs`).
//!
//! The collector reads the recorded pods, and not the source's. So it finds the same runs as a
//! reader of the recording, and a restart of the recorder continues with those that it lacks.
//!
//! A kubelet keeps only one earlier run, so the lines of a run are lost if the kubelet reports its
//! end too late. `why` then says that it could not read them.
use crate::backlog::Observation;
use crate::limits::{
    LOG_BYTES_MAX, LOG_LINE_BYTES_MAX, LOG_RESPONSE_BYTES_MAX, LOG_SEARCH_EVERY, REQUESTS_MAX,
    UNREADY_MIN,
};
use crate::objects::SourceObject;
use crate::watcher::Inbox;
use api::container_logs::{FailedRun, RESOURCE, RecordedLog, failed_runs};
use api::typed::core_v1::Pod;
use api::unstructured::text;
use client::reflector::fetch_at_most;
use consensus::Member;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::object::key::Key;
use model::revision::Millis;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::view::ResourceSubset;

const NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');

pub(crate) struct LogCollector {
    member: Member,
    inbox: Arc<Inbox>,
    /// The pods at the last search.
    pods: ResourceSubset,
    /// The logs that should exist, and that are stored, waiting or being fetched.
    wanted: BTreeSet<Key>,
    /// By the key of its log: a run's pod, and the time from which it is fetched.
    waiting: BTreeMap<Key, (Key, rt::Instant)>,
    fetches: FuturesUnordered<BoxFuture<'static, (Key, RecordedLog)>>,
}

impl LogCollector {
    /// Removes the logs whose runs were forgotten while no recorder ran.
    pub(crate) fn new(member: Member, inbox: Arc<Inbox>) -> Self {
        let view = member.view();
        let mut collector = Self {
            wanted: view.list(RESOURCE, None).map(|log| log.key.clone()).collect(),
            member,
            inbox,
            pods: ResourceSubset::default(),
            waiting: BTreeMap::new(),
            fetches: FuturesUnordered::new(),
        };
        if !collector.wanted.is_empty() {
            let runs = view.list(Pod::RESOURCE, None).flat_map(|pod| failed_runs(pod));
            let described = BTreeSet::from_iter(runs.map(|run| run.key));
            for key in &collector.wanted - &described {
                collector.forget(&key);
            }
        }
        collector
    }

    /// Never returns. It may be cancelled, and called again.
    pub(crate) async fn run(&mut self) {
        loop {
            self.step(rt::now()).await;
        }
    }

    /// Returns when all failed runs have their logs.
    pub(crate) async fn finish(&mut self) {
        self.search();
        while !self.waiting.is_empty() || !self.fetches.is_empty() {
            self.step(rt::now().after(UNREADY_MIN)).await;
        }
    }

    /// Begins the fetches that are due at `now`, and stores the next result.
    async fn step(&mut self, now: rt::Instant) {
        self.search();
        let due = self.waiting.iter().filter(|(_, (_, from))| *from <= now);
        let due = due.take(REQUESTS_MAX - self.fetches.len());
        for (key, pod) in Vec::from_iter(due.map(|(key, (pod, _))| (key.clone(), pod.clone()))) {
            self.waiting.remove(&key);
            self.begin_fetch(&key, pod);
        }

        if self.fetches.is_empty() {
            return rt::sleep(LOG_SEARCH_EVERY).await;
        }
        let fetched = rt::timeout(LOG_SEARCH_EVERY, self.fetches.next()).await.flatten();
        let Some((key, log)) = fetched else { return };
        self.inbox.push(RESOURCE, Observation::Added(stored(&key, &log)));
        // The pod has gone on meanwhile. The history still gets its log.
        if !self.wanted.contains(&key) {
            self.inbox.push(RESOURCE, Observation::Deleted(stored(&key, &log)));
        }
    }

    /// Compares the failed runs of each changed pod with those that it had.
    fn search(&mut self) {
        let has_lines = self.inbox.source.log_lines.is_some();
        if !has_lines && self.wanted.is_empty() {
            return;
        }
        let newer = self.member.view().part(&[Pod::RESOURCE]);
        let older = std::mem::replace(&mut self.pods, newer.clone());
        for (before, after) in older.diff(&newer) {
            let runs = after.map(|pod| failed_runs(pod)).unwrap_or_default();
            for old in before.into_iter().flat_map(|pod| failed_runs(pod)) {
                if runs.iter().all(|run| run.key != old.key) {
                    self.forget(&old.key);
                }
            }
            // The containers of a deleted pod are killed, which is no failure.
            let Some(pod) = after.filter(|pod| has_lines && pod.facet.deleting.is_none()) else {
                continue;
            };
            for run in runs {
                let delay = if run.finished.is_some() { Duration::ZERO } else { UNREADY_MIN };
                if self.wanted.insert(run.key.clone()) {
                    self.waiting.insert(run.key, (pod.key.clone(), rt::now().after(delay)));
                }
            }
        }
    }

    fn forget(&mut self, key: &Key) {
        if self.wanted.remove(key) && self.waiting.remove(key).is_none() {
            let log = stored(key, &RecordedLog::default());
            self.inbox.push(RESOURCE, Observation::Deleted(log));
        }
    }

    /// The run may have become the previous one since it was found, so it is looked up again.
    fn begin_fetch(&mut self, key: &Key, pod: Key) {
        let runs = self.member.view().get_key(&pod).map(|pod| failed_runs(pod)).unwrap_or_default();
        let Some(run) = runs.into_iter().find(|run| run.key == *key) else { return };
        let inbox = self.inbox.clone();
        let fetching = async move {
            let (lines, error) = match fetch(&inbox, &pod, &run).await {
                Ok(lines) => (lines, None),
                Err(error) => (String::new(), Some(error)),
            };
            (run.key, RecordedLog { time: rt::wall(), lines, error })
        };
        self.fetches.push(fetching.boxed());
    }
}

fn stored(key: &Key, log: &RecordedLog) -> SourceObject {
    SourceObject::new(RESOURCE, &log.to_object(key))
}

/// Returns the lines of a run, or the reason why the source does not give them.
async fn fetch(inbox: &Inbox, pod: &Key, run: &FailedRun) -> Result<String, String> {
    let first = request(inbox, pod, run, !run.is_current).await;
    // The kubelet restarts a container at once after its first failure, and reports that later.
    let may_have_restarted = run.is_current && run.finished.is_some();
    if !may_have_restarted || first.as_ref().is_ok_and(|lines| !lines.is_empty()) {
        return first;
    }
    request(inbox, pod, run, true).await.or(first)
}

async fn request(
    inbox: &Inbox,
    pod: &Key,
    run: &FailedRun,
    is_previous: bool,
) -> Result<String, String> {
    let [namespace, name, container] =
        [&*pod.namespace, &*pod.name, &run.container].map(|name| utf8_percent_encode(name, NAME));
    let path = format!(
        "/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}\
         &previous={is_previous}&timestamps=true&tailLines={}",
        inbox.source.log_lines.unwrap_or(0)
    );
    let answer = fetch_at_most(&*inbox.source.api, &path, None, LOG_RESPONSE_BYTES_MAX).await;
    let (code, body) = answer.map_err(|error| error.to_string())?;
    if code != 200 {
        let status = model::json::value(&body).unwrap_or_default();
        return Err(format!("the source answered with {code}: {}", cut(text(&status, "message"))));
    }
    lines_of(run, &String::from_utf8_lossy(&body))
}

/// Returns the last lines of a response, unless they are not those of `run`.
fn lines_of(run: &FailedRun, response: &str) -> Result<String, String> {
    // A status has whole seconds, and a runtime may write the last line after the end.
    let last = run.finished.map(|finished| finished + Duration::from_secs(2));
    let is_of_run = |time: Millis| {
        run.started.is_none_or(|started| time >= started) && last.is_none_or(|last| time < last)
    };
    let mut kept = Vec::new();
    let mut bytes = 0;
    for line in response.lines().rev().map(cut) {
        bytes += line.len() + 1;
        let time = line.split(' ').next().and_then(Millis::parse);
        if bytes <= LOG_BYTES_MAX && time.is_some_and(is_of_run) {
            kept.extend(["\n", line]);
        }
    }
    // A kubelet also answers with 200 if the runtime has removed the log.
    if kept.is_empty() && !response.is_empty() {
        return Err("the node no longer had the output of this run".into());
    }
    Ok(kept.into_iter().rev().collect())
}

fn cut(line: &str) -> &str {
    &line[..line.floor_char_boundary(LOG_LINE_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_another_run_are_never_taken() {
        let run = FailedRun {
            key: Key::new(RESOURCE, "a", "b"),
            container: "c".into(),
            is_current: true,
            is_previous: false,
            started: Millis::parse("2027-01-01T00:00:10Z"),
            finished: Millis::parse("2027-01-01T00:00:20Z"),
        };
        let own = "2027-01-01T00:00:10.5Z first\n2027-01-01T00:00:20.9Z last\n";
        assert_eq!(lines_of(&run, own).as_deref(), Ok(own));
        assert_eq!(lines_of(&run, "").as_deref(), Ok(""));
        for other in ["2027-01-01T00:00:09Z a\n", "2027-01-01T00:00:31Z a\n", "unable to retrieve"]
        {
            assert!(lines_of(&run, other).is_err(), "{other}");
        }

        let long = format!("2027-01-01T00:00:11Z {}\n", "é".repeat(5_000)).repeat(200) + own;
        let kept = lines_of(&run, &long).expect("they are of this run");
        assert!(kept.len() <= LOG_BYTES_MAX && kept.ends_with(own));
    }
}
