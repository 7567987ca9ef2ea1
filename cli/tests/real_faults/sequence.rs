//! A fixed sequence of faults on real hosts. Each fault lasts until the majority has acknowledged
//! enough writes, so the test does not depend on the machine's speed.
use super::client::Recording;
use super::{CLIENTS, MEMBERS, Plan};
use crate::cluster::machines::Machines;
use nix::sys::signal::Signal;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use testing::{eventually, seen};

/// Writes that unaffected members must acknowledge during a fault.
const WRITES_MIN: u64 = 20;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

/// Three members and three agents, each on its own host.
pub(super) struct FaultSequence {
    machines: Machines,
    record: Arc<Recording>,
}

impl Plan for FaultSequence {
    fn machines(&self) -> &Machines {
        &self.machines
    }

    fn nodes(&self) -> usize {
        NODES.len()
    }

    fn member_dir(&self, name: &str) -> PathBuf {
        self.machines.home(name)
    }

    fn kubeconfig(&self, name: &str) -> PathBuf {
        self.machines.config(name)
    }

    fn inject(&mut self, record: &Arc<Recording>) {
        self.record = record.clone();
        self.run();
    }

    fn stop(&mut self) -> String {
        for name in MEMBERS {
            self.machines.stop(name);
        }
        self.machines.all_output()
    }
}

impl FaultSequence {
    /// Founds the cluster; `None` if the test must skip.
    pub(super) fn start() -> Option<Self> {
        let mut machines = Machines::on_hosts(&[&MEMBERS[..], &NODES, &[CLIENTS]].concat())?;
        machines.found();
        for name in NODES {
            machines.join_node(name, &MEMBERS, &["--runtime=process", "--name", name]);
        }
        Some(Self { machines, record: Arc::default() })
    }

    fn restart(&mut self, name: &str) {
        if MEMBERS.contains(&name) {
            self.machines.start(name);
        } else {
            self.machines.spawn_rutter(name, &["node", "--runtime=process", "--name", name]);
        }
    }

    fn leader(&self) -> &'static str {
        eventually("there is a leader", || {
            let status = self.status()?;
            MEMBERS.into_iter().find(|name| status["leader"] == *name)
        })
    }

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
            seen(gained(), |gained| others(gained) >= WRITES_MIN)
        });
        println!("{what}: acknowledged by m1, m2, m3 meanwhile: {gained:?}");
    }

    fn heal(&mut self, what: &str) {
        let stopped = self.machines.topology.heal();
        assert!(stopped > 0, "{what}: the kernel stopped nothing");
        println!("{what}: the kernel stopped {stopped} packets");
        self.hold_phase(&format!("after {what}"), 1, &[]);
    }

    /// Injects each fault once.
    fn run(&mut self) {
        let topology = self.machines.topology.clone();
        self.hold_phase("before all faults", 2, &[]);

        let leader = self.leader();
        topology.isolate(leader, &MEMBERS);
        self.hold_phase(
            &format!("{leader}, the leader, is cut off from the members"),
            5,
            &[leader],
        );
        self.heal("that cut");

        self.kill("kill -9 of the leader", &[self.leader()]);

        let leader = self.leader();
        let follower = MEMBERS.into_iter().find(|name| *name != leader).expect("a follower");
        topology.cut(leader, follower);
        self.hold_phase(
            &format!("nothing passes from {leader}, the leader, to {follower}"),
            4,
            &[follower],
        );
        self.heal("that one-way cut");

        topology.isolate("n1", &MEMBERS);
        self.machines.kill("n2");
        self.hold_phase("n1 is cut off from the members, and the agent of n2 is killed", 3, &[]);
        self.restart("n2");
        self.heal("n1's cut");

        let leader = self.leader();
        self.machines.signal(leader, Signal::SIGSTOP);
        self.hold_phase(&format!("{leader}, the leader, is paused"), 4, &[leader]);
        self.machines.signal(leader, Signal::SIGCONT);
        self.hold_phase("the paused member has resumed", 1, &[]);

        self.kill(
            "kill -9 of a follower, and of the agent of n3",
            &[follower_of(self.leader()), NODES[2]],
        );
        // Kill a majority: no write can succeed until one of them restarts.
        let two = MEMBERS[..2].to_vec();
        for name in &two {
            self.machines.kill(name);
        }
        std::thread::sleep(Duration::from_secs(1));
        for name in two {
            self.restart(name);
        }
        self.hold_phase("after kill -9 of two members at once", 2, &[]);
    }

    fn kill(&mut self, what: &str, names: &[&'static str]) {
        for name in names {
            self.machines.kill(name);
        }
        self.hold_phase(&format!("{what} ({})", names.join(", ")), 2, names);
        for name in names {
            self.restart(name);
        }
        self.hold_phase("they are started again", 1, &[]);
    }
}

fn follower_of(leader: &str) -> &'static str {
    MEMBERS.into_iter().rev().find(|name| *name != leader).expect("a follower")
}
