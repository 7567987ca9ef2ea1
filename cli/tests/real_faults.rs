//! Faults on real processes with real disks. Each plan has its cluster and its faults. The
//! simulator's invariants then check the clients' records against the members' logs.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

mod client;
mod cut_off;
mod evidence;
mod random_kills;
mod sequence;
mod workload;

use self::client::{Client, Recording};
use crate::cluster::machines::Machines;
use crate::cluster::members::replay;
use crate::cluster::topology::Topology;
use crate::cluster::{self, Cluster, rutter};
use cli::client::ApiClient;
use cli::kubeconfig;
use serde_json::Value;
use simulation::evidence::Evidence;
use simulation::external_run;
use simulation::workloads::COUNTER;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use testing::eventually;

const SILENCE: Duration = Duration::from_secs(2);
const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
/// The host on which clients and `rutter` commands run.
const CLIENTS: &str = "c";

/// A running cluster of three members, and its faults.
trait Plan {
    fn machines(&self) -> &Machines;
    fn nodes(&self) -> usize;
    fn member_dir(&self, name: &str) -> PathBuf;
    /// The kubeconfig through which clients reach the member.
    fn kubeconfig(&self, name: &str) -> PathBuf;
    /// Returns when all faults are over.
    fn inject(&mut self, record: &Arc<Recording>);
    /// Stops the members, and returns the output of all processes.
    fn stop(&mut self) -> String;

    /// `rutter status` of the first member that responds.
    fn status(&self) -> Option<Value> {
        MEMBERS.iter().find_map(|name| {
            let mut command = self.machines().client(&rutter(), &self.kubeconfig(name));
            let output = self.machines().run(CLIENTS, command.args(["status", "--output=json"]));
            // The status of a degraded cluster is printed, although the command fails.
            serde_json::from_slice(&output.stdout).ok()
        })
    }
}

#[test]
fn the_simulators_invariants_hold_on_real_hosts() {
    let Some(plan) = sequence::FaultSequence::start() else { return };
    run(Box::new(plan));
}

#[test]
fn any_process_may_be_killed_at_any_moment() {
    run(Box::new(random_kills::RandomKills(Cluster::start(18_290, &["--runtime", "process"]))));
}

/// Runs a future to completion on the clients' host.
fn block_on<F: Future>(topology: &Topology, make: impl FnOnce() -> F + Send) -> F::Output
where
    F::Output: Send,
{
    topology.run(CLIENTS, || {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(make())
    })
}

/// Returns the cluster status if all members are healthy and agree, and exactly three pods exist
/// and are ready.
fn converged_status(
    plan: &dyn Plan,
    targets: &Arc<[ApiClient]>,
    record: &Arc<Recording>,
) -> Option<Value> {
    let status = plan.status()?;
    let healthy = status["members"].as_array()?.iter().all(|member| member["health"] == "healthy");
    let sessions =
        status["nodes"].as_array()?.iter().filter(|node| node["session"].is_object()).count();
    cluster::agreed(&status, MEMBERS.len()).filter(|_| healthy && sessions == plan.nodes())?;
    let asked = block_on(&plan.machines().topology, || async {
        Client::new(targets, 0, record).ask("GET", workload::PODS, Value::Null).await
    });
    let (200, pods) = asked? else { return None };
    let pods = pods["items"].as_array()?;
    let runs = |pod: &Value| {
        let ready = pod["status"]["conditions"].as_array().into_iter().flatten();
        let ready = ready
            .filter(|condition| condition["type"] == "Ready" && condition["status"] == "True")
            .count()
            == 1;
        ready && pod["metadata"]["deletionTimestamp"].is_null()
    };
    (pods.len() == 3 && pods.iter().all(runs)).then_some(status)
}

/// Makes a last write and waits for convergence and a quiet period, so that watches receive every
/// event. Returns the final status.
fn await_convergence(
    plan: &dyn Plan,
    targets: &Arc<[ApiClient]>,
    record: &Arc<Recording>,
) -> Value {
    let mut last = Client::new(targets, 1, record);
    eventually("a last write", || {
        block_on(&plan.machines().topology, || workload::replicas(&mut last, 3))
    });
    eventually("the cluster has converged", || {
        let before = converged_status(plan, targets, record)?;
        std::thread::sleep(SILENCE);
        converged_status(plan, targets, record)
            .filter(|status| status["revision"] == before["revision"])
    })
}

fn run(mut plan: Box<dyn Plan>) {
    let started = Instant::now();
    let topology = plan.machines().topology.clone();
    let mark = plan.machines().dir.path().display().to_string();
    let containers = || cluster::count_marked_processes(&format!("{}={mark}", workload::MARK));
    let config = |name: &str| kubeconfig::read(&plan.kubeconfig(name)).expect("a kubeconfig");
    let targets: Arc<[ApiClient]> =
        MEMBERS.map(|name| ApiClient::new(&config(name)).expect("a member")).into();
    let record = Arc::new(Recording::default());
    block_on(&topology, || async {
        workload::prepare(&mut Client::new(&targets, 0, &record), &mark).await
    });

    let whole = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            block_on(&topology, || workload::run_clients(targets.clone(), record.clone()))
        });
        let watchers = scope
            .spawn(|| block_on(&topology, || workload::watch(targets.clone(), record.clone())));
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            plan.inject(&record);
            println!("{:?}: all faults are over", started.elapsed());
            record.stop_clients.store(true, Ordering::SeqCst);
            clients.join().expect("the clients end");
            let status = await_convergence(&*plan, &targets, &record);
            println!("{:?}: the cluster has converged", started.elapsed());
            assert_eq!(containers(), 3, "each of the three pods has exactly one process");
            let output = plan.stop();
            assert!(!output.contains("panicked"), "{output}");
            status
        }));
        record.stop_clients.store(true, Ordering::SeqCst);
        record.stop_watchers.store(true, Ordering::SeqCst);
        watchers.join().expect("the watchers end");
        let status = outcome.unwrap_or_else(|error| std::panic::resume_unwind(error));
        check_replays(&*plan, &status);
        evidence::collect(&*plan, &record, &status)
    });
    check_invariants(whole, &record);
    println!("{:?}: judged", started.elapsed());
    drop(plan);
    assert_eq!(containers(), 0, "nothing is left");
}

/// `rutter replay` must reach the agreed state from each member's directory.
fn check_replays(plan: &dyn Plan, status: &Value) {
    let (revision, hash) = cluster::agreed(status, MEMBERS.len()).expect("the members agree");
    for name in MEMBERS {
        let state = replay(&plan.member_dir(name), &["--at", &revision.to_string()]).expect(name);
        assert!(state["revision"] == revision && state["hash"] == hash, "{name}: {state}");
    }
}

/// Checks the invariants, and that the run produced enough activity for them to be meaningful.
fn check_invariants(mut whole: Evidence, record: &Recording) {
    let violations = external_run::judge(&mut whole);
    let responses = |method: &str, code: u16| {
        whole.api_calls.iter().filter(|one| one.method == method && one.code == code).count()
    };
    let unknown = record.unknown.load(Ordering::SeqCst);
    let acknowledged: u64 = record.acknowledged().iter().sum();
    let events: Vec<usize> = whole.watches.iter().map(|watched| watched.seen.len()).collect();
    let connections: Vec<u32> = whole.watches.iter().map(|watched| watched.connections).collect();
    let reference = &whole.members.reference;
    println!(
        "{} answers, {acknowledged} writes acknowledged, {unknown} requests unknown; GET 200: {}, \
         GET 404: {}, POST 201: {}, \
         PUT 200: {}, PUT 409: {}; watches: {events:?} events over {connections:?} connections; \
         log: {} entries, {} revisions",
        whole.api_calls.len(),
        responses("GET", 200),
        responses("GET", 404),
        responses("POST", 201),
        responses("PUT", 200),
        responses("PUT", 409),
        reference.last,
        reference.events.len(),
    );
    let violations: Vec<String> = violations.iter().map(ToString::to_string).collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    for after in &whole.members.recovery.members {
        let fold = reference.at(after.index);
        assert_eq!(
            (fold.revision().0, fold.hash()),
            (after.revision, after.hash),
            "{after:?} is the fold of the log"
        );
    }
    assert!(acknowledged >= 200 && unknown >= 5, "the clients wrote, and faults affected them");
    assert!(
        responses("GET", 200) >= 200 && responses("GET", 404) >= 10 && responses("PUT", 409) >= 1,
        "the clients read, and had conflicts"
    );
    assert!(
        events.len() == 2 && events.iter().all(|events| *events >= 10),
        "the watches received events"
    );
    assert!(
        connections.iter().all(|connections| *connections >= 2),
        "the watches were interrupted"
    );
    let counter =
        reference.at(u64::MAX).get(COUNTER.0, COUNTER.1, COUNTER.2).expect("the counter").value();
    let count: usize =
        counter["data"]["count"].as_str().and_then(|count| count.parse().ok()).expect("a count");
    println!("the counter is {count}");
    assert!(count >= 20, "the counter was incremented");
    fails_where_one_answer_differs(whole);
}

/// The invariants must reject the same evidence after one response is falsified.
fn fails_where_one_answer_differs(whole: Evidence) {
    let broken = |what: &str, change: &dyn Fn(&mut Evidence)| {
        let mut false_one = whole.clone();
        change(&mut false_one);
        let found = external_run::judge(&mut false_one);
        assert!(found.iter().any(|violation| violation.invariant == what), "{what}: {found:?}");
    };
    broken("api_linearizable", &|whole| {
        let reads = whole
            .api_calls
            .iter_mut()
            .filter(|one| one.code == 200 && one.answer["data"]["count"].is_string());
        reads.last().expect("a read of the counter").answer["data"]["count"] = "0".into();
    });
    broken("api_linearizable", &|whole| {
        let old = whole
            .api_calls
            .iter()
            .find(|one| one.method == "PUT" && one.code == 200)
            .expect("a write")
            .clone();
        let last = whole
            .api_calls
            .iter_mut()
            .rfind(|one| one.method == "PUT" && one.path == old.path && one.code == 200);
        last.expect("a later write").answer = old.answer;
    });
    // A dropped write: the creation was acknowledged, but no log has the object.
    broken("api_linearizable", &|whole| {
        let created = whole.api_calls.iter_mut().rfind(|one| one.code == 201).expect("a creation");
        created.name = Some("dropped".into());
        created.answer["metadata"]["name"] = "dropped".into();
    });
    broken("api_watch", &|whole| _ = whole.watches[0].seen.remove(5));
}
