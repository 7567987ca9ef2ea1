//! Reads the other voters' clocks, from which `Member::now` takes the cluster's time. Reports wrong
//! clocks, and makes the leader set the log's time back.
//!
//! The clocks are read every five seconds, and a member that has just started follows its own until
//! then. If no clock is set, the time goes on from the newest entry. The leader sets the log's time
//! back if it is more than 30 seconds ahead, with a warning and an entry of its own. A retried
//! command is still applied only once after that.
use crate::leader::tick;
use crate::limits::{CLOCK_READ_INTERVAL, CLOCK_READ_TIMEOUT};
use crate::member_protocol::{MemberRequest, MemberResponse};
use crate::peers::Peers;
use crate::stop::Stop;
use consensus::{ClockReading, Member, MemberInfo};
use futures::future::join_all;
use model::revision::Millis;
use rt::monitor::{Metric, Registration};
use std::collections::BTreeSet;
use std::time::Duration;
use store::time_jumps::CLOCK_TOLERANCE;

const CLOCK_OFFSET: Metric = Metric::gauge(
    "rutter_clock_offset_seconds",
    "This machine's wall clock minus the cluster's time, the median of the members' clocks.",
);
const LOG_TIME_OFFSET: Metric = Metric::gauge(
    "rutter_log_time_offset_seconds",
    "The time of the newest log entry minus the cluster's time. Negative while nothing is written.",
);

/// Starts the task, which runs until `stop`.
pub(crate) fn start(member: &Member, peers: &Peers, stop: &Stop) -> rt::JoinHandle<()> {
    let following = follow(member.clone(), peers.clone());
    let stop = stop.clone();
    rt::spawn("clocks", async move { stop.unless(following).await.unwrap_or_default() })
}

/// Adds the metrics and the problems of the clocks to the member's monitor.
pub(crate) fn register(member: &Member) -> Registration {
    let source = member.clone();
    member.monitor().register(move |report| {
        let now = source.now();
        let offset = |time: Millis| time.since(now).as_secs_f64() - now.since(time).as_secs_f64();
        report.value(&CLOCK_OFFSET, &[], offset(rt::wall()));
        report.value(&LOG_TIME_OFFSET, &[], offset(source.view().time()));
        for (name, text, remedy) in problems(&source) {
            report.problem(name, text, remedy);
        }
    })
}

/// Reads the other voters' clocks at intervals, and logs each problem once when it appears.
async fn follow(member: Member, peers: Peers) {
    let mut leadership = member.leadership();
    let mut logged = BTreeSet::new();
    loop {
        let members = member.members();
        let others = members.iter().filter(|entry| entry.voter && entry.info.id != member.id());
        let readings = join_all(others.map(|entry| read(&peers, &entry.info))).await;
        member.set_peer_clocks(readings.into_iter().flatten().collect());

        if let Some(leader) = member.as_leader()
            && member.must_set_time_back()
        {
            tick(&leader).await;
        }
        let found = problems(&member);
        for (name, text, remedy) in found.iter().filter(|(name, ..)| !logged.contains(name)) {
            tracing::warn!(problem = name, "{text}: {remedy}");
        }
        if found.is_empty() && !logged.is_empty() {
            tracing::info!(
                "this member's clock, the cluster's time and the log's time agree again"
            );
        }
        logged = found.into_iter().map(|(name, ..)| name).collect();

        // A new leader needs the clocks of the members that have elected it.
        rt::timeout(CLOCK_READ_INTERVAL, leadership.changed()).await;
    }
}

/// Reads one member's clock. Returns `None` if the member is down or slow.
async fn read(peers: &Peers, peer: &MemberInfo) -> Option<ClockReading> {
    let asked = rt::now();
    let response = peers.ask(&peer.link, &MemberRequest::Clock, CLOCK_READ_TIMEOUT).await;
    let Ok(MemberResponse::Clock(time)) = response else { return None };
    // This process may have been paused, so the timeout alone does not bound the error.
    let own = ClockReading::here();
    let round_trip = own.at.since(asked);
    let time = estimate(time, round_trip, own.time);
    (round_trip <= CLOCK_READ_TIMEOUT).then_some(ClockReading { time, at: own.at })
}

/// Estimates what a peer's clock shows when its `answer` arrives.
///
/// The peer has read its clock at some moment of the round trip. The middle is a bad guess, because
/// a network often delays only one direction, and would then move the time of a cluster whose
/// clocks are all right. So the estimate differs from this member's `own` clock only as far as the
/// answer proves a difference.
fn estimate(answer: Millis, round_trip: Duration, own: Millis) -> Millis {
    own.clamp(answer, answer + round_trip)
}

/// Returns the name, the text and the remedy of each problem.
fn problems(member: &Member) -> Vec<(&'static str, String, &'static str)> {
    let view = member.view();
    let wall = rt::wall();
    let now = member.now();
    let mut problems = Vec::new();
    if wall.since(now).max(now.since(wall)) > CLOCK_TOLERANCE {
        let wall = wall.rfc3339();
        let now = now.rfc3339();
        problems.push((
            "clock-wrong",
            format!(
                "this member's clock is wrong, or was just set: it shows {wall}, but the cluster's \
                 time is {now}"
            ),
            "set the machine's clock, and check its NTP service",
        ));
    }
    if view.time().since(now) > CLOCK_TOLERANCE {
        let time = view.time().rfc3339();
        problems.push((
            "log-time-ahead",
            format!("a wrong clock left the log's time at {time}, so controllers' timers wait"),
            "check the clocks; the leader sets the log's time back within a minute",
        ));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(1_900);
    const NOW: Millis = Millis(100_000);

    #[test]
    fn a_delay_in_one_direction_does_not_move_a_right_clock() {
        for return_delay_ms in [0, 1, 950, 1_900] {
            assert_eq!(estimate(Millis(NOW.0 - return_delay_ms), ROUND_TRIP, NOW), NOW);
        }
    }

    #[test]
    fn a_difference_beyond_the_round_trip_counts() {
        assert_eq!(estimate(Millis(160_000), ROUND_TRIP, NOW), Millis(160_000));
        assert_eq!(estimate(Millis(40_000), ROUND_TRIP, NOW), Millis(41_900));
    }
}
