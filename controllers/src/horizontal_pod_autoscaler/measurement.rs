//! A measurement of an autoscaler's pods, as the autoscaler's memory has it. It holds sums, so its
//! size does not grow with the pods.
use api::controller_memory::MEASUREMENT;
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The values of all metrics of an autoscaler at one time.
#[derive(Serialize, Deserialize)]
pub(super) struct Measurement {
    pub(super) time: Millis,
    /// The start of the earliest window among the samples.
    pub(super) since: Millis,
    /// The autoscaler's generation at the time of the measurement.
    pub(super) generation: u64,
    /// The target's replicas at the time of the measurement.
    pub(super) replicas: u32,
    /// For each item of `spec.metrics`, its sums or the reason why it has none.
    pub(super) metrics: Vec<Result<Totals, String>>,
}

/// The sums of one metric. Amounts are bytes of memory, and thousandths otherwise.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    /// The usage of the `measured` pods, or the value of an Object or External metric, which they
    /// share.
    pub(super) usage: u64,
    pub(super) measured: Group,
    /// Running pods without a usable sample.
    pub(super) missing: Group,
    /// Pods that have not become ready yet.
    pub(super) unready: Group,
}

/// A number of pods and the sum of their requests. Requests are counted only for a target
/// utilization.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) pods: u32,
    pub(super) requests: u64,
}

impl Group {
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            pods: self.pods.saturating_add(other.pods),
            requests: self.requests.saturating_add(other.requests),
        }
    }
}

impl Measurement {
    pub(super) fn read(autoscaler: HorizontalPodAutoscaler<'_>) -> Option<Self> {
        serde_json::from_str(autoscaler.metadata().annotations().get(MEASUREMENT)?).ok()
    }

    pub(super) fn write(&self, autoscaler: &mut Value) {
        let annotations = HorizontalPodAutoscaler::FIELD.metadata().annotations();
        annotations.insert(autoscaler, MEASUREMENT, json!(self).to_string());
    }
}
