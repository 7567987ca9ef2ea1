//! Sends SIGKILL to each kind of process of `rutter up`, in random order and at random times. The
//! clients use its load balancer. This plan needs no root.
use super::Plan;
use super::client::Recording;
use crate::cluster::machines::Machines;
use crate::cluster::{Cluster, logs};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use testing::{eventually, seen};

/// Writes that the cluster must acknowledge after the last kill.
const WRITES_MIN: u64 = 200;

pub(super) struct RandomKills(pub(super) Cluster);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Member,
    Leader,
    Agent,
    Up,
    All,
}

impl Plan for RandomKills {
    fn machines(&self) -> &Machines {
        &self.0.machines
    }

    fn nodes(&self) -> usize {
        1
    }

    fn member_dir(&self, name: &str) -> PathBuf {
        self.0.home().join("members").join(name)
    }

    fn kubeconfig(&self, _: &str) -> PathBuf {
        self.0.kubeconfig()
    }

    fn inject(&mut self, record: &Arc<Recording>) {
        use Victim::{Agent, All, Leader, Member, Up};
        let mut victims = [Member, Member, Member, Leader, Leader, Agent, Up, All];
        victims.sort_by_cached_key(|_| rt::random());
        for victim in victims {
            std::thread::sleep(Duration::from_millis(300 + rt::random() % 2_500));
            println!("kill -9: {victim:?}");
            match victim {
                Member | Leader => self.kill_member(victim),
                Agent => assert_eq!(self.0.kill(&["node"]), 1),
                Up => self.kill_and_resume(&["up"]),
                All => self.kill_and_resume(&["up", "control", "node"]),
            }
        }

        let writes = || record.acknowledged().iter().sum::<u64>();
        let wanted = writes() + WRITES_MIN;
        eventually("the clients write again", || seen(writes(), |writes| *writes >= wanted));
    }

    fn stop(&mut self) -> String {
        self.0.stop();
        self.0.machines.all_output() + &logs(&self.0.home(), usize::MAX)
    }
}

impl RandomKills {
    fn kill_member(&self, victim: Victim) {
        let pid = eventually("there is a member to kill", || {
            let status = self.status()?;
            let members = status["members"].as_array()?.iter();
            let wanted = members.filter(|one| victim == Victim::Member || one["role"] == "leader");
            wanted.filter_map(|one| one["pid"].as_i64()).min_by_key(|_| rt::random())
        });
        // The process may have exited already.
        let _ = kill(Pid::from_raw(pid.try_into().expect("a pid")), Signal::SIGKILL);
    }

    fn kill_and_resume(&mut self, verbs: &[&str]) {
        assert!(self.0.kill(verbs) >= verbs.len());
        // The children exit when their parent dies, which releases their directories.
        eventually("the old processes have exited", || self.0.kill(&["control", "node"]) == 0);
        self.0.up();
    }
}
