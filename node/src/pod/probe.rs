//! Schedules probes and applies their thresholds. Pure: `agent::prober` runs the probes.
use super::spec::{Container, Probe};
use model::revision::Millis;
use std::time::Duration;

/// The three probe states of one container run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probes {
    pub id: String,
    pub startup: ProbeState,
    pub readiness: ProbeState,
    pub liveness: ProbeState,
}

/// The results of one probe so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeState {
    pub passes: u32,
    pub failures: u32,
    pub last: Option<Millis>,
    /// Whether the success (`true`) or the failure (`false`) threshold was reached last; `None`
    /// before either.
    pub verdict: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeKind {
    Startup,
    Readiness,
    Liveness,
}

impl ProbeKind {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::Readiness => "readiness",
            Self::Liveness => "liveness",
        }
    }

    #[must_use]
    pub fn of(self, container: &Container) -> Option<&Probe> {
        match self {
            Self::Startup => container.startup_probe.as_ref(),
            Self::Readiness => container.readiness_probe.as_ref(),
            Self::Liveness => container.liveness_probe.as_ref(),
        }
    }

    #[must_use]
    pub fn state(self, probes: &Probes) -> &ProbeState {
        match self {
            Self::Startup => &probes.startup,
            Self::Readiness => &probes.readiness,
            Self::Liveness => &probes.liveness,
        }
    }

    pub fn state_mut(self, probes: &mut Probes) -> &mut ProbeState {
        match self {
            Self::Startup => &mut probes.startup,
            Self::Readiness => &mut probes.readiness,
            Self::Liveness => &mut probes.liveness,
        }
    }
}

/// Returns the time of the next probe for a container that started at `since`.
#[must_use]
pub fn due(probe: &Probe, state: &ProbeState, since: Millis) -> Millis {
    let period = Duration::from_secs(probe.period_seconds.unwrap_or(10).max(1));
    match state.last {
        Some(last) => last + period,
        None => since + Duration::from_secs(probe.initial_delay_seconds),
    }
}

/// Returns the timeout of one probe.
#[must_use]
pub fn timeout(probe: &Probe) -> Duration {
    Duration::from_secs(probe.timeout_seconds.unwrap_or(1).max(1))
}

/// Records one result and applies the thresholds.
pub fn record(probe: &Probe, state: &mut ProbeState, passed: bool, now: Millis) {
    state.last = Some(now);
    if passed {
        state.failures = 0;
        state.passes = state.passes.saturating_add(1);
        if state.passes >= probe.success_threshold.unwrap_or(1).max(1) {
            state.verdict = Some(true);
        }
    } else {
        state.passes = 0;
        state.failures = state.failures.saturating_add(1);
        if state.failures >= probe.failure_threshold.unwrap_or(3).max(1) {
            state.verdict = Some(false);
        }
    }
}

/// Returns whether the container has started: it has no startup probe, or that has passed.
#[must_use]
pub fn started(container: &Container, probes: Option<&Probes>) -> bool {
    container.startup_probe.is_none()
        || probes.is_some_and(|probes| probes.startup.verdict == Some(true))
}

/// Returns whether a running container is ready: it has started, and its readiness probe, if it has
/// one, has passed.
#[must_use]
pub fn ready(container: &Container, probes: Option<&Probes>) -> bool {
    started(container, probes)
        && (container.readiness_probe.is_none()
            || probes.is_some_and(|probes| probes.readiness.verdict == Some(true)))
}

/// Returns the message and the probe's own grace period if a startup or liveness probe has failed.
#[must_use]
pub fn failed_probe(
    container: &Container,
    probes: Option<&Probes>,
) -> Option<(String, Option<Duration>)> {
    let probes = probes?;
    [ProbeKind::Startup, ProbeKind::Liveness].into_iter().find_map(|kind| {
        let state = kind.state(probes);
        if state.verdict != Some(false) {
            return None;
        }
        let probe = kind.of(container)?;
        let error = format!("failed {} probe, will be restarted", kind.name());
        Some((error, probe.termination_grace_period_seconds.map(Duration::from_secs)))
    })
}

/// Returns the probes to run now, and the time at which the next one is due.
#[must_use]
pub fn schedule(
    container: &Container,
    probes: Option<&Probes>,
    since: Millis,
    now: Millis,
) -> (Vec<ProbeKind>, Option<Millis>) {
    let fresh = Probes::default();
    let states = probes.unwrap_or(&fresh);
    let kinds: &[ProbeKind] = if started(container, probes) {
        &[ProbeKind::Readiness, ProbeKind::Liveness]
    } else {
        &[ProbeKind::Startup]
    };
    let mut due_now = Vec::new();
    let mut wake = None::<Millis>;
    for kind in kinds {
        let Some(probe) = kind.of(container) else { continue };
        let when = due(probe, kind.state(states), since);
        if when <= now {
            due_now.push(*kind);
        } else {
            wake = Some(wake.map_or(when, |earlier| earlier.min(when)));
        }
    }
    (due_now, wake)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn container(probes: serde_json::Value) -> Container {
        let mut value = json!({"name": "c"});
        value
            .as_object_mut()
            .expect("an object")
            .extend(probes.as_object().cloned().unwrap_or_default());
        serde_json::from_value(value).expect("a container")
    }

    #[test]
    fn thresholds_turn_results_into_verdicts() {
        let container = container(json!({
            "livenessProbe": {
                "tcpSocket": {"port": 1},
                "failureThreshold": 2, "successThreshold": 1,
            }
        }));
        let probe = container.liveness_probe.as_ref().expect("a probe");
        let table: [(&[bool], Option<bool>); 6] = [
            (&[], None),
            (&[false], None),
            (&[true], Some(true)),
            (&[false, true, false], Some(true)),
            (&[true, false, false], Some(false)),
            (&[false, false, true], Some(true)),
        ];
        for (results, verdict) in table {
            let mut state = ProbeState::default();
            for passed in results {
                record(probe, &mut state, *passed, Millis(5));
            }
            assert_eq!(state.verdict, verdict, "{results:?}");
        }
    }

    #[test]
    fn other_probes_wait_for_the_startup_probe() {
        let container = container(json!({
            "startupProbe": {
                "exec": {"command": ["a"]},
                "initialDelaySeconds": 3, "periodSeconds": 2,
            },
            "readinessProbe": {"httpGet": {"port": "web"}},
            "livenessProbe": {"httpGet": {"port": 80}, "initialDelaySeconds": 60},
        }));
        assert_eq!(
            schedule(&container, None, Millis(0), Millis(2_999)),
            (vec![], Some(Millis(3_000)))
        );
        assert_eq!(
            schedule(&container, None, Millis(0), Millis(3_000)),
            (vec![ProbeKind::Startup], None)
        );
        let mut probes = Probes::default();
        assert!(!ready(&container, Some(&probes)));
        record(
            container.startup_probe.as_ref().expect("there"),
            &mut probes.startup,
            true,
            Millis(3_000),
        );
        assert_eq!(
            schedule(&container, Some(&probes), Millis(0), Millis(3_100)),
            (vec![ProbeKind::Readiness], Some(Millis(60_000)))
        );
        assert!(started(&container, Some(&probes)) && !ready(&container, Some(&probes)));
        record(
            container.readiness_probe.as_ref().expect("there"),
            &mut probes.readiness,
            true,
            Millis(3_200),
        );
        assert!(ready(&container, Some(&probes)));
        assert_eq!(
            schedule(&container, Some(&probes), Millis(0), Millis(4_000)),
            (vec![], Some(Millis(13_200)))
        );
    }
}
