//! `rutter-bench failover`: kills and restarts members while writers and a watcher run. Reports
//! lost and duplicate writes, missed or reordered events, and the longest write pause.
mod settings;
mod watcher;
mod writer;

use super::api;
use super::cluster::Cluster;
use super::operation::collection;
use cli::client::ApiClient;
use cli::failure::Failure;
use cli::operator;
use hyper::Method;
use serde_json::{Value, json};
use settings::{NAMESPACE, RETRY};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use watcher::ReceivedEvent;
use writer::{Writer, WriterResults};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Victim {
    /// The current leader.
    Leader,
    /// A random member.
    Any,
}

pub(crate) struct FailoverConfig {
    pub(crate) kills: usize,
    pub(crate) victim: Victim,
    pub(crate) writers: usize,
    pub(crate) size: usize,
}

/// Time between kills, long enough for the killed member to recover.
const BETWEEN_KILLS: Duration = Duration::from_secs(2);
/// How long a killed member stays down.
const DOWNTIME: Duration = Duration::from_millis(800);
/// Timeout for finding a victim, and for the members to agree at the end.
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn run(cluster: &mut Cluster, config: &FailoverConfig) -> Result<Value, Failure> {
    api::create_namespace(&cluster.target, NAMESPACE).await?;
    let members: Arc<[ApiClient]> = cluster.targets()?.into();
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for number in 0..config.writers {
        let members = members.clone();
        let stop = stop.clone();
        let size = config.size;
        let task =
            async move { Writer { members: &members, number, size, stop: &stop }.run().await };
        writers.push(rt::spawn("writer", task));
    }
    let watcher = {
        let members = members.clone();
        let stop = stop.clone();
        rt::spawn("watcher", async move { watcher::watch(&members, &stop).await })
    };
    let mut kills = Vec::new();
    while kills.len() < config.kills {
        // Jitter, so that kills are not in phase with the election timer.
        rt::sleep(BETWEEN_KILLS + Duration::from_millis(rt::random() % 700)).await;
        kills.push(kill(cluster, config.victim).await?);
        eprintln!("kill {} of {}", kills.len(), config.kills);
        rt::sleep(DOWNTIME).await;
        cluster.restart_killed()?;
    }
    rt::sleep(BETWEEN_KILLS).await;
    stop.store(true, Ordering::Relaxed);
    let mut results = Vec::new();
    for writer in writers {
        let lost = |_| Failure::new("a writer of the benchmark failed", "try again");
        results.push(writer.await.map_err(lost)?);
    }
    let seen = watcher.await.unwrap_or_default();
    let mut found = evaluate(&members, results, &seen, &kills).await?;
    found["hashes_equal"] = hashes_agree(&members[0]).await?.into();
    Ok(found)
}

/// Kills a victim and returns the time.
async fn kill(cluster: &mut Cluster, victim: Victim) -> Result<rt::Instant, Failure> {
    let began = rt::now();
    while rt::now().since(began) < WAIT_MAX {
        let killed = match victim {
            Victim::Leader => cluster.kill_leader().await?,
            Victim::Any => cluster.kill_any().await,
        };
        if let Some(when) = killed {
            return Ok(when);
        }
        rt::sleep(RETRY).await;
    }
    Err(Failure::new("the cluster has no leader", "see the members' logs"))
}

/// Waits until all members report a state hash, and returns whether the hashes are equal.
async fn hashes_agree(member: &ApiClient) -> Result<bool, Failure> {
    let began = rt::now();
    while rt::now().since(began) < WAIT_MAX {
        if let Ok(status) = operator::status(member).await {
            let hashes: Vec<_> = status.members.iter().map(|member| &member.hash).collect();
            if hashes.iter().all(|hash| hash.is_some()) {
                return Ok(hashes.windows(2).all(|pair| pair[0] == pair[1]));
            }
        }
        rt::sleep(RETRY * 10).await;
    }
    Err(Failure::new(
        "some members did not report their state hash",
        "see `rutter status` and the members' logs",
    ))
}

/// Lists what the writers have stored. An election may still be in progress, so it retries.
async fn list_objects(member: &ApiClient) -> Result<Value, Failure> {
    let began = rt::now();
    loop {
        let list =
            async { member.connect().await?.json(Method::GET, &collection(NAMESPACE), None).await };
        match list.await {
            Err(_) if rt::now().since(began) < WAIT_MAX => rt::sleep(RETRY * 10).await,
            result => return result,
        }
    }
}

async fn evaluate(
    members: &[ApiClient],
    results: Vec<WriterResults>,
    seen: &[ReceivedEvent],
    kills: &[rt::Instant],
) -> Result<Value, Failure> {
    let list = list_objects(&members[0]).await?;
    let items = list.get("items").and_then(Value::as_array).into_iter().flatten();
    let stored: BTreeMap<&str, &Value> =
        items.filter_map(|item| Some((item.pointer("/metadata/name")?.as_str()?, item))).collect();
    let counters = results.iter().map(|writer| &writer.counter);
    let mut lost = 0;
    let mut twice = 0;
    for counter in counters {
        let value = stored.get(counter.name.as_str()).map_or(0, |object| writer::value(object));
        lost += counter.acknowledged.saturating_sub(value);
        twice += value.saturating_sub(counter.acknowledged + counter.unknown);
    }
    let created = results
        .iter()
        .flat_map(|writer| writer.created.iter().map(|(name, _)| name).chain(&writer.resolved));
    lost += created.filter(|name| !stored.contains_key(name.as_str())).count() as u64;
    let impossible: Vec<&String> = results.iter().flat_map(|writer| &writer.impossible).collect();
    let mut added: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, _, name) in seen.iter().filter(|(_, act, _)| act == "ADDED") {
        *added.entry(name).or_default() += 1;
    }
    let mut times: Vec<rt::Instant> =
        results.iter().flat_map(|writer| writer.created.iter().map(|(_, when)| *when)).collect();
    times.sort_unstable();
    let mut gaps: Vec<u64> = kills.iter().map(|kill| gap_ms(&times, *kill)).collect();
    gaps.sort_unstable();
    let increments: u64 = results.iter().map(|writer| writer.counter.acknowledged).sum();
    Ok(json!({
        "kills": kills.len(), "acknowledged": times.len() as u64 + increments,
        "unknown_outcomes_resolved": results.iter().map(
            |writer| writer.resolved.len()
        ).sum::<usize>(),
        "objects_stored": stored.len(), "lost": lost, "applied_twice": twice,
        "inconsistent_responses": impossible, "events": seen.len(),
        "events_missed": stored.keys().filter(|name| !added.contains_key(*name)).count(),
        "events_repeated": added.values().filter(|times| **times > 1).count(),
        "events_in_order": seen.windows(2).all(|pair| pair[0].0 < pair[1].0),
        "gap_ms_median": gaps.get(gaps.len() / 2), "gap_ms_longest": gaps.last(),
    }))
}

/// The longest interval between consecutive acknowledgements that overlaps the killed member's
/// downtime.
fn gap_ms(times: &[rt::Instant], kill: rt::Instant) -> u64 {
    let around = times.windows(2).filter(|pair| pair[1] > kill && pair[0] < kill.after(DOWNTIME));
    let longest = around.map(|pair| pair[1].since(pair[0]).as_millis() as u64).max();
    // No write was acknowledged after the kill.
    longest.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_gap_begins_with_the_last_acknowledgement_and_not_with_the_kill() {
        let at = |ms: u64| rt::Instant(ms * 1_000_000);
        // Killed at 1,000: responses in flight arrive at 1,002, then none until 1,300.
        let times = [at(0), at(990), at(1_002), at(1_300), at(1_310), at(1_330)];
        assert_eq!(super::gap_ms(&times, at(1_000)), 298);
        assert_eq!(super::gap_ms(&times[..2], at(1_000)), u64::MAX);
    }
}
