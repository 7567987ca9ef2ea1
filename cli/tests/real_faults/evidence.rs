//! Collects the evidence of a real run: the clients' records, the stopped members' logs, and the
//! members' final status.
use super::client::Recording;
use super::{MEMBERS, Plan};
use serde_json::Value;
use simulation::evidence::Evidence;
use simulation::evidence::log::{FinalState, LogEvidence, MemberLog, Recovery};
use simulation::world::trace::Node;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::disk::real::RealDisk;
use store::view::StateHash;

pub(crate) fn collect(plan: &dyn Plan, record: &Recording, status: &Value) -> Evidence {
    let log = |(number, name): (u16, &str)| {
        let disk = RealDisk::open_read_only(&plan.member_dir(name).join("log"))
            .expect("the member's disk");
        let log = store::replay::open(Arc::new(disk)).expect("the member's log");
        MemberLog {
            member: Node(number),
            records: simulation::evidence::member_logs::kept(&log).expect("the whole log"),
        }
    };
    let logs = (1..).zip(MEMBERS).map(log).collect();
    let recovery = Recovery {
        failing_since: rt::now().0,
        leader: status["leader"].is_string(),
        wrote: true,
        members: final_states(status),
    };
    Evidence {
        members: LogEvidence { logs, recovery, ..LogEvidence::default() },
        watches: record.watches.with(std::mem::take),
        api_calls: record.speech.take(),
        answered: record.acknowledged().iter().sum(),
        unanswered: record.unknown.load(Ordering::SeqCst),
        ..Evidence::default()
    }
}

/// Each member's final state, from `rutter status`.
fn final_states(status: &Value) -> Vec<FinalState> {
    let one = |(number, member): (u16, &Value)| {
        let hash =
            u128::from_str_radix(member["hash"].as_str().expect("a hash"), 16).expect("a hash");
        let number_of = |name: &str| member[name].as_u64().expect("a number");
        let health = member["health"].as_str().expect("its health");
        FinalState {
            member: Node(number),
            index: number_of("hashIndex"),
            revision: number_of("hashRevision"),
            hash: StateHash(hash),
            unhealthy_reason: (health != "healthy").then(|| health.to_owned()),
        }
    };
    (1..).zip(status["members"].as_array().expect("members")).map(one).collect()
}
