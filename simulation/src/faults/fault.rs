//! The types that all faults share, and the interface through which a fault acts on the cluster.
use crate::adapters::cloud::SimulatedCloud;
use crate::adapters::disk::Device;
use crate::adapters::network::Network;
use crate::adapters::state_file::SimulatedStateFile;
use crate::adapters::volumes::VolumeFault;
use crate::adapters::webhook::SimulatedWebhooks;
use crate::scenario::size::Size;
use crate::scenario::units::span;
use crate::world::World;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use std::fmt;
use std::time::Duration;

/// A replacement member's number is that of the lost member plus this offset.
pub(crate) const REPLACEMENT_OFFSET: u16 = 10;
/// Agents are numbered above this value, members below it.
pub(crate) const AGENTS: u16 = 1_000;

/// The smallest cluster that survives the loss of a member.
pub(crate) const MEMBERS_MIN: u16 = 3;

/// What a cluster is recovered from.
#[derive(Clone, Copy)]
pub(crate) enum Disaster {
    Survivor {
        member: Node,
        flipped_bits: u64,
    },
    /// The backup of this number is continued, and recovered as it was at its beginning.
    Restore {
        backup: u64,
        paused: Node,
    },
    /// All members are lost, and the backup of this number was not continued.
    OldBackup(u64),
}

/// The operations that faults perform on a cluster.
pub(crate) trait FaultTarget {
    fn world(&self) -> &World;
    fn network(&self) -> &Network;
    fn members(&self) -> Vec<Node>;
    /// The disk of a member.
    fn device(&self, node: Node) -> Option<&Device>;
    /// Kills the process, with a power loss if `power` is set. It stays down until each `down` is
    /// matched by an `up`.
    fn down(&self, node: Node, power: bool);
    fn up(&self, node: Node);
    /// Starts the process, unless it is running or a fault keeps it down.
    fn start(&self, node: Node);
    /// Restarts the process if it is stopped or unhealthy, as an operator would.
    fn revive(&self, node: Node);
    /// Destroys a member's machine and disk. At most one member is lost in a run.
    fn lose(&self, member: Node);
    /// Starts a replacement for the lost member.
    fn replace(&self, member: Node);
    /// Selects this member as the only one whose disk may corrupt data. Returns false if another
    /// member was selected or a member was lost.
    fn allow_corruption(&self, member: Node) -> bool;
    /// Makes a pod fill the disk of an agent's machine `within` that time. The member shares that
    /// disk for the time `lasts`.
    fn fill_shared_disk(&self, member: Node, agent: Node, within: Duration, lasts: Duration);
    /// Makes a member write a checkpoint, and then flips `bits` bits in its older segments.
    fn damage_history(&self, member: Node, bits: u64);
    /// Starts or continues the backup of this number.
    fn back_up(&self, backup: u64);
    /// Makes a new backup, damages its files, and lets it repair itself.
    fn damage_backup(&self, step: &PlannedFault);
    /// Whether the member has completed its start.
    fn has_started(&self, member: Node) -> bool;
    /// Recovers the cluster, as `rutter recover` does.
    fn recover(&self, disaster: Disaster);
    /// Starts a recovered copy of a new backup beside the cluster.
    fn drill(&self, step: &PlannedFault);
    /// Applies `change` to the links between `member` and the other members.
    fn change_member_links(&self, member: Node, change: fn(&Network, Node, Node)) {
        let between = |one: Node, other: Node| {
            one.0.max(other.0) < AGENTS && (one == member || other == member)
        };
        self.change_links(&between, change);
    }
    /// Reboots an agent's machine, which stops all its containers.
    fn reboot(&self, agent: Node);
    /// Makes an agent stop its pods and exit. It counts as a call of `down`.
    fn shut_down(&self, agent: Node);
    /// The packets of an agent come from another address, as behind NAT.
    fn migrate(&self, agent: Node);
    /// Gives a machine a new address. A member must be down.
    fn change_address(&self, node: Node);
    /// Multiplies the scenario's network latency by `times`.
    fn delay(&self, times: u64);
    /// Moves the wall clock of a machine.
    fn jump(&self, node: Node, millis: i64);
    /// All agents and members, including those that will replace others.
    fn all_processes(&self) -> Vec<Node>;
    /// Begins to replace this version with the next one.
    fn upgrade(&self, step: &PlannedFault);
    /// Replaces an agent's machine with an empty one.
    fn reinstall(&self, agent: Node);
    /// Makes volume operations on an agent's machine fail or hang, or work again.
    fn break_volumes(&self, agent: Node, fault: Option<VolumeFault>);
    /// Makes attaching pods to the pod network fail, or work again.
    fn break_network(&self, agent: Node, broken: bool);
    /// Makes attaching and detaching pods fail halfway, or work again.
    fn break_network_plugin(&self, agent: Node, broken: bool);
    /// Kills the process after `polls` more polls of its tasks.
    fn die_after(&self, node: Node, polls: u64);
    /// Makes updates of Service rules, routes and DNS records fail, or work again.
    fn break_network_updates(&self, agent: Node, broken: bool);
    /// Deletes the Service rules and the routes of an agent's machine.
    fn flush_rules(&self, agent: Node);
    /// Makes a process of an agent's machine listen on the port, or stops that process.
    fn hold_port(&self, agent: Node, port: Option<u16>);
    /// The state file of the agent's machine.
    fn state_file(&self, agent: Node) -> Option<&SimulatedStateFile>;
    /// The cloud, if the scenario has one.
    fn cloud(&self) -> Option<&SimulatedCloud>;
    fn webhooks(&self) -> &SimulatedWebhooks;
    /// Destroys a machine that Rutter has added, unless a workload depends on local volumes.
    fn destroy_added_machine(&self);
    fn agents(&self) -> Vec<Node>;
    /// Advances all wall clocks, as if the machines had been off for so long.
    fn pass_days(&self, days: u64);
    /// Lets an operator rotate the CA, unless a rotation is in progress.
    fn rotate_authority(&self);
    /// The clients that watch.
    fn watchers(&self) -> Vec<Node>;
    /// Applies `change` to each directed link that `between` selects, including those of future
    /// replacement members.
    fn change_links(&self, between: &dyn Fn(Node, Node) -> bool, change: fn(&Network, Node, Node));
}

/// A member or an agent, numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Process {
    Member(u16),
    Agent(u16),
}

/// A kind of fault.
pub struct Fault {
    pub name: &'static str,
    /// One line for the documentation.
    pub description: &'static str,
    /// Seeds per thousand that use this kind.
    pub rate: u64,
    /// Shortest and longest duration that is drawn for a cluster with nodes, in milliseconds of
    /// virtual time.
    pub lasts: (u64, u64),
    /// The largest amount, or 0 if the kind has no amount.
    pub amount_max: u64,
    /// `begin` sets a state and `undo` resets it. When two such faults overlap, the end of one
    /// would also end the other, so the other is applied again. Kinds that count their uses do not
    /// need this.
    pub sets_state: bool,
    /// Draws the targets and the amount. Returns `None` if the fault is impossible in a cluster of
    /// this size.
    pub(super) draw: fn(&mut RandomStream, Size) -> Option<(Vec<Process>, u64)>,
    pub(crate) begin: fn(&dyn FaultTarget, &PlannedFault),
    pub(crate) undo: fn(&dyn FaultTarget, &PlannedFault),
}

/// One fault of a plan. Times are virtual milliseconds, and `at` counts from the start of the fault
/// phase.
#[derive(Clone)]
pub struct PlannedFault {
    pub at: u64,
    /// 0 for a permanent fault.
    pub lasts: u64,
    /// The fault lasts until the cluster's service has been checked.
    pub is_permanent: bool,
    pub fault: &'static Fault,
    pub targets: Vec<Process>,
    /// The strength, in the unit of the kind, or 0 if the kind has no amount.
    pub amount: u64,
}

/// Faults, ordered by start time.
pub type Plan = Vec<PlannedFault>;

/// Draws the time, the targets and the amount of one fault, unless it can have no target.
pub(crate) fn draw_fault(
    random: &mut RandomStream,
    size: Size,
    fault: &'static Fault,
) -> Option<PlannedFault> {
    let drawn = (fault.draw)(random, size);
    let lasts = draw_duration(random, size, fault);
    let at = random.below(size.fault_phase_millis);
    let (targets, amount) = drawn?;
    Some(PlannedFault { at, lasts, is_permanent: false, fault, targets, amount })
}

fn draw_duration(random: &mut RandomStream, size: Size, fault: &Fault) -> u64 {
    if size.members_only() {
        // Most faults are shorter than an election. Some last through several.
        return if random.chance(700) {
            random.between(5, 800)
        } else {
            random.between(800, 8_000)
        };
    }
    // Most faults are short. Some outlast sessions, elections, and the grace period of a silent
    // node.
    let millis =
        if random.chance(600) { random.between(50, 2_000) } else { random.between(2_000, 25_000) };
    millis.clamp(fault.lasts.0, fault.lasts.1)
}

pub(super) fn draw_number(random: &mut RandomStream, count: u16) -> u16 {
    u16::try_from(random.between(1, u64::from(count.max(1)))).unwrap_or(1)
}

pub(super) fn draw_member(random: &mut RandomStream, size: Size) -> Option<(Vec<Process>, u64)> {
    Some((vec![Process::Member(draw_number(random, size.members))], 0))
}

pub(super) fn draw_agent(random: &mut RandomStream, size: Size) -> Option<(Vec<Process>, u64)> {
    (size.nodes > 0).then(|| (vec![Process::Agent(draw_number(random, size.nodes))], 0))
}

pub(super) fn draw_process(random: &mut RandomStream, size: Size) -> Process {
    if size.nodes == 0 || random.chance(500) {
        Process::Member(draw_number(random, size.members))
    } else {
        Process::Agent(draw_number(random, size.nodes))
    }
}

impl Process {
    pub(super) fn read(word: &str) -> Option<Self> {
        let number = |rest: &str| rest.parse().ok().filter(|number| *number > 0);
        match word.split_at_checked(1)? {
            ("m", rest) => number(rest).map(Self::Member),
            ("n", rest) => number(rest).map(Self::Agent),
            _ => None,
        }
    }

    /// The process's number in the simulated world.
    pub(crate) fn node(self) -> Node {
        match self {
            Self::Member(number) => Node(number),
            Self::Agent(number) => Node(AGENTS + number),
        }
    }

    /// Whether a cluster of this size has the process.
    #[must_use]
    pub fn within(self, size: Size) -> bool {
        match self {
            Self::Member(number) => number <= size.members,
            Self::Agent(number) => number <= size.nodes,
        }
    }
}

impl PlannedFault {
    /// The description of its kind, with its own amount.
    pub(crate) fn description(&self) -> String {
        let general = self.fault.description;
        // Where the amount selects a case, a number in its place would make no sentence.
        let cases = general.replace("(AMOUNT ", "(amount ").replace("AMOUNT is", "the amount is");
        let text = cases.replace("AMOUNT", &self.amount.to_string());
        if cases == general { text } else { format!("{text}; here the amount is {}", self.amount) }
    }

    /// The rest of this active fault, if it must be applied again after `ended` was undone.
    pub(crate) fn rest_after(&self, ended: &Self) -> Option<Self> {
        let shared = self.targets.iter().any(|process| ended.targets.contains(process));
        let all = self.targets.is_empty() && self.fault.name == ended.fault.name;
        // All permanent faults end together, after the others.
        let is_reset = self.fault.sets_state && !ended.is_permanent && (shared || all);
        let at = ended.at + ended.lasts;
        let lasts = (self.at + self.lasts).saturating_sub(at);
        is_reset.then(|| Self { at, lasts, ..self.clone() })
    }

    /// The targets. Empty for kinds that affect the whole cluster.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node> {
        self.targets.iter().map(|process| process.node())
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(number) => write!(f, "m{number}"),
            Self::Agent(number) => write!(f, "n{number}"),
        }
    }
}

impl fmt::Display for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lasts = if self.is_permanent { "ever".into() } else { span(self.lasts) };
        write!(f, "at {} for {lasts} {}", span(self.at), self.fault.name)?;
        self.targets.iter().try_for_each(|process| write!(f, " {process}"))?;
        if self.amount > 0 { write!(f, " {}", self.amount) } else { Ok(()) }
    }
}

impl fmt::Debug for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for PlannedFault {
    fn eq(&self, other: &Self) -> bool {
        let data =
            |step: &Self| (step.at, step.lasts, step.is_permanent, step.fault.name, step.amount);
        data(self) == data(other) && self.targets == other.targets
    }
}

impl Eq for PlannedFault {}
