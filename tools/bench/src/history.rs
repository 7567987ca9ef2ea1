//! `rutter-bench history`: reads of the past in a long log, and the cost of its index. It uses a
//! member's files and index in this process, without Raft and HTTP.
//!
//! It writes a log of pods, Events, Leases and ConfigMaps into the current directory, with up to 1
//! KB a revision. Then it opens the index anew, reads the past at 30 moments, and compares the
//! views with the originals. `why` explains an incident at the start of that log, and the forecast
//! drains one of 1,000 nodes. Run it on an idle machine whose memory holds the log, because a list
//! needs several random reads for each object.
mod answers;
mod recording;
mod timing;
mod workload;

use super::measure::{Measurement, ratio, round};
use super::scratch::ScratchDir;
use super::state::disk_usage;
use api::typed::core_v1::Pod;
use cli::failure::Failure;
use debugger::past::Past;
use model::object::Object;
use model::revision::{Millis, Revision};
use recording::Recording;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use store::history::History;
use store::history::query::{Authors, ChangeQuery, Point, Scope};
use store::view::{StateHash, View};
use timing::{latencies, timed};
use workload::Workload;

/// The moments at which the past is read. They are spread over the whole log.
const MOMENTS: u64 = 30;
/// Reads of single objects at each moment.
const OBJECTS_AT_MOMENT: usize = 20;
/// One of this many moments is also read whole.
const WHOLE_VIEW_INTERVAL: usize = 6;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct HistoryBench {
    /// Revisions in the log. Each needs about 1 KB of disk.
    #[arg(long, default_value_t = 10_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1_000..))]
    revisions: u64,
    /// Pods that exist at a time. The cluster of the forecast has a tenth as many nodes.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(100..))]
    pods: u32,
    /// Commands in one entry. A busy cluster has more, and a quiet one has 1.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=4_096))]
    batch: u16,
}

pub(crate) async fn run(bench: &HistoryBench) -> Result<Value, Failure> {
    let directory = ScratchDir::create()?;
    let bench = *bench;
    let path = directory.path().to_owned();
    let measured = rt::blocking("bench history", move || measure(bench, &path)).await;
    measured.map_err(|_| Failure::new("the benchmark was stopped", "run it again"))?
}

fn measure(bench: HistoryBench, path: &Path) -> Result<Value, Failure> {
    let cluster = workload::incident();
    let mut recording = Recording::continuing(path, cluster.past().history)?;
    let mut workload = Workload::new(bench.pods);
    let mut moments = Vec::new();
    for moment in 1..=MOMENTS + 1 {
        while recording.view().revision().0 < bench.revisions * moment / (MOMENTS + 1) {
            let view = recording.view();
            let commands = (0..bench.batch).map(|_| workload.next(&view)).collect();
            recording.append(commands)?;
        }
        moments.push(Moment::of(&recording.view()));
    }
    moments.pop();

    let present = recording.view();
    let log_bytes = recording.log_bytes();
    let (cpu_us, log, state) = recording.finish()?;
    let history = recording::reopen(path, &log, &state)?;
    let each = |total: u64| round(ratio(total as f64, present.revision().0 as f64));
    let past = Past { history: &history, present: &present, now: present.time(), ..cluster.past() };
    let uncompressed = reads(past, &moments)?;
    let mut failures = history.index_status().failures;
    drop(history);

    // A new history has no cached views, which would hide the cost of the compressed files.
    let compression_us = recording::compress(&log)?;
    let history = recording::reopen(path, &log, &state)?;
    let past = Past { history: &history, present: &present, now: present.time(), ..cluster.past() };
    let mut result = reads(past, &moments)?;
    failures += history.index_status().failures;

    result["uncompressed"] = uncompressed;
    result["revisions"] = json!(present.revision());
    result["log_bytes_per_revision"] = json!(each(log_bytes));
    result["compressed_bytes_per_revision"] = json!(each(log.bytes()));
    result["compression_cpu_us_per_revision"] = json!(each(compression_us));
    result["index_bytes_per_revision"] = json!(each(disk_usage(&path.join(recording::INDEX))));
    result["index_cpu_us_per_revision"] = json!(each(cpu_us));
    result["index_failures"] = failures.into();
    result["why_in_outage"] = answers::why_in_outage(bench.pods, path.join("outage-index"))?;
    result["forecast"] = answers::forecast(bench.pods)?;
    Ok(result)
}

/// Times the reads that use the log's files.
fn reads(past: Past<'_>, moments: &[Moment]) -> Result<Value, Failure> {
    Ok(json!({
        "get": gets(past.history, moments)?,
        "changes": changes(past.history, moments)?,
        "list": lists(past.history, moments)?,
        "why": answers::why(past)?,
    }))
}

/// What the fold had at one revision.
struct Moment {
    revision: Revision,
    time: Millis,
    hash: StateHash,
    pod_count: usize,
    pods: Vec<Arc<Object>>,
}

impl Moment {
    fn of(view: &View) -> Self {
        let pod_count = view.count(Pod::RESOURCE, None);
        let pods = view.list(Pod::RESOURCE, None).step_by(pod_count / OBJECTS_AT_MOMENT + 1);
        let revision = view.revision();
        let time = view.time();
        let hash = view.hash();
        Self { revision, time, hash, pod_count, pods: pods.cloned().collect() }
    }
}

fn gets(history: &History, moments: &[Moment]) -> Result<Value, Failure> {
    let mut by_age: [Measurement; 3] = Default::default();
    let mut by_time = Measurement::default();
    for (number, moment) in moments.iter().enumerate() {
        for pod in &moment.pods {
            let scopes = [Scope::object(&pod.key)];
            let get = |point| history.scoped_view(point, &scopes);
            let measured = &mut by_age[number * 3 / moments.len()];
            let view = timed(measured, || get(Point::Revision(moment.revision)))?;
            check(view.is_some_and(|view| view.get_key(&pod.key) == Some(pod)), moment)?;
            let view = timed(&mut by_time, || get(Point::Time(moment.time)))?;
            check(view.is_some_and(|view| view.get_key(&pod.key) == Some(pod)), moment)?;
        }
    }
    let by_time = latencies(&by_time);
    let [oldest, middle, newest] = by_age.each_ref().map(latencies);
    Ok(json!({"oldest": oldest, "middle": middle, "newest": newest, "by_time": by_time}))
}

fn changes(history: &History, moments: &[Moment]) -> Result<Value, Failure> {
    let [mut versions, mut of_clients, mut counts]: [Measurement; 3] = Default::default();
    for (number, moment) in moments.iter().enumerate() {
        let through = moment.revision;
        let object = Scope::object(&workload::config_map_key(number));
        let query = ChangeQuery { through, ..ChangeQuery::newest(object, 50) };
        timed(&mut versions, || history.changes(&query))?;

        let namespace = workload::namespace(number);
        let query = ChangeQuery::newest(Scope::namespace(&namespace), 500);
        let query = ChangeQuery { through, authors: Authors::Clients, ..query };
        timed(&mut of_clients, || history.changes(&query))?;
        timed(&mut counts, || history.counts_by_minute(Some(&namespace), Revision(0), through))?;
    }
    Ok(json!({
        "50_versions": latencies(&versions),
        "500_of_clients": latencies(&of_clients),
        "counts_of_namespace": latencies(&counts),
    }))
}

fn lists(history: &History, moments: &[Moment]) -> Result<Value, Failure> {
    let [mut pods, mut whole]: [Measurement; 2] = Default::default();
    // In this order no view is built from a later one of the same run.
    for moment in moments.iter().step_by(WHOLE_VIEW_INTERVAL) {
        let point = Point::Revision(moment.revision);
        let scopes = [Scope::resource(Pod::RESOURCE, None)];
        let view = timed(&mut pods, || history.scoped_view(point, &scopes))?;
        check(
            view.is_some_and(|view| view.count(Pod::RESOURCE, None) == moment.pod_count),
            moment,
        )?;
        let view = timed(&mut whole, || history.view_at(moment.revision))?;
        check(view.is_some_and(|view| view.hash() == moment.hash), moment)?;
    }
    let count = moments.last().map(|moment| moment.pod_count);
    Ok(json!({"pod_count": count, "pods": latencies(&pods), "all_objects": latencies(&whole)}))
}

fn check(is_equal: bool, moment: &Moment) -> Result<(), Failure> {
    if is_equal {
        return Ok(());
    }
    let error = format!("the view at revision {} differs from the original", moment.revision);
    Err(Failure::new(error, "report this bug, with the benchmark's flags"))
}
