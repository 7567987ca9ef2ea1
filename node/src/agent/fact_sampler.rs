//! Samples the running containers and the node for [`crate::facts`]. One task at a time reads the
//! kernel's counters and the new output of all pods. It does not call the runtime, and reads the
//! files of the logs, so it never delays a container.
use super::actions::runtime_spec::log_dir;
use super::clock;
use super::context::NodeContext;
use super::loop_event::LoopEvent;
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::pressure::ResourceMeter;
use crate::facts::outputs::{FollowedOutput, Predecessors};
use crate::facts::{ContainerHistories, ContainerSample, LimitCounters};
use crate::limits::{FACT_OUTPUT_BYTES_MAX, FACT_SAMPLE_EVERY};
use crate::pod::observed::ContainerState;
use api::typed::core_v1::PodStatus;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

pub(super) struct FactSampler {
    meter: Arc<dyn ResourceMeter>,
    /// The time of the next sample; `None` while one is taken, and if no limits are measured.
    sample_at: Option<Millis>,
    /// By the pod's uid.
    histories: BTreeMap<String, ContainerHistories>,
    /// By the pod's uid. The task has them while it runs.
    outputs: BTreeMap<String, Vec<FollowedOutput>>,
    predecessors: Predecessors,
    /// A time of the wall clock.
    started: Millis,
}

impl FactSampler {
    pub(super) fn new(meter: Arc<dyn ResourceMeter>, now: Millis) -> Self {
        let sample_at = meter.measures_limits().then_some(now + FACT_SAMPLE_EVERY);
        Self {
            meter,
            sample_at,
            histories: BTreeMap::new(),
            outputs: BTreeMap::new(),
            predecessors: Predecessors::default(),
            started: rt::wall(),
        }
    }

    pub(super) fn next_sample(&self) -> Option<Millis> {
        self.sample_at
    }

    /// Starts the task that takes a sample, if one is due.
    pub(super) fn start_due(&mut self, pods: &PodManager, context: &NodeContext, now: Millis) {
        if self.sample_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let meter = self.meter.clone();
        // Before its first listing a pod seems to have no containers, which would end its facts.
        let listed =
            pods.iter().filter(|state| state.holds_resources() && state.listing.has_succeeded());
        let mut containers = BTreeMap::new();
        let mut outputs = BTreeMap::new();
        for state in listed {
            containers.insert(state.uid.clone(), empty_samples(state, now));
            outputs.insert(state.uid.clone(), self.take_outputs(state, &context.interfaces.logs));
        }
        self.outputs.clear();

        context.tasks.spawn("limit sample", async move {
            for (uid, samples) in &mut containers {
                for sample in samples {
                    sample.counters = meter.limit_counters(uid, &sample.id, sample.limits);
                    sample.taken = clock::now();
                }
            }
            for output in outputs.values_mut().flatten() {
                let now = rt::wall();
                let read = meter.read_log(&output.file, output.offset, FACT_OUTPUT_BYTES_MAX);
                let (length, bytes) = read.unwrap_or_default();
                output.add(length, &bytes, now);
            }
            LoopEvent::LimitsSampled { containers, outputs, conntrack: meter.conntrack() }
        });
    }

    /// Returns the output of each running container that is or was ready. The errors of any other
    /// are the retries of a start.
    fn take_outputs(&mut self, state: &PodState, logs: &Path) -> Vec<FollowedOutput> {
        let mut known = self.outputs.remove(&state.uid).unwrap_or_default();
        let Ok(pod) = &state.pod else { return Vec::new() };
        let ready = state.status.as_ref().and_then(|status| ready_since(PodStatus::new(status)));
        let outputs = state.observed.containers.iter().filter_map(|(name, runs)| {
            let run = runs.last()?;
            let ContainerState::Running { since } = run.state else { return None };
            let file = log_dir(logs, pod).join(name).join(format!("{}.log", run.attempt));
            if let Some(index) = known.iter().position(|output| output.file == file) {
                return Some(known.swap_remove(index));
            }
            let ready = ready?.max(since);
            Some(if since < self.started {
                FollowedOutput::midway(name, file, ready)
            } else {
                let trends = self.predecessors.trends_for(&pod.metadata, name, ready);
                FollowedOutput::new(name, file, trends)
            })
        });
        outputs.collect()
    }

    /// Takes the task's result, and returns the uids of the pods whose facts have changed.
    pub(super) fn finish(
        &mut self,
        containers: BTreeMap<String, Vec<ContainerSample>>,
        outputs: BTreeMap<String, Vec<FollowedOutput>>,
        pods: &mut PodManager,
    ) -> Vec<String> {
        self.sample_at = Some(clock::now() + FACT_SAMPLE_EVERY);
        self.histories.retain(|uid, _| containers.contains_key(uid));

        self.outputs = outputs;

        let mut changed = Vec::new();
        for (uid, samples) in containers {
            let Some(state) = pods.get_mut(&uid) else { continue };
            let histories = self.histories.entry(uid.clone()).or_default();
            let outputs = self.outputs.entry(uid.clone()).or_default();
            let facts = state.facts();
            let has_new_limits = facts.observe_containers(histories, samples, rt::wall());
            if facts.observe_outputs(outputs, rt::wall()) || has_new_limits {
                changed.push(uid);
            }
            if let Ok(pod) = &state.pod {
                for output in outputs {
                    self.predecessors.remember(&pod.metadata, output, clock::now());
                }
            }
        }
        changed
    }
}

fn ready_since(status: PodStatus<'_>) -> Option<Millis> {
    let ready = status.conditions().iter().find(|condition| condition.r#type() == "Ready")?;
    ready.last_transition_time().millis().filter(|_| ready.status().is_true())
}

/// Returns a sample without counters for each running container.
fn empty_samples(state: &PodState, now: Millis) -> Vec<ContainerSample> {
    let samples = state.observed.containers.iter().filter_map(|(name, runs)| {
        let run = runs.last()?;
        let ContainerState::Running { since } = run.state else { return None };
        Some(ContainerSample {
            id: run.id.clone(),
            name: name.clone(),
            started: since,
            // A runtime that sets no limits has no cgroups to read.
            limits: run.limits?,
            taken: now,
            counters: LimitCounters::default(),
        })
    });
    samples.collect()
}
