//! The calls that the leader makes for the cloud, and when they run: side by side, one at a time
//! for each subject, and with growing pauses after failures.
//!
//! When the provider throttles, all calls pause. A reply with values that a Node or a Service
//! cannot hold counts as a failure.
use crate::limits::{CLOUD_CALLS_MAX, CLOUD_RETRY_PAUSES, CLOUD_SHORT_PAUSE_MAX};
use crate::messages::{Cloud, Instance, LoadBalancer, LoadBalancerSpec, Target};
use crate::provider::CloudError;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::backoff::doubling;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// For how long the start of a call puts its subject behind others.
const TURNS_KEPT: Duration = Duration::from_secs(3_600);

/// A call of the provider, or an eviction.
#[derive(Clone, Debug)]
pub enum Call {
    Describe,
    ListInstances,
    CreateInstance {
        node: String,
        group: String,
    },
    DeleteInstance {
        node: String,
        id: String,
    },
    ListLoadBalancers,
    /// All load balancers share `targets`, which `spec` lacks until the call starts.
    EnsureLoadBalancer {
        targets: Arc<[Target]>,
        service: Key,
        spec: Arc<LoadBalancerSpec>,
    },
    /// `service` is `None` if the Service no longer exists.
    DeleteLoadBalancer {
        service: Option<Key>,
        uid: String,
    },
    Evict {
        node: String,
        pod: Arc<Object>,
    },
}

/// What a call is about. Each variant has its own [`CLOUD_CALLS_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Read,
    Machine,
    LoadBalancer,
    Eviction,
}

/// Two calls with the same subject never run at the same time.
pub type Subject = (Topic, String);

/// The result of a call that has succeeded.
#[derive(Debug)]
pub enum Answer {
    Cloud(Cloud),
    Instances(Vec<Instance>),
    Instance(Instance),
    LoadBalancers(Vec<LoadBalancer>),
    LoadBalancer(LoadBalancer),
    Done,
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error(transparent)]
    Cloud(#[from] CloudError),
    /// The cluster itself has refused a join token or an eviction.
    #[error("{0}")]
    Api(String),
}

/// A call that has ended.
pub struct Finished {
    pub call: Call,
    pub began: rt::Instant,
    pub ended: rt::Instant,
    pub result: Result<Answer, CallError>,
}

/// The failures in a row, and the earliest time of the next attempt.
#[derive(Clone, Copy, Default)]
struct Backoff {
    failures: u32,
    until: Option<rt::Instant>,
}

/// The running calls. Dropping it cancels them.
#[derive(Default)]
pub struct Calls {
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    busy: BTreeSet<Subject>,
    /// Deletions count apart, so that one does not wait because the creation has failed.
    failed: BTreeMap<(Subject, bool), Backoff>,
    throttled: Backoff,
    /// When a call of each subject last started.
    started: BTreeMap<Subject, rt::Instant>,
}

impl Call {
    fn deletes(&self) -> bool {
        matches!(self, Self::DeleteInstance { .. } | Self::DeleteLoadBalancer { .. })
    }

    pub fn subject(&self) -> Subject {
        match self {
            Self::Describe => (Topic::Read, "description".into()),
            Self::ListInstances => (Topic::Read, "machines".into()),
            Self::ListLoadBalancers => (Topic::Read, "load balancers".into()),
            Self::CreateInstance { node, .. } | Self::DeleteInstance { node, .. } => {
                (Topic::Machine, node.clone())
            }
            Self::EnsureLoadBalancer { spec, .. } => {
                (Topic::LoadBalancer, spec.service_uid.clone())
            }
            Self::DeleteLoadBalancer { uid, .. } => (Topic::LoadBalancer, uid.clone()),
            Self::Evict { pod, .. } => (Topic::Eviction, pod.uid.to_string()),
        }
    }
}

impl Backoff {
    fn fail(&mut self, now: rt::Instant, longest: Duration) {
        self.until = Some(now.after(doubling(CLOUD_RETRY_PAUSES.0, self.failures, longest)));
        self.failures = self.failures.saturating_add(1);
    }

    fn waits(self, now: rt::Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

impl Calls {
    /// Starts those of the wanted calls that may run now.
    pub fn start<'a>(
        &mut self,
        began: rt::Instant,
        wanted: impl Iterator<Item = &'a Call>,
        run: impl Fn(Call) -> BoxFuture<'static, Result<Answer, CallError>>,
    ) {
        // A subject that was not tried for a whole pause after its last one is no longer wanted.
        let is_recent = |until: rt::Instant| began < until.after(CLOUD_RETRY_PAUSES.1);
        self.failed.retain(|_, backoff| backoff.until.is_some_and(is_recent));

        // The subject that has waited longest comes first, so that no Service keeps others waiting.
        let mut wanted: Vec<_> = wanted.map(|call| (call.subject(), call)).collect();
        wanted.sort_by_cached_key(|(subject, _)| self.started.get(subject).copied());
        self.started.retain(|_, at| began.since(*at) < TURNS_KEPT);

        for (subject, call) in wanted {
            let others = self.busy.iter().filter(|(topic, _)| *topic == subject.0).count();
            if others >= CLOUD_CALLS_MAX
                || self
                    .failed
                    .get(&(subject.clone(), call.deletes()))
                    .is_some_and(|backoff| backoff.waits(began))
                || (subject.0 != Topic::Eviction && self.throttled.waits(began))
                || !self.busy.insert(subject.clone())
            {
                continue;
            }
            self.started.insert(subject, began);
            let result = run(call.clone());
            let call = call.clone();
            let finish = move |result| Finished { call, began, ended: rt::now(), result };
            self.running.push(result.map(finish).boxed());
        }
    }

    /// Waits up to `limit` for a call to end, and returns all that have ended.
    pub async fn finished(&mut self, limit: Duration) -> Vec<Finished> {
        if self.running.is_empty() {
            rt::sleep(limit).await;
            return Vec::new();
        }
        let mut finished = Vec::from_iter(rt::timeout(limit, self.running.next()).await.flatten());
        while let Some(Some(one)) = self.running.next().now_or_never() {
            finished.push(one);
        }
        finished.iter().for_each(|one| self.count(one));
        finished
    }

    fn count(&mut self, Finished { call, ended, result, .. }: &Finished) {
        let subject = call.subject();
        let is_throttled = matches!(result, Err(CallError::Cloud(CloudError::Throttled(_))));
        if !(is_throttled && injected(Bug::ThrottledCallNotRepeated)) {
            self.busy.remove(&subject);
        }
        match result {
            Ok(_) => {
                self.failed.remove(&(subject, call.deletes()));
                self.throttled.failures = 0;
            }
            // The calls that ran beside it are throttled too, and count as one failure.
            Err(CallError::Cloud(CloudError::Throttled(_))) if self.throttled.waits(*ended) => {}
            Err(CallError::Cloud(CloudError::Throttled(_))) => {
                model::mark!("cloud-calls-throttled");
                self.throttled.fail(*ended, CLOUD_SHORT_PAUSE_MAX);
            }
            Err(_) => {
                model::mark!("cloud-deletion-failed", if call.deletes());
                model::mark!("drain-eviction-refused", if subject.0 == Topic::Eviction);
                model::mark!(
                    "machine-creation-failed",
                    if matches!(call, Call::CreateInstance { .. })
                );
                let is_eviction = subject.0 == Topic::Eviction;
                let longest =
                    if is_eviction { CLOUD_SHORT_PAUSE_MAX } else { CLOUD_RETRY_PAUSES.1 };
                self.failed.entry((subject, call.deletes())).or_default().fail(*ended, longest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a call starts that always fails with `error`, beside one that hangs.
    fn attempts(error: &CloudError) -> Vec<u64> {
        let mut calls = Calls::default();
        let started = rt::now();
        let starts = |second: &u64| {
            let now = started.after(Duration::from_secs(*second));
            let wanted = [Call::Describe, Call::ListInstances];
            calls.start(now, wanted.iter(), |_| std::future::pending().boxed());
            let has_started = calls.busy.contains(&Call::ListInstances.subject());
            if has_started {
                let result = Err(error.clone().into());
                calls.count(&Finished {
                    call: Call::ListInstances,
                    began: now,
                    ended: now,
                    result,
                });
            }
            has_started
        };
        (0..40).filter(starts).collect()
    }

    #[test]
    fn subjects_take_turns_if_more_are_wanted_than_may_run() {
        let delete = |uid: usize| Call::DeleteLoadBalancer { service: None, uid: uid.to_string() };
        let wanted: Vec<Call> = (0..=CLOUD_CALLS_MAX).map(delete).collect();
        let mut calls = Calls::default();
        let last = wanted[CLOUD_CALLS_MAX].subject();
        for is_its_turn in [false, true] {
            calls.busy.clear();
            calls.start(rt::now(), wanted.iter(), |_| std::future::pending().boxed());
            assert_eq!(calls.busy.contains(&last), is_its_turn);
        }
    }

    #[test]
    fn a_failed_call_is_repeated_after_growing_pauses_beside_one_that_hangs() {
        assert_eq!(attempts(&CloudError::Failed("no".into())), [0, 1, 3, 7, 15, 31]);
        assert_eq!(attempts(&CloudError::Throttled("no".into())), [0, 1, 3, 7, 15, 25, 35]);
    }
}
