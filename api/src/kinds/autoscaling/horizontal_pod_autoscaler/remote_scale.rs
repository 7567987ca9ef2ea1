//! The scale of a target on an aggregated API server. A controller reads and writes only the log,
//! so the leader copies between that server and the autoscaler's memory.
use crate::controller_memory::TARGET_SCALE;
use crate::typed::autoscaling_v2::HorizontalPodAutoscaler;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RemoteScale {
    /// The autoscaler's generation. Another may have another target.
    pub generation: Option<i64>,
    pub replicas: u32,
    pub selector: String,
    /// The controller's decision, until the leader has sent it.
    pub wanted: Option<u32>,
    /// Why the scale could not be read or written.
    pub error: Option<String>,
}

impl RemoteScale {
    #[must_use]
    pub fn read(autoscaler: HorizontalPodAutoscaler<'_>) -> Option<Self> {
        let metadata = autoscaler.metadata();
        let scale: Self = serde_json::from_str(metadata.annotations().get(TARGET_SCALE)?).ok()?;
        (scale.generation == metadata.generation()).then_some(scale)
    }

    pub fn write(&self, autoscaler: &mut Value) {
        let annotations = HorizontalPodAutoscaler::FIELD.metadata().annotations();
        annotations.insert(autoscaler, TARGET_SCALE, json!(self).to_string());
    }
}
