//! The sentences about the search itself: what it has checked, cannot see, or leaves out.
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::{Caution, Checked, Omission, Unseen};
use crate::why::render::findings;
use crate::why::render::words::{count, enumerate, input, names, server};

pub(super) fn checked(log: LogReader<'_>, checked: &Checked) -> String {
    match checked {
        Checked::NoLostRight(account) => format!("{} has lost no right.", log.name(account)),
        Checked::OnlyReadableServices => "Services that you may not read were not examined.".into(),
        Checked::NoOutput => "The container's output could not be read.".into(),
        Checked::Unreachable(service) => {
            format!("The pod cannot reach {} now.", server(log, service.as_ref()))
        }
        Checked::Reachable(services) => {
            let servers = services.iter().map(|service| server(log, service.as_ref()));
            format!("The pod may reach {}.", enumerate(servers))
        }
        Checked::NeverWorked => "No run of this container is known to have worked.".into(),
        Checked::SameInputs { good_pod, node } => {
            let place = node.as_ref().map(|node| format!(" on another node, {node}"));
            let place = place.unwrap_or_default();
            let pod = log.name(good_pod);
            format!("No client has changed an input that can cause this since {pod} worked{place}.")
        }
        Checked::NotOnCopy => "The problem does not show on a copy of the cluster.".into(),
        Checked::OlderChangesUntried(older) => {
            format!("The trials have left out {}.", count(older, "older change"))
        }
        Checked::Tried(0) => {
            "Nothing that decides this has changed since it was created or last worked.".into()
        }
        Checked::Tried(all) => {
            format!("A copy of the cluster was tried without {}.", count(all, "change"))
        }
    }
}

pub(super) fn unseen(log: LogReader<'_>, unseen: &Unseen) -> String {
    match unseen {
        Unseen::Users => "The workloads that use it. To see their problems, name no object.".into(),
        Unseen::WrongAnswers => "Wrong or slow answers, and servers outside the cluster.".into(),
        Unseen::AllMeasurements => {
            "Failed requests, the use of CPU and memory, and the certificates in Secrets.".into()
        }
        Unseen::UnloggedRequests => {
            "Failed requests that are not printed, and do not pass Rutter's own ingress proxy."
                .into()
        }
        Unseen::OutputOf(pod) => {
            format!("The output of {}, which could not be read.", log.name(pod))
        }
        Unseen::OutputBeyond(pods) => {
            format!("Any output but the last lines of {}.", names(log, pods))
        }
    }
}

pub(super) fn caution(log: LogReader<'_>, caution: &Caution) -> String {
    let name = |key| log.name(key);
    match caution {
        Caution::NamesDeleted(service) => {
            format!("Its configuration names {}, which no longer exists.", name(service))
        }
        Caution::Derived { author, object, source, revision } => format!(
            "{author} keeps {} as {} says, so an undo of revision {revision} would not last.",
            name(object),
            name(source),
        ),
        Caution::Fought(key, fight) => {
            format!(
                "Writers fight over {} of {}, which {}.",
                fight.path,
                name(key),
                findings::fight(fight)
            )
        }
        Caution::StaleInputs { pod, inputs, deleted } => {
            let inputs = inputs.iter().map(|(path, source)| input(log, path, source.as_ref()));
            let next = match deleted {
                Some(key) => format!("Its next start lacks {}, which is deleted.", name(key)),
                None => "Its next start reads the new one.".into(),
            };
            format!("{} still runs with an old value of {}. {next}", name(pod), enumerate(inputs))
        }
        Caution::DependencyFact(pod, predicate) => {
            format!("It calls {}, which {predicate}.", name(pod))
        }
    }
}

pub(super) fn omission(log: LogReader<'_>, omission: &Omission) -> String {
    const NARROW: &str = "Ask about one namespace, or use -l.";
    match omission {
        Omission::UnreadableHistory(error) => {
            format!("A part of the history is left out: {error}.")
        }
        Omission::UnsearchedUpTo(rest) => {
            format!("The history up to revision {rest} was not searched.")
        }
        Omission::OlderStates => {
            "Older states were not examined, so a problem may have begun earlier.".into()
        }
        Omission::Objects(rest) => {
            format!("The search has left out {}. {NARROW}", count(rest, "object"))
        }
        Omission::Problems(rest) => {
            format!("The list leaves out {}. {NARROW}", count(rest, "further problem"))
        }
        Omission::Changes(rest) => {
            format!("The list leaves out {}; `rutter log` has all.", count(rest, "further change"))
        }
        Omission::TooMuch => "There is too much to read, so this answer may be incomplete.".into(),
        Omission::LimitedView => {
            "Your view is limited: only objects that you may read were examined.".into()
        }
        Omission::RefusedEvents(message) => {
            format!(
                "A limit has refused writes in this namespace, so Events may be missing: \
                 {message:?}"
            )
        }
        Omission::Output { pods, is_past } => {
            let reason =
                if *is_past { "is not known for a past moment" } else { "could not be read" };
            format!("The output of {} {reason}. Its errors may tell the cause.", names(log, pods))
        }
        Omission::Nodes => {
            "You may not read nodes, so their state and their changes are left out.".into()
        }
        Omission::OtherScheduler => {
            "Another version of the scheduler bound the pod; this one may differ.".into()
        }
        Omission::AllTrials => {
            "No change was tried on a copy of the cluster, which would take too long now.".into()
        }
        Omission::LongTrial => {
            "A trial on a copy of the cluster took too long, and was left out.".into()
        }
        Omission::LargeApply => {
            "A change belongs to an apply that is too large to read. A repair takes \
                                 back only one object of it."
                .into()
        }
    }
}
