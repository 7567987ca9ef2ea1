//! The results of the checks that a machine makes of its own pod network. They need a real kernel,
//! so an agent may have none.

/// A change that the checks have found. Each is sent once, so a steady network causes no work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkCheck {
    /// Another program has changed the machine, so all rules and routes must be applied again.
    Outdated,
    /// Why pods cannot use the network, with the remedy; `None` if they can. A new node waits for
    /// the first result before it becomes Ready.
    Paths(Option<String>),
    /// The ports of Services that the machine's firewall closes, with the command that opens them.
    ClosedPorts(Option<String>),
}

/// What the checks know about the paths of pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum PathState {
    /// The paths work, or the node has no checks.
    #[default]
    Working,
    Untried,
    Broken(String),
}
