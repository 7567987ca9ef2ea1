//! What the agent keeps up to date on its machine besides pods: the rules of services, the routes to other nodes, the names. Each is
//! written as a whole, one write at a time, and again after a growing pause if it fails. Pure.
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX, ROUTES_EVERY};
use crate::pod::backoff::doubling;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Services,
    Routes,
    Names,
}

impl Part {
    pub(crate) const ALL: [Self; 3] = [Self::Services, Self::Routes, Self::Names];

    /// The node's condition that is true while this part cannot be written; services have none.
    pub(crate) fn condition(self) -> Option<&'static str> {
        match self {
            Self::Services => None,
            // Kubernetes' own: it keeps new pods away.
            Self::Routes => Some("NetworkUnavailable"),
            Self::Names => Some("DNSUnavailable"),
        }
    }

    /// What holds while nothing is wrong with it.
    pub(crate) fn promise(self) -> &'static str {
        match self {
            Self::Services => "Services are reachable",
            Self::Routes => "pods of other nodes are reachable",
            Self::Names => "names of Services resolve",
        }
    }

    /// The reason of the events that tell of it.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Services => "ServicesImpaired",
            Self::Routes => "NetworkImpaired",
            Self::Names => "DNSImpaired",
        }
    }

    /// After how long it is written again though nothing was told: others may have changed it, or be in the way.
    pub(crate) fn again(self) -> Option<u64> {
        (self == Self::Routes).then_some(ROUTES_EVERY)
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Services => "services",
            Self::Routes => "routes",
            Self::Names => "names",
        }
    }
}

/// What is wrong with one part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    /// It was not written. Otherwise it was, and yet something is in the way.
    pub(crate) failed: bool,
    pub(crate) why: String,
}

/// How one part stands.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// It is to be written then.
    at: Option<u64>,
    busy: bool,
    /// Failures in a row.
    failures: u32,
    pub(crate) trouble: Option<Trouble>,
}

impl Upkeep {
    /// It is written at `at`, or earlier if that was planned already.
    pub(crate) fn plan(&mut self, at: u64) {
        self.at = Some(self.at.map_or(at, |planned| planned.min(at)));
    }

    /// When it can be written next. While a write is under way no other begins.
    pub(crate) fn wake(&self) -> Option<u64> {
        self.at.filter(|_| !self.busy)
    }

    /// Whether a write is to begin now; then it has begun.
    pub(crate) fn begin(&mut self, now: u64) -> bool {
        let due = self.wake().is_some_and(|at| at <= now);
        if due {
            (self.at, self.busy) = (None, true);
        }
        due
    }

    /// A write has ended. Gives whether what is wrong is another thing than before.
    pub(crate) fn end(&mut self, result: Result<Option<String>, String>, now: u64) -> bool {
        self.busy = false;
        let trouble = match result {
            Ok(trouble) => {
                self.failures = 0;
                trouble.map(|why| Trouble { failed: false, why })
            }
            Err(why) => {
                self.plan(now + doubling(MAKE_WAIT_FIRST, MAKE_WAIT_MAX, self.failures));
                self.failures = self.failures.saturating_add(1);
                Some(Trouble { failed: true, why })
            }
        };
        let news = trouble != self.trouble;
        self.trouble = trouble;
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_write_at_a_time_and_failures_wait_longer_and_longer() {
        let mut upkeep = Upkeep::default();
        assert!(!upkeep.begin(0), "nothing is planned");
        upkeep.plan(5);
        upkeep.plan(9);
        assert!(!upkeep.begin(4) && upkeep.begin(5));
        upkeep.plan(6);
        assert_eq!((upkeep.wake(), upkeep.begin(7)), (None, false), "one is under way");
        assert!(!upkeep.end(Ok(None), 7) && upkeep.begin(7));
        let mut now = 10;
        let mut pauses = Vec::new();
        for _ in 0..8 {
            upkeep.end(Err("no".into()), now);
            let at = upkeep.wake().expect("it is tried again");
            pauses.push(at - now);
            now = at;
            assert!(upkeep.begin(now));
        }
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]) && pauses[0] < pauses[7], "{pauses:?}");
        assert!(!upkeep.end(Err("no".into()), now), "the same is no news");
        assert!(upkeep.begin(now + MAKE_WAIT_MAX) && upkeep.end(Ok(Some("slow".into())), now), "another is");
        assert_eq!((upkeep.wake(), upkeep.trouble), (None, Some(Trouble { failed: false, why: "slow".into() })));
    }
}
