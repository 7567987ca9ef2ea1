//! A fixed sequence of faults on real hosts. Each fault lasts until the majority has acknowledged
//! enough writes, so the test does not depend on the machine's speed.
use super::client::Recording;
use super::processes::{MEMBERS, NODES, Processes};
use nix::sys::signal::Signal;
use std::time::Duration;
use testing::eventually;

/// Writes that unaffected members must acknowledge during a fault.
const WRITES_MIN: u64 = 20;

pub(crate) struct FaultSequence<'a, 'b> {
    pub(crate) processes: &'a mut Processes<'b>,
    pub(crate) record: &'a Recording,
    /// The number of completed phases, with or without a fault.
    pub(crate) phases: u32,
}

impl FaultSequence<'_, '_> {
    /// Waits at least `seconds`, and until the members other than `without` have acknowledged
    /// enough writes.
    fn hold_phase(&mut self, what: &str, seconds: u64, without: &[&str]) {
        let before = self.record.acknowledged();
        std::thread::sleep(Duration::from_secs(seconds));
        let gained = || {
            let now = self.record.acknowledged();
            [0, 1, 2].map(|member: usize| now[member] - before[member])
        };
        let others = |gained: &[u64; 3]| {
            let them = gained.iter().zip(MEMBERS).filter(|(_, name)| !without.contains(name));
            them.map(|(count, _)| count).sum::<u64>()
        };
        let gained = eventually(&format!("{what}: the other members acknowledge writes"), || {
            let gained = gained();
            (others(&gained) >= WRITES_MIN).then_some(gained)
        });
        println!("{what}: acknowledged by m1, m2, m3 meanwhile: {gained:?}");
        self.phases += 1;
    }

    fn heal(&mut self, what: &str) {
        let stopped = self.processes.topology.heal();
        assert!(stopped > 0, "{what}: the kernel stopped nothing");
        println!("{what}: the kernel stopped {stopped} packets");
        self.hold_phase(&format!("after {what}"), 1, &[]);
    }

    /// Injects each fault once.
    pub(crate) fn run(&mut self) {
        let topology = self.processes.topology;
        self.hold_phase("before all faults", 2, &[]);

        let leader = self.processes.leader();
        topology.isolate(leader, &MEMBERS);
        self.hold_phase(
            &format!("{leader}, the leader, is cut off from the members"),
            5,
            &[leader],
        );
        self.heal("that cut");

        self.kill("kill -9 of the leader", &[self.processes.leader()]);

        let leader = self.processes.leader();
        let follower = MEMBERS.into_iter().find(|name| *name != leader).expect("a follower");
        topology.cut(leader, follower);
        self.hold_phase(
            &format!("nothing passes from {leader}, the leader, to {follower}"),
            4,
            &[follower],
        );
        self.heal("that one-way cut");

        topology.isolate("n1", &MEMBERS);
        self.processes.stop("n2", Signal::SIGKILL);
        self.hold_phase("n1 is cut off from the members, and the agent of n2 is killed", 3, &[]);
        self.processes.start("n2", &[]);
        self.heal("n1's cut");

        let leader = self.processes.leader();
        self.processes.signal(leader, Signal::SIGSTOP);
        self.hold_phase(&format!("{leader}, the leader, is paused"), 4, &[leader]);
        self.processes.signal(leader, Signal::SIGCONT);
        self.hold_phase("the paused member has resumed", 1, &[]);

        self.kill(
            "kill -9 of a follower, and of the agent of n3",
            &[follower_of(self.processes.leader()), NODES[2]],
        );
        // Kill a majority: no write can succeed until one of them restarts.
        let two = MEMBERS[..2].to_vec();
        for name in &two {
            self.processes.stop(name, Signal::SIGKILL);
        }
        std::thread::sleep(Duration::from_secs(1));
        for name in two {
            self.processes.start(name, &[]);
        }
        self.hold_phase("after kill -9 of two members at once", 2, &[]);
    }

    fn kill(&mut self, what: &str, names: &[&'static str]) {
        for name in names {
            self.processes.stop(name, Signal::SIGKILL);
        }
        self.hold_phase(&format!("{what} ({})", names.join(", ")), 2, names);
        for name in names {
            self.processes.start(name, &[]);
        }
        self.hold_phase("they are started again", 1, &[]);
    }
}

fn follower_of(leader: &str) -> &'static str {
    MEMBERS.into_iter().rev().find(|name| *name != leader).expect("a follower")
}
