//! Keeps the newest usage report of each node in memory.
use api::typed::core_v1::{Node, Pod};
use model::revision::Millis;
use model::usage::{Sample, TimedSample, UsageReport, UsageSubject};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use store::view::View;

/// Older reports are not served.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Samples with more containers, longer container names or a longer window are dropped.
const CONTAINERS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 63;
const WINDOW_MILLIS_MAX: u64 = 60_000;

/// The reports by node name.
#[derive(Default)]
pub(crate) struct UsageTable(Mutex<BTreeMap<String, Received>>);

struct Received {
    at: rt::Instant,
    time: Millis,
    report: UsageReport,
}

impl UsageTable {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Received>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the report of `node`. Only the samples of pods that are bound to it are kept.
    pub(crate) fn record(&self, view: &View, node: &str, mut report: UsageReport) {
        let own = view.list_by_field(Pod::RESOURCE, "spec.nodeName", node);
        let own = own.filter_map(|pod| report.pods.remove_entry(&pod.uid.to_string()));
        let pods = own.filter(|(_, sample)| is_within_limits(sample)).collect();
        let report = UsageReport { node: report.node.filter(is_within_limits), pods };
        let (at, mut table) = (rt::now(), self.lock());
        table.insert(node.to_owned(), Received { at, time: rt::wall(), report });
        if table.len() > view.count(Node::RESOURCE, None) {
            table.retain(|name, _| view.get(Node::RESOURCE, "", name).is_some());
        }
    }

    /// Returns the subject's sample, if its node has reported one within `AGE_MAX`.
    pub(crate) fn sample(&self, view: &View, subject: &UsageSubject) -> Option<TimedSample> {
        let (node, uid) = match subject {
            UsageSubject::Node { name } => (name.as_str(), None),
            UsageSubject::Pod { namespace, name } => {
                let pod = view.get(Pod::RESOURCE, namespace, name)?;
                (pod.facet.field("spec.nodeName")?, Some(pod.uid.to_string()))
            }
        };
        let table = self.lock();
        let Received { time, report, .. } =
            table.get(node).filter(|received| rt::now().since(received.at) <= AGE_MAX)?;
        let sample = uid.map_or(report.node.as_ref(), |uid| report.pods.get(&uid))?;
        Some(TimedSample { time: *time, sample: sample.clone() })
    }
}

fn is_within_limits(sample: &Sample) -> bool {
    sample.window <= WINDOW_MILLIS_MAX
        && sample.containers.len() <= CONTAINERS_MAX
        && sample.containers.iter().all(|(name, _)| name.len() <= NAME_BYTES_MAX)
}
