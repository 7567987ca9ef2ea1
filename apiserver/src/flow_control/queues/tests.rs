//! Properties of the queues, for any order of arrivals, completions and cancellations.
use super::*;
use proptest::prelude::*;

const FIRST: Uid = Uid(0);
const SECOND: Uid = Uid(1);

/// A level that queues, and neither lends nor borrows.
fn level(nominal: usize) -> Limits {
    Limits { nominal, lendable: 0, upper: nominal, flow_queue: 1_000, level_queue: 10_000 }
}

fn claim(level: Uid, flow: u64, seats: usize) -> SeatClaim {
    SeatClaim { level, flow, seats }
}

/// The queues, and what their caller knows about its requests.
struct Server {
    queues: Queues<usize>,
    running: Vec<SeatClaim>,
    /// By the number of their arrival.
    waiting: BTreeMap<usize, (SeatClaim, Ticket)>,
    arrivals: usize,
}

impl Server {
    fn new(levels: &[Limits]) -> Self {
        let mut queues = Queues::default();
        queues.configure(&(0..).map(Uid).zip(levels.iter().copied()).collect());
        Self { queues, running: Vec::new(), waiting: BTreeMap::new(), arrivals: 0 }
    }

    fn arrive(&mut self, claim: SeatClaim) -> Option<Rejection> {
        self.arrivals += 1;
        if self.queues.try_start(claim) {
            self.running.push(claim);
            return None;
        }
        let queued = self.queues.enqueue(claim, self.arrivals);
        self.waiting.extend(queued.map(|ticket| (self.arrivals, (claim, ticket))));
        self.dispatch();
        queued.err()
    }

    fn finish(&mut self, index: usize) -> SeatClaim {
        let claim = self.running.remove(index % self.running.len());
        self.queues.release(claim);
        self.dispatch();
        claim
    }

    fn dispatch(&mut self) {
        while let Some(number) = self.queues.dispatch() {
            let (claim, _) = self.waiting.remove(&number).expect("a request starts only once");
            let same_flow =
                |other: &SeatClaim| (other.level, other.flow) == (claim.level, claim.flow);
            let mut earlier = self.waiting.range(..number);
            assert!(!earlier.any(|(_, (other, _))| same_flow(other)), "a flow keeps its order");
            self.running.push(claim);
        }
    }

    fn seats(&self, counted: impl Fn(&SeatClaim) -> bool) -> usize {
        self.running.iter().filter(|claim| counted(claim)).map(|claim| claim.seats).sum()
    }
}

fn any_limits() -> impl Strategy<Value = Limits> {
    (3..12_usize, 0..12_usize, 0..12_usize, 0..4_usize).prop_map(|(nominal, lent, more, length)| {
        Limits {
            nominal,
            lendable: lent.min(nominal),
            upper: nominal + more,
            flow_queue: length,
            level_queue: 2 * length,
        }
    })
}

proptest! {
    #[test]
    fn limits_hold_and_every_request_ends(
        levels in prop::collection::vec(any_limits(), 2),
        steps in prop::collection::vec((0..6_u8, 0..2_u128, 0..4_u64, 1..4_usize), 0..120),
    ) {
        let mut server = Server::new(&levels);
        for (index, (action, level, flow, seats)) in steps.into_iter().enumerate() {
            match action {
                0 if !server.running.is_empty() => drop(server.finish(index)),
                1 => {
                    if let Some((_, (claim, ticket))) = server.waiting.pop_first() {
                        server.queues.cancel(claim, ticket);
                        server.dispatch();
                    }
                }
                _ => drop(server.arrive(claim(Uid(level), flow, seats))),
            }
            for (uid, limits) in [FIRST, SECOND].into_iter().zip(&levels) {
                let used = server.seats(|claim| claim.level == uid);
                let waiting = server.waiting.values();
                let queued = waiting.filter(|(claim, _)| claim.level == uid).count();
                let lent = levels.iter().map(|other| other.lendable).sum::<usize>();
                prop_assert!(used <= limits.upper.min(limits.lower() + lent));
                prop_assert!(queued <= limits.level_queue + 3, "each other flow may add one");
                prop_assert!(used > 0 || queued == 0, "nobody waits for an idle level");
                let level = &server.queues.levels[&uid];
                prop_assert_eq!((level.used, level.queued), (used, queued));
            }
        }

        while !server.running.is_empty() {
            server.finish(0);
        }
        prop_assert!(server.waiting.is_empty());
        let is_empty =
            |level: &LevelQueues<usize>| level.flows.is_empty() && level.ranking.is_empty();
        prop_assert!(server.queues.levels.values().all(is_empty));
    }

    #[test]
    fn a_flood_never_makes_another_flow_wait(
        nominal in 12..300_usize,
        steps in prop::collection::vec((1..=10_usize, prop::bool::weighted(0.2)), 0..400),
    ) {
        let mut server = Server::new(&[level(nominal)]);
        for (index, (seats, finishes)) in steps.into_iter().enumerate() {
            server.arrive(claim(FIRST, 0, seats));
            if finishes {
                server.finish(index);
            }
            prop_assert!(server.queues.try_start(claim(FIRST, 1, 1)));
            server.queues.release(claim(FIRST, 1, 1));
        }
    }

    #[test]
    fn flooding_flows_get_equal_seats_whatever_their_widths(
        nominal in 100..200_usize,
        widths in prop::collection::vec(1..=10_usize, 2..5),
    ) {
        let mut server = Server::new(&[level(nominal)]);
        for (flow, seats) in (0..).zip(&widths) {
            for _ in 0..200 {
                server.arrive(claim(FIRST, flow, *seats));
            }
        }
        for _ in 0..400 {
            let finished = server.finish(0);
            server.arrive(finished);
        }

        let held = |flow| server.seats(|claim| claim.flow == flow);
        let held: Vec<usize> = (0..widths.len() as u64).map(held).collect();
        let least = held.iter().min().unwrap();
        let most = held.iter().max().unwrap();
        prop_assert!(most - least <= 10, "{:?}", held);
    }
}

#[test]
fn flows_take_turns_at_a_single_seat() {
    let mut server = Server::new(&[level(1)]);
    for flow in [0, 0, 0, 0, 1, 1, 2] {
        server.arrive(claim(FIRST, flow, 1));
    }
    let order: Vec<u64> = (0..7).map(|_| server.finish(0).flow).collect();
    assert_eq!(order, [0, 0, 1, 2, 0, 1, 0]);
}

#[test]
fn a_level_borrows_idle_seats_and_their_owner_can_still_use_them() {
    let mut server =
        Server::new(&[Limits { upper: 9, ..level(2) }, Limits { lendable: 3, ..level(4) }]);
    for level in [FIRST, SECOND] {
        for flow in 0..9 {
            server.arrive(claim(level, flow, 1));
        }
    }
    let used = [FIRST, SECOND].map(|level| server.seats(|claim| claim.level == level));
    assert_eq!(used, [5, 4]);
    assert_eq!(server.queues.current_limit(FIRST), 2);
}

#[test]
fn a_full_queue_rejects_only_flows_that_already_wait() {
    let queuing = Limits { flow_queue: 2, level_queue: 3, ..level(0) };
    let mut server = Server::new(&[queuing, Limits { flow_queue: 0, ..queuing }]);
    let full = Some(Rejection::QueueFull);
    let results = [0, 0, 0, 1, 1, 2].map(|flow| server.arrive(claim(FIRST, flow, 1)));
    assert_eq!(results, [None, None, full, None, full, None]);
    assert_eq!(server.arrive(claim(SECOND, 0, 1)), Some(Rejection::ConcurrencyLimit));
    assert!(server.running.is_empty(), "a level without seats starts nothing");
}

#[test]
fn a_request_that_is_cancelled_after_its_dispatch_frees_its_seats() {
    let mut queues = Server::new(&[level(1)]).queues;
    let request = claim(FIRST, 0, 5);
    let ticket = queues.enqueue(request, 7).expect("a place");
    assert_eq!(queues.dispatch(), Some(7), "a request that is wider than its level runs alone");
    assert!(!queues.try_start(request));
    queues.cancel(request, ticket);
    assert!(queues.try_start(request));
}
