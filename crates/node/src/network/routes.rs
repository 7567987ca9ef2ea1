//! The port through which packets for the pods of other nodes find the way to their machines. It says what can be asked; who is told of
//! which nodes is the members' business.
use super::Doing;
use super::address::Range;
use std::net::Ipv4Addr;

/// Another node: the addresses of its pods, and the one at which its machine is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub node: String,
    pub range: Range,
    pub address: Ipv4Addr,
}

/// What this machine needs for the packets of its pods and of its own programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The addresses of this node's own pods; `None` as long as it has none.
    pub own: Option<Range>,
    /// All other nodes, by name.
    pub others: Vec<Route>,
}

/// Whatever leads packets from one machine's pods to another's.
pub trait Routes: Send + Sync {
    /// Makes the pods of exactly these nodes reachable from here: who is not among them is so no longer. Called with the same it does
    /// nothing. After an error calling again is right. Gives what is wrong although all was done: a peer that does not answer, say.
    fn apply<'a>(&'a self, reach: &'a Reach) -> Doing<'a, Result<Option<String>, String>>;

    /// Takes everything away. Nothing to take is fine.
    fn remove(&self) -> Doing<'_, Result<(), String>>;
}

/// For machines without pod networks: nothing leads anywhere.
pub struct NoRoutes;

impl Routes for NoRoutes {
    fn apply<'a>(&'a self, _: &'a Reach) -> Doing<'a, Result<Option<String>, String>> {
        Box::pin(async { Ok(None) })
    }

    fn remove(&self) -> Doing<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}
