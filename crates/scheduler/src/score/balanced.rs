//! The node whose CPU and memory would be used evenly: leaves no half of a machine stranded.
use super::least::left;
use crate::candidate::Candidate;
use crate::limits::SCORE_MAX;
use crate::pod::PodInfo;

pub(super) fn scores(pod: &PodInfo, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let score = |candidate: &Candidate<'_>| {
        let [cpu, memory] = left(pod, *candidate);
        SCORE_MAX - (cpu - memory).abs() / 2
    };
    candidates.iter().map(score).collect()
}
