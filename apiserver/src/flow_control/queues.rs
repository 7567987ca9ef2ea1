//! The seats and queues of all priority levels (Kubernetes' `fairqueuing/queueset`).
//!
//! Each flow has a queue of its own. A free seat goes to the waiting flow that holds the fewest,
//! and equal flows take turns. A flow must leave some seats free, so a flood does not make another
//! flow wait at all. The result depends only on the order of the calls.
use api::flow_control::priority_level::Limits;
use model::object::Uid;
use std::collections::BTreeMap;

/// A flow that holds seats gets more only while it holds at most this many for each seat that would
/// remain free.
const HELD_PER_FREE_SEAT: usize = 4;

/// The seats that one request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeatClaim {
    /// The uid of the priority level.
    pub level: Uid,
    /// A hash of the flow schema and the flow distinguisher.
    pub flow: u64,
    pub seats: usize,
}

/// Identifies a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// Why a request gets no seats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The level has no queues.
    ConcurrencyLimit,
    QueueFull,
    TimeOut,
}

/// The state of all levels. `W` wakes a waiting request. A claim on an unknown level is granted and
/// not counted, because its level has just been deleted.
#[derive(Debug)]
pub struct Queues<W> {
    levels: BTreeMap<Uid, LevelQueues<W>>,
    sequence: u64,
}

#[derive(Debug)]
struct LevelQueues<W> {
    limits: Limits,
    /// Seats in use, and waiting requests.
    used: usize,
    queued: usize,
    /// Only flows that hold seats or wait.
    flows: BTreeMap<u64, Flow<W>>,
    /// The waiting flows by their seats, and then by `Flow::since`.
    ranking: BTreeMap<(usize, u64), u64>,
}

#[derive(Debug)]
struct Flow<W> {
    held: usize,
    /// The sequence number at which the flow began to wait, or was last served.
    since: u64,
    /// The seats that each request needs.
    queue: BTreeMap<Ticket, (usize, W)>,
}

impl<W> Default for Queues<W> {
    fn default() -> Self {
        Self { levels: BTreeMap::new(), sequence: 0 }
    }
}

impl<W> Queues<W> {
    /// Replaces the limits. Levels that remain keep their requests; the queues of others are
    /// dropped.
    pub fn configure(&mut self, limits: &BTreeMap<Uid, Limits>) {
        self.levels.retain(|uid, _| limits.contains_key(uid));
        for (uid, limits) in limits {
            self.levels.entry(*uid).or_insert_with(|| LevelQueues::new(*limits)).limits = *limits;
        }
    }

    /// Takes the seats if they are free, and no waiting flow comes first.
    pub fn try_start(&mut self, claim: SeatClaim) -> bool {
        let Some(level) = self.levels.get(&claim.level) else { return true };
        let held = level.flows.get(&claim.flow).map_or(0, |flow| flow.held);
        let is_first = level.ranking.first_key_value().is_none_or(|(first, _)| held < first.0);
        let starts = is_first && self.fits(level, held, claim.seats);
        if starts {
            self.resume(claim);
        }
        starts
    }

    /// Appends a request to the queue of its flow.
    ///
    /// # Errors
    /// If the level has no queues, or the queue is full.
    pub fn enqueue(&mut self, claim: SeatClaim, waiter: W) -> Result<Ticket, Rejection> {
        let sequence = self.next_sequence();
        let Some(level) = self.levels.get_mut(&claim.level) else { return Ok(Ticket(sequence)) };
        let queued = level.flows.get(&claim.flow).map_or(0, |flow| flow.queue.len());
        if level.limits.flow_queue == 0 {
            return Err(Rejection::ConcurrencyLimit);
        }
        // The first request of a flow always gets a place, however many other flows wait.
        let level_is_full = queued > 0 && level.queued >= level.limits.level_queue;
        if queued >= level.limits.flow_queue || level_is_full {
            return Err(Rejection::QueueFull);
        }

        level.change(claim.flow, |flow| {
            if flow.queue.is_empty() {
                flow.since = sequence;
            }
            flow.queue.insert(Ticket(sequence), (claim.seats, waiter));
        });
        Ok(Ticket(sequence))
    }

    /// Gives seats to one waiting request, if any can start. Call it after each other change, until
    /// it returns `None`.
    pub fn dispatch(&mut self) -> Option<W> {
        let (uid, flow) = self.levels.iter().find_map(|(uid, level)| {
            let ((held, _), flow) = level.ranking.first_key_value()?;
            let (_, (seats, _)) = level.flows.get(flow)?.queue.first_key_value()?;
            self.fits(level, *held, *seats).then_some((*uid, *flow))
        })?;
        let sequence = self.next_sequence();
        self.levels.get_mut(&uid)?.change(flow, |flow| {
            let (_, (seats, waiter)) = flow.queue.pop_first()?;
            flow.held += seats;
            flow.since = sequence;
            Some(waiter)
        })
    }

    /// Removes a request from its queue, or releases its seats if it has been dispatched.
    pub fn cancel(&mut self, claim: SeatClaim, ticket: Ticket) {
        self.change(claim, |flow| {
            if flow.queue.remove(&ticket).is_none() {
                flow.held -= claim.seats;
            }
        });
    }

    /// Frees the seats of a request.
    pub fn release(&mut self, claim: SeatClaim) {
        self.change(claim, |flow| flow.held -= claim.seats);
    }

    /// Takes seats even beyond the limit, for a request that has begun and must not be refused.
    pub fn resume(&mut self, claim: SeatClaim) {
        self.change(claim, |flow| flow.held += claim.seats);
    }

    /// The seats that the level could use now, with those that it can borrow.
    #[must_use]
    pub fn current_limit(&self, level: Uid) -> usize {
        self.levels.get(&level).map_or(0, |level| self.limit(level))
    }

    /// A level can always use its nominal seats, even while others have borrowed them.
    fn limit(&self, level: &LevelQueues<W>) -> usize {
        let lendable: usize = self.levels.values().map(|level| level.limits.lendable).sum();
        let taken: usize = self.levels.values().map(LevelQueues::lendable_in_use).sum();
        let spare = lendable.saturating_sub(taken - level.lendable_in_use());
        (level.limits.lower() + spare).clamp(level.limits.nominal, level.limits.upper)
    }

    /// Whether a flow that holds `held` seats may take `seats` more.
    fn fits(&self, level: &LevelQueues<W>, held: usize, seats: usize) -> bool {
        let within = |limit: usize| match limit.checked_sub(level.used + seats) {
            Some(free) => held <= HELD_PER_FREE_SEAT * free,
            // A request that is wider than its level runs alone.
            None => level.used == 0 && limit > 0,
        };
        within(level.limits.nominal) || within(self.limit(level))
    }

    fn change(&mut self, claim: SeatClaim, change: impl FnOnce(&mut Flow<W>)) {
        if let Some(level) = self.levels.get_mut(&claim.level) {
            level.change(claim.flow, change);
        }
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}

impl<W> LevelQueues<W> {
    fn new(limits: Limits) -> Self {
        Self { limits, used: 0, queued: 0, flows: BTreeMap::new(), ranking: BTreeMap::new() }
    }

    /// The seats in use beyond those that the level never lends.
    fn lendable_in_use(&self) -> usize {
        self.used.saturating_sub(self.limits.lower())
    }

    /// Changes a flow, and updates the sums and its rank.
    fn change<T>(&mut self, id: u64, change: impl FnOnce(&mut Flow<W>) -> T) -> T {
        let new = || Flow { held: 0, since: 0, queue: BTreeMap::new() };
        let flow = self.flows.entry(id).or_insert_with(new);
        if !flow.queue.is_empty() {
            self.ranking.remove(&(flow.held, flow.since));
        }
        self.used -= flow.held;
        self.queued -= flow.queue.len();

        let result = change(flow);

        self.used += flow.held;
        self.queued += flow.queue.len();
        if !flow.queue.is_empty() {
            self.ranking.insert((flow.held, flow.since), id);
        } else if flow.held == 0 {
            self.flows.remove(&id);
        }
        result
    }
}

#[cfg(test)]
mod tests;
