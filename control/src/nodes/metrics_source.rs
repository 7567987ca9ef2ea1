//! The built-in `MetricsSource`. It combines the reports that all members have of their nodes.
use crate::limits::PRESENCE_RECENT;
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::nodes::Nodes;
use api::parts::{self, Choice, Part};
use api::status::Status;
use apiserver::interfaces::metrics_source::MetricsSource;
use futures::future::BoxFuture;
use model::usage::{TimedSample, UsageSubject};

/// Subjects in one request to a member, so that the response fits into a frame.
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
            let mut samples = self.own_samples(subjects);
            let members = self.presence.heard_members();
            let asking = members.iter().map(|member| self.samples_of(&member.link, subjects));
            let time = |sample: &Option<TimedSample>| sample.as_ref().map(|sample| sample.time);
            for others in futures::future::join_all(asking).await {
                for (sample, other) in samples.iter_mut().zip(others) {
                    if time(&other) > time(sample) {
                        *sample = other;
                    }
                }
            }
            Ok(samples)
        })
    }
}

impl Nodes {
    /// The sample of each subject that a node has reported to this member.
    pub(crate) fn own_samples(&self, subjects: &[UsageSubject]) -> Vec<Option<TimedSample>> {
        let view = self.member.view();
        subjects.iter().map(|subject| self.usage.sample(&view, subject)).collect()
    }

    /// Asks the member at `link` for its samples. The list ends early if the member fails. Its
    /// nodes then report to another.
    async fn samples_of(&self, link: &str, subjects: &[UsageSubject]) -> Vec<Option<TimedSample>> {
        let mut samples = Vec::new();
        let Some(peers) = &self.peers else { return samples };
        for subjects in subjects.chunks(SUBJECTS_MAX) {
            match peers.ask(link, &MemberRequest::Usage(subjects.to_vec()), PRESENCE_RECENT).await {
                Ok(MemberResponse::Usage(more)) => samples.extend(more),
                Ok(_) | Err(_) => break,
            }
        }
        samples
    }
}
