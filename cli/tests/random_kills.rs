//! Sends SIGKILL to random processes at random times while stock kubectl writes. No acknowledged
//! write may be lost or applied twice, and the members and their replays must agree.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::{Cluster, agreed, any_kubectl, text};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use testing::eventually;

const WRITERS: usize = 4;
/// On a busy machine the writers are slow, and a round of kills may interrupt no write.
const ROUNDS_MAX: usize = 4;

/// Uses kubectl to create uniquely named objects and to increment its own counter.
struct Writer {
    number: usize,
    kubeconfig: PathBuf,
    home: PathBuf,
    /// Names whose creation was acknowledged.
    acknowledged: Vec<String>,
    /// The number of increments.
    increments: u64,
    /// The number of writes with an unknown outcome.
    unknown_outcomes: u64,
}

impl Writer {
    fn kubectl(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = Command::new("timeout");
        command.arg("10").arg(any_kubectl()).arg("--request-timeout=5s").args(arguments);
        command.env("KUBECONFIG", &self.kubeconfig).env("HOME", &self.home);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("kubectl runs");
        // kubectl may exit before it reads all input; its output then has the error.
        let _ = child.stdin.take().expect("the stream is piped").write_all(input.as_bytes());
        child.wait_with_output().expect("kubectl ends")
    }

    /// Retries until the object exists. The name is unique, so "already exists" means that an
    /// earlier attempt succeeded.
    fn create(&mut self, name: &str) {
        eventually(&format!("{name} is created"), || {
            let made = self.kubectl(&["create", "configmap", name, "--validate=false"], "");
            let there = text(&made.stderr).contains("already exists");
            self.unknown_outcomes += u64::from(!made.status.success());
            made.status.success() || there
        });
        self.acknowledged.push(name.to_owned());
    }

    fn counter(&self) -> Option<Value> {
        let read = self
            .kubectl(&["get", "configmap", &format!("counter-{}", self.number), "-o", "json"], "");
        serde_json::from_slice(&read.stdout).ok().filter(|_| read.status.success())
    }

    /// Increments the counter exactly once. Retries are safe, because each is conditional on the
    /// revision read.
    fn increment(&mut self) {
        let expected = self.increments + 1;
        eventually("the counter is raised", || {
            let mut counter = self.counter()?;
            let value: u64 = counter["data"]["value"].as_str()?.parse().ok()?;
            assert!(
                value == self.increments || value == expected,
                "{value} where {expected} is next: lost, or done twice"
            );
            if value == expected {
                return Some(());
            }
            counter["data"]["value"] = expected.to_string().into();
            let put =
                self.kubectl(&["replace", "--validate=false", "-f", "-"], &counter.to_string());
            self.unknown_outcomes += u64::from(!put.status.success());
            put.status.success().then_some(())
        });
        self.increments = expected;
    }

    fn run(mut self, over: &AtomicBool, interrupted: &AtomicBool) -> Self {
        let counter = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"value": "0"},
            "metadata": {"name": format!("counter-{}", self.number)}});
        eventually("there is a counter", || {
            self.kubectl(&["create", "--validate=false", "-f", "-"], &counter.to_string());
            self.counter()
        });
        let mut turn = 0;
        while !over.load(Ordering::SeqCst) {
            self.create(&format!("w{}-{turn}", self.number));
            self.increment();
            interrupted.fetch_or(self.unknown_outcomes > 0, Ordering::SeqCst);
            turn += 1;
        }
        self
    }
}

/// A small random number generator. The test prints its seed.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// Kills each kind of process at least once, in random order and at random times.
fn kill_at_random(cluster: &mut Cluster, random: &mut Random) {
    let mut kinds =
        vec!["member", "member", "member", "leader", "leader", "agent", "up", "everything"];
    while !kinds.is_empty() {
        std::thread::sleep(Duration::from_millis(300 + random.below(2_500)));
        let kind = kinds.remove(usize::try_from(random.below(kinds.len() as u64)).expect("small"));
        println!("kill -9: {kind}");
        match kind {
            "agent" => assert_eq!(cluster.kill(&["node"]), 1),
            "up" | "everything" => {
                let verbs: &[&str] =
                    if kind == "up" { &["up"] } else { &["up", "control", "node"] };
                assert!(cluster.kill(verbs) >= verbs.len());
                // The children exit when their parent dies, which releases their directories.
                eventually("the old processes have exited", || {
                    cluster.kill(&["control", "node"]) == 0
                });
                cluster.up();
            }
            _ => {
                let among: Vec<i32> = eventually("there is a member to kill", || {
                    let status: Value = serde_json::from_slice(&cluster.try_status()?).ok()?;
                    let members = status["members"].as_array()?.iter();
                    let expected =
                        members.filter(|member| kind == "member" || member["role"] == "leader");
                    let pids: Vec<i32> = expected
                        .filter_map(|member| member["pid"].as_i64()?.try_into().ok())
                        .collect();
                    (!pids.is_empty()).then_some(pids)
                });
                let chosen = usize::try_from(random.below(among.len() as u64)).expect("small");
                // The process may have exited already.
                let pid = nix::unistd::Pid::from_raw(among[chosen]);
                let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
            }
        }
    }
}

#[test]
fn any_process_may_be_killed_at_any_moment() {
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut cluster = Cluster::start(18_290, &["--runtime", "process"]);
    let (over, interrupted) = (AtomicBool::new(false), AtomicBool::new(false));
    let writer = |number| Writer {
        number,
        kubeconfig: cluster.kubeconfig(),
        home: cluster.dir.path().to_owned(),
        acknowledged: Vec::new(),
        increments: 0,
        unknown_outcomes: 0,
    };
    let writers: Vec<Writer> = (0..WRITERS).map(writer).collect();
    let writers: Vec<Writer> = std::thread::scope(|scope| {
        let writing: Vec<_> = writers
            .into_iter()
            .map(|writer| scope.spawn(|| writer.run(&over, &interrupted)))
            .collect();
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut random = Random(seed);
            for _ in (0..ROUNDS_MAX).take_while(|_| !interrupted.load(Ordering::SeqCst)) {
                kill_at_random(&mut cluster, &mut random);
                // Let the writers run for a while after the last fault.
                std::thread::sleep(Duration::from_secs(2));
            }
        }));
        over.store(true, Ordering::SeqCst);
        let written =
            writing.into_iter().map(|writer| writer.join().expect("a writer ends")).collect();
        outcome.unwrap_or_else(|error| std::panic::resume_unwind(error));
        written
    });
    let names = cluster.kubectl(&["get", "configmaps", "-o", "name"]);
    let names: std::collections::BTreeSet<&str> = names.lines().collect();
    let mut total = 0;
    for writer in &writers {
        for name in &writer.acknowledged {
            assert!(
                names.contains(&*format!("configmap/{name}")),
                "{name} was acknowledged and is lost"
            );
        }
        let value = writer.counter().expect("the file exists")["data"]["value"].clone();
        assert_eq!(value, writer.increments.to_string(), "each increment is applied once");
        total += writer.acknowledged.len();
    }
    let unknown_outcomes: u64 = writers.iter().map(|writer| writer.unknown_outcomes).sum();
    println!("{total} objects and as many raises acknowledged, {unknown_outcomes} times in doubt");
    assert!(
        writers.iter().all(|writer| !writer.acknowledged.is_empty()) && unknown_outcomes > 0,
        "they wrote while processes were killed: {total}, {unknown_outcomes}"
    );
    let (revision, hash) = eventually("all members agree", || agreed(&cluster.status(), 3));
    cluster.stop();
    for member in ["m1", "m2", "m3"] {
        let dir = cluster.home().join("members").join(member).display().to_string();
        let replay = cluster.rutter(&["replay", "--dir", &dir, "--to", &revision.to_string()]);
        assert_eq!(
            (&replay["revision"], &replay["hash"]),
            (&revision.into(), &(*hash).into()),
            "{member}"
        );
    }
}
