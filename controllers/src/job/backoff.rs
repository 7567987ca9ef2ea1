//! A Job's backoff after pod failures: 10 seconds, doubling up to 6 minutes, and reset by a
//! success.
//!
//! Kubernetes keeps this state in its process. Here it is in the Job's memory, and uses the log's
//! timestamps instead of a node's clock.
use crate::limits::{JOB_WAIT_FIRST, JOB_WAIT_MAX};
use api::controller_memory::JOB_BACKOFF;
use api::typed::batch_v1::Job;
use api::unstructured::annotation;
use model::backoff::doubling;
use model::revision::Millis;
use serde_json::Value;
use store::view::View;

fn read(job: Job<'_>) -> Option<(u32, Millis)> {
    let (count, last) = annotation(job.json(), JOB_BACKOFF).split_once(' ')?;
    Some((count.parse().ok()?, Millis::parse(last)?))
}

/// Updates the backoff with the pods counted at `now`.
pub(super) fn record(job: &mut Value, succeeded: usize, failed: usize, now: Millis) {
    if succeeded > 0 && read(Job::new(job)).is_some() {
        Job::FIELD.metadata().annotations().remove_key(job, JOB_BACKOFF);
        if Job::new(job).metadata().annotations().is_empty() {
            Job::FIELD.metadata().annotations().remove(job);
        }
    }
    if failed > 0 {
        let before = read(Job::new(job)).map_or(0, |(count, _)| count);
        let count = before.saturating_add(u32::try_from(failed).unwrap_or(u32::MAX));
        Job::FIELD.metadata().annotations().insert(
            job,
            JOB_BACKOFF,
            format!("{count} {}", now.rfc3339_micro()),
        );
    }
}

/// Returns when the next pod may be created.
pub(super) fn due(view: &View, job: Job<'_>) -> Option<Millis> {
    let (count, last) = read(job)?;
    Some(Millis(view.timer_start(last).0.saturating_add(delay_millis(count))))
}

/// Returns the backoff after this number of consecutive failures.
pub(super) fn delay_millis(failures: u32) -> u64 {
    doubling(JOB_WAIT_FIRST, failures.saturating_sub(1), JOB_WAIT_MAX).as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_delay_doubles_up_to_six_minutes_and_a_success_resets_it() {
        let mut job = json!({"metadata": {"name": "j"}});
        assert_eq!(due(&View::default(), Job::new(&job)), None);
        let waits: Vec<u64> = (0..8)
            .map(|_| {
                record(&mut job, 0, 1, Millis(1_500));
                due(&View::default(), Job::new(&job)).expect("a pod failed").0 - 1_500
            })
            .collect();
        assert_eq!(waits, [10_000, 20_000, 40_000, 80_000, 160_000, 320_000, 360_000, 360_000]);
        record(&mut job, 1, 1, Millis(9_000));
        assert_eq!(due(&View::default(), Job::new(&job)), Some(Millis(19_000)));
        record(&mut job, 1, 0, Millis(9_000));
        assert_eq!(job, json!({"metadata": {"name": "j"}}));
    }
}
