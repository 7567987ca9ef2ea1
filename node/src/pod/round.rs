//! Restarts of all containers of a pod by the rule `RestartAllContainers` (KEP-5532), and the end
//! of a pod. Pure.
//!
//! A round is one run of the pod from its first init container. The runtime stores the round of
//! each container, so an agent that starts in the middle of a restart continues it, and the exits
//! that a restart causes do not cause another.
//!
//! A round keeps the pod's sandbox. Unlike with a kubelet, the pod stays `Running`, and repeated
//! rounds wait for the usual back-off.
use super::backoff;
use super::observed::{ContainerRun, Exit, Observed};
use super::spec::{Container, Pod, RestartAction};
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;

/// The round that the pod's containers should be in.
#[derive(Clone, Copy)]
pub(super) struct Round<'a> {
    pub(super) number: u32,
    /// The exit that has ended the previous round, until a container of this round exists.
    pub(super) trigger: Option<(&'a ContainerRun, &'a Exit)>,
    /// If no container will run again: whether the pod has failed, and when its last container
    /// exited.
    pub(super) completion: Option<(bool, Millis)>,
}

impl<'a> Round<'a> {
    /// Finds the round from the newest runs. It is the next round if one of them has exited with a
    /// code that restarts all containers.
    pub(super) fn of(pod: &Pod, observed: &'a Observed) -> Self {
        let runs = || {
            containers(pod)
                .filter_map(|container| Some((container, observed.newest(&container.name)?)))
        };
        let number = runs().map(|(_, run)| run.round).max().unwrap_or(0);
        let completion = completion(pod, observed, number);

        let triggers = runs().filter_map(|(container, run)| {
            let exit = run.exit()?;
            // Sidecars are stopped when the pod has completed.
            let counts =
                run.round == number && completion.is_none_or(|(_, end)| exit.finished < end);
            (counts && restarts_all(container, exit)).then_some((run, exit))
        });
        match triggers.min_by_key(|(_, exit)| exit.finished) {
            None => Self { number, trigger: None, completion },
            trigger => Self { number: number.saturating_add(1), trigger, completion: None },
        }
    }

    /// Returns whether the run is of an earlier round, so that its container starts again whatever
    /// its policy. Ephemeral containers never do.
    pub(super) fn replaces(self, pod: &Pod, container: &Container, run: &ContainerRun) -> bool {
        run.round < self.number && containers(pod).any(|other| other.name == container.name)
    }
}

/// Returns whether this exit matches a rule that restarts all containers.
pub(super) fn restarts_all(container: &Container, exit: &Exit) -> bool {
    container.restart_action(exit.code) == Some(RestartAction::RestartAllContainers)
}

/// Returns whether the pod has such a rule.
pub(super) fn can_restart_all(pod: &Pod) -> bool {
    let mut rules = containers(pod).flat_map(|container| &container.restart_policy_rules);
    rules.any(|rule| rule.action == RestartAction::RestartAllContainers)
}

/// Returns the containers that take part in rounds.
pub(super) fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.init_containers.iter().chain(&pod.spec.containers)
}

/// Returns whether the pod has failed and when it ended, if none of its containers will run again
/// in this round. Sidecars do not count.
fn completion(pod: &Pod, observed: &Observed, round: u32) -> Option<(bool, Millis)> {
    let run =
        |container: &Container| observed.newest(&container.name).filter(|run| run.round == round);
    let last = |container: &Container| {
        let exit = run(container).and_then(ContainerRun::exit);
        exit.filter(|exit| !backoff::runs_again(pod, observed, container, exit))
    };

    // Init containers run again in a new sandbox, and the main containers wait for them there. So a
    // main container of an earlier sandbox does not show that the initialization is over.
    let is_initialized = |sandbox: &str| {
        pod.spec
            .containers
            .iter()
            .filter_map(run)
            .any(|main| main.sandbox == sandbox || injected(Bug::RepeatedInitFailureIgnored))
    };
    let inits = pod.spec.init_containers.iter().filter(|container| !container.is_sidecar());
    let awaited = inits.filter(|init| run(init).is_some_and(|run| !is_initialized(&run.sandbox)));
    if let Some(exit) = awaited.filter_map(last).find(|exit| exit.code != 0) {
        let has_run_before = pod.spec.containers.iter().any(|main| run(main).is_some());
        model::mark!("init-container-failed-in-new-sandbox", if has_run_before);
        return Some((true, exit.finished));
    }
    let ends = pod.spec.containers.iter().map(last).collect::<Option<Vec<_>>>()?;
    Some((ends.iter().any(|exit| exit.code != 0), ends.iter().map(|exit| exit.finished).max()?))
}
