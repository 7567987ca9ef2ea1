//! Keeps the newest usage report of each node in memory.
//!
//! The metrics API asks all members that it hears, and takes the newest sample.
//!
//! Samples of pods that are bound to another node are ignored.
use api::typed::core_v1::{Node, Pod};
use model::object::Uid;
use model::revision::Millis;
use model::usage::{Sample, TimedSample, UsageReport, UsageSubject};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::view::View;

/// Older reports are not served.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Samples with more containers, longer container names or a longer window are dropped.
const CONTAINERS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 63;
const WINDOW_MILLIS_MAX: u64 = 60_000;
/// A report with more pods and containers is first reduced to the pods of its node.
const UNCHECKED_SAMPLES_MAX: usize = 512;

/// The reports by node name.
#[derive(Default)]
pub(crate) struct UsageTable(Mutex<BTreeMap<String, Received>>);

struct Received {
    at: rt::Instant,
    time: Millis,
    node: Option<Sample>,
    pods: Box<[(Uid, Sample)]>,
}

impl UsageTable {
    /// Replaces the report of `node`. Samples of pods that are not bound to it are never served.
    pub(crate) fn record(&self, view: &View, node: &str, report: UsageReport, time: Millis) {
        let valid = report.pods.into_iter().filter(|(_, sample)| is_within_limits(sample));
        let mut pods: Vec<_> =
            valid.filter_map(|(uid, sample)| Some((Uid::parse(&uid)?, sample))).collect();
        let samples: usize = pods.iter().map(|(_, sample)| 1 + sample.containers.len()).sum();
        if samples > UNCHECKED_SAMPLES_MAX {
            let own = view.list_by_field(Pod::RESOURCE, "spec.nodeName", node);
            let mut own: BTreeSet<Uid> = own.map(|pod| pod.uid).collect();
            pods.retain(|(uid, _)| own.remove(uid));
        }
        for (_, sample) in &mut pods {
            sample.containers.shrink_to_fit();
        }
        let received = Received {
            at: rt::now(),
            time,
            node: report.node.filter(is_within_limits),
            pods: pods.into(),
        };

        let mut table = self.0.lock();
        table.insert(node.to_owned(), received);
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
                (pod.facet.field("spec.nodeName")?, Some(pod.uid))
            }
        };
        let table = self.0.lock();
        let Received { time, node, pods, .. } =
            table.get(node).filter(|received| rt::now().since(received.at) <= AGE_MAX)?;
        let sample = match uid {
            Some(uid) => &pods.iter().find(|(reported, _)| *reported == uid)?.1,
            None => node.as_ref()?,
        };
        Some(TimedSample { time: *time, sample: sample.clone() })
    }
}

fn is_within_limits(sample: &Sample) -> bool {
    sample.window <= WINDOW_MILLIS_MAX
        && sample.containers.len() <= CONTAINERS_MAX
        && sample.containers.iter().all(|(name, _)| name.len() <= NAME_BYTES_MAX)
}
