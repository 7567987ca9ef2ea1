//! The faults that a controller must survive in Kubernetes, and their names. Runs differ in the
//! order of their requests, so a fault names a verb, a resource and a count.
use crate::limits::OCCURRENCES_MAX;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// A write arrives late.
    Late,
    /// A write is applied, and answered with 504.
    Lost,
    /// A write is not applied, and answered with 500.
    Refused,
    /// The controller is killed after a write, and starts again.
    Crash,
    /// As `Crash`, and its lists that allow old data then lack that write.
    Stale,
    /// From one change on, the watches of a resource are late.
    Lag,
    /// The watches of a resource miss a change, and cannot resume.
    Expired,
}

/// A verb, and a resource with its subresource. The verb `watch` stands for a burst of changes.
pub(super) type Operation = (String, String);

/// What a controller has done in one run.
#[derive(Clone, Default)]
pub(super) struct Activity {
    pub(super) counts: BTreeMap<Operation, u32>,
    /// Whether it has listed with `resourceVersion=0`.
    pub(super) allows_old_data: bool,
}

/// One fault at one request. Its text is a name such as `lost:create:services:1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub(super) kind: FaultKind,
    pub(super) operation: Operation,
    /// Counts from 1.
    pub(super) occurrence: u32,
}

impl FaultKind {
    /// In the order in which they are tried.
    const ALL: [Self; 7] =
        [Self::Late, Self::Lost, Self::Refused, Self::Crash, Self::Stale, Self::Lag, Self::Expired];

    fn name(self) -> &'static str {
        match self {
            Self::Late => "late",
            Self::Lost => "lost",
            Self::Refused => "refused",
            Self::Crash => "crash",
            Self::Stale => "stale",
            Self::Lag => "lag",
            Self::Expired => "expired",
        }
    }

    fn applies_to(self, verb: &str) -> bool {
        match self {
            Self::Lag | Self::Expired => verb == "watch",
            _ => matches!(verb, "create" | "update" | "patch" | "delete"),
        }
    }
}

/// Each fault for each request that any of the runs has made.
pub(super) fn plan(runs: &[Activity]) -> Vec<Fault> {
    let mut counts = BTreeMap::new();
    for (operation, count) in runs.iter().flat_map(|run| &run.counts) {
        let most = counts.entry(operation).or_insert(0);
        *most = *count.max(most);
    }
    let mut faults = Vec::new();
    for kind in FaultKind::ALL {
        let most = match kind {
            FaultKind::Stale if !runs.iter().any(|run| run.allows_old_data) => 0,
            FaultKind::Lag => 1,
            _ => OCCURRENCES_MAX,
        };
        for (&operation, count) in counts.iter().filter(|((verb, _), _)| kind.applies_to(verb)) {
            let fault = |occurrence| Fault { kind, operation: operation.clone(), occurrence };
            faults.extend((1..=most.min(*count)).map(fault));
        }
    }
    faults
}

impl Activity {
    pub(super) fn has_request_of(&self, fault: &Fault) -> bool {
        self.counts.get(&fault.operation).is_some_and(|count| *count >= fault.occurrence)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, resource) = &self.operation;
        write!(f, "{}:{verb}:{resource}:{}", self.kind.name(), self.occurrence)
    }
}

impl std::str::FromStr for Fault {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let [kind, verb, resource, count] = text.split(':').collect::<Vec<_>>()[..]
            && let Some(kind) = FaultKind::ALL.into_iter().find(|known| known.name() == kind)
            && let Ok(occurrence @ 1..) = count.parse()
            && kind.applies_to(verb)
        {
            return Ok(Self { kind, operation: (verb.into(), resource.into()), occurrence });
        }
        Err("expected a name such as lost:create:services:1 or lag:watch:pods:1")
    }
}
