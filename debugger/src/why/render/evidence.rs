//! The sentences about a candidate: its route, and the evidence for and against it.
use crate::why::answer::Evidence;
use crate::why::gather::candidate::RouteNote;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::observation::{FailureClass, Observation, WeighedObservation};
use crate::why::render::words::{duration, enumerate, server};
use api::rbac::rule::Rule;
use api::typed::core_v1::PersistentVolumeClaim;
use model::object::key::Key;

pub(super) fn all(log: LogReader<'_>, evidence: &[WeighedObservation]) -> Vec<Evidence> {
    let item = |WeighedObservation { name, weight, observation }: &WeighedObservation| Evidence {
        name: (*name).into(),
        weight: *weight,
        text: sentence(log, observation),
    };
    evidence.iter().map(item).collect()
}

pub(super) fn sentence(log: LogReader<'_>, observation: &Observation) -> String {
    use Observation as O;
    let name = |key| log.name(key);
    match observation {
        O::TrialEnds => "Without it, a copy of the cluster does not have the problem.".into(),
        O::TrialEndsTogether => {
            "The problem ends on a copy of the cluster only without all these changes.".into()
        }
        O::TrialAvoids => {
            "A copy of the cluster does not have the problem without this one either.".into()
        }
        O::DeletesMissing(key) => format!("The problem is that {} does not exist.", name(key)),
        O::AsksForMissing(key) => format!("It asks for {}, which does not exist.", name(key)),
        O::ErrorNamesObject => "The error names this object.".into(),
        O::NothingPassedSince => "Nothing has passed this object since the change.".into(),
        O::NotWorkedSince => "The object has not worked since this change.".into(),
        O::WouldFit(node) => format!("Its pods would fit {}.", name(node)),

        O::ErrorNamesWord(word) => format!("The error names {word}."),
        O::ErrorNamesService(service) => format!("The error names {}.", name(service)),
        O::ErrorAboutVariable(variable) => format!("The error is about {variable}."),
        O::PullCredentialsRefused => "The registry refuses the new credentials.".into(),
        O::ImageNotSupplied => "The registry does not supply the image that it names.".into(),
        O::OtherRegistry => "It names another registry, from which the pull fails.".into(),
        O::LowersLimit => "It lowers the limit that the container exceeds.".into(),
        O::ChangesProbe(probe) => format!("It changes the {probe}, and that probe fails."),
        O::ChangesPassword => "It changes a password, and the error is a refused login.".into(),
        O::RequestRefusedFor(resource) => format!("The error is a refused request for {resource}."),
        O::RequestsRefused => "The output shows refused requests.".into(),
        O::NoAnswer => "A connection gets no answer.".into(),
        O::CommandUsesVariable => "The container's command uses that variable.".into(),
        O::Unconcerned(class) => {
            let failure = match class {
                FailureClass::Connection => "a failed connection",
                FailureClass::FileAccess => "a refused access to a file",
                FailureClass::Refusal => "a refused request",
                FailureClass::Memory => "a lack of memory",
                FailureClass::Login => "a refused login",
                FailureClass::Syntax => "a text that cannot be parsed",
            };
            format!("The error is {failure}, which this change does not concern.")
        }

        O::FirstReaderFailed => {
            "The failing run has read it, and the last good run had not.".into()
        }
        O::OnlyReaderFailed(lasted) => format!(
            "The failing run has read it. The run without it was replaced after less than {}, so \
             that one might have failed too.",
            duration(*lasted)
        ),
        O::FailedAfter(delay) => {
            format!("The failure began {} after it took effect.", duration(*delay))
        }
        O::CloserChange(worked) => {
            format!("Nothing failed for {}, until another change took effect.", duration(*worked))
        }
        O::CompletedWith(pod) => format!("{} has completed with it.", name(pod)),
        O::WorkedWith(pod, time) => {
            format!("{} has worked with it for {}.", name(pod), duration(*time))
        }
        O::FailedWithout(pod) => {
            format!("{} had already failed like this in a run that started without it.", name(pod))
        }
        O::ProblemIsOlder => "The problem had begun before this change.".into(),

        O::OutsideAddressFails(address) => {
            format!("The container cannot reach {address}, which is outside the cluster.")
        }
        O::OutsideAliasFails(service) => format!(
            "The container cannot reach the server behind {}, which is outside the cluster.",
            name(service)
        ),
        O::RegistryFails => "The registry does not answer, or limits the requests.".into(),
        O::TagMoved { good, bad } => {
            format!(
                "The pod has the image {bad}, but the same name gave {good} to the last good run."
            )
        }
        O::FitsLostNode(node) => format!("The pod would fit {}, which is not ready.", name(node)),
        O::NodeLost => {
            "The machine or its agent has stopped, is cut off, or lacks a resource.".into()
        }
        O::CertificateExpired => "Nobody has renewed the certificate.".into(),
        O::AtLimit(key) => format!("Load or time may have brought {} to a limit.", name(key)),
        O::MemoryGrew(lasted) => format!(
            "Its memory reached the limit after {}, as with a leak or with more load.",
            duration(*lasted)
        ),
        O::ReadyServiceFails(service) => {
            format!("Its calls to {} fail, although that has ready pods.", name(service))
        }
        O::UnnamedServerFails => {
            "A connection fails, and the error names no Service of the cluster.".into()
        }
        O::WritersFight => "Each writer follows a source of its own, so no undo would last.".into(),

        O::ClientFailedFirst => "The client had failed before.".into(),
        O::LookupFailed => "The error is a failed lookup.".into(),
        O::ClientNames(service) => format!("The client's error names {}.", name(service)),
        O::ReachableBefore(service) => {
            format!(
                "The client could reach {} before, and cannot now.",
                server(log, service.as_ref())
            )
        }
        O::SurvivedOutage(time) => format!("A run has worked for {} without it.", duration(*time)),
        O::OtherServerNamed => "The error names another server.".into(),
    }
}

pub(super) fn route(log: LogReader<'_>, note: &RouteNote) -> String {
    let name = |key| log.name(key);
    match note {
        RouteNote::ReachedPods(workload) => {
            format!("It has reached the pods of {}.", name(workload))
        }
        RouteNote::Redirects(service) => format!("It has changed where {} leads.", name(service)),
        RouteNote::AddsBackends(service) => {
            format!("Its pods now get requests for {}.", name(service))
        }
        RouteNote::ChangesIngress => "It changes how requests arrive.".into(),
        RouteNote::StaleClient(pod) => format!("{} still runs with the old value.", name(pod)),
        RouteNote::AddsVariable(variable) => {
            format!("It gives each new container the variable {variable}.")
        }
        RouteNote::LimitsConnections => "It limits the connections of the pod.".into(),
        RouteNote::SharesData(key) => format!("Its pods have used {} too.", store(log, key)),
        RouteNote::MaintainsEndpoints(key) => format!("It keeps {} up to date.", name(key)),
        RouteNote::InvalidatesTokens(account) => {
            format!("The tokens of {} are no longer valid.", name(account))
        }
        RouteNote::TakesRights { account, rules } => {
            format!(
                "{} has lost the right to {}.",
                name(account),
                enumerate(rules.iter().map(right))
            )
        }
        RouteNote::PassedOn { author, object, revision } => {
            format!("{author} has passed it on to {} (revision {revision}).", name(object))
        }
        RouteNote::Selects(workload) => {
            format!("It selects the pods of {} by their labels.", name(workload))
        }
        RouteNote::ChangesPart => "It changes a built-in part, on which each pod relies.".into(),
        RouteNote::RefusesRepair => "Because of it, admission refuses the repair.".into(),
    }
}

/// Names the claim or the Service that holds some data.
pub(super) fn store(log: LogReader<'_>, key: &Key) -> String {
    if &*key.resource == PersistentVolumeClaim::RESOURCE {
        format!("the claim {}", key.name)
    } else {
        log.name(key)
    }
}

/// Such as `get/list pods`.
fn right(rule: &Rule) -> String {
    format!("{} {}{}", rule.verbs.join("/"), rule.resources.join("/"), rule.paths.concat())
}
