//! The built-in `MetricsSource`. The leader answers from the reports of its nodes, and a follower
//! asks the leader.
use crate::error::Cause;
use crate::limits::REQUEST_TIMEOUT;
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::nodes::Nodes;
use api::parts::{self, Choice, Part};
use api::status::Status;
use apiserver::state::metrics_source::MetricsSource;
use futures::future::BoxFuture;
use model::usage::{TimedSample, UsageSubject};

/// Subjects in one request to the leader, so that the response fits into a frame.
const SUBJECTS_MAX: usize = 500;

impl MetricsSource for Nodes {
    fn samples<'a>(
        &'a self,
        subjects: &'a [UsageSubject],
    ) -> BoxFuture<'a, Result<Vec<Option<TimedSample>>, Status>> {
        Box::pin(async move {
            if Part::Metrics.choice(self.member.view().get_key(&parts::key())) != Choice::Builtin {
                return Err(Status::unavailable(
                    "metrics are off; set `metrics: builtin` in the ConfigMap kube-system/parts",
                ));
            }
            if let Some(samples) = self.samples_as_leader(subjects) {
                return Ok(samples);
            }
            let failed = |error| {
                Status::unavailable(format!("cannot get metrics from the leader: {error}; retry"))
            };
            let mut samples = Vec::with_capacity(subjects.len());
            for subjects in subjects.chunks(SUBJECTS_MAX) {
                samples.extend(self.samples_from_leader(subjects).await.map_err(failed)?);
            }
            Ok(samples)
        })
    }
}

impl Nodes {
    /// Returns the sample of each subject, or `None` if this member is not the leader.
    pub(crate) fn samples_as_leader(
        &self,
        subjects: &[UsageSubject],
    ) -> Option<Vec<Option<TimedSample>>> {
        let view = self.member.view();
        self.member
            .leading()
            .map(|_| subjects.iter().map(|subject| self.usage.sample(&view, subject)).collect())
    }

    async fn samples_from_leader(
        &self,
        subjects: &[UsageSubject],
    ) -> Result<Vec<Option<TimedSample>>, Cause> {
        let (peers, leader) =
            self.peers.as_ref().zip(self.leader_address()).ok_or("no leader is known")?;
        match peers.ask(&leader, &MemberRequest::Usage(subjects.to_vec()), REQUEST_TIMEOUT).await {
            Ok(MemberResponse::Usage(Some(samples))) => Ok(samples),
            Ok(_) => Err("leadership has changed".into()),
            Err(error) => Err(error.into()),
        }
    }
}
