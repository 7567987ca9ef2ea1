//! The log's time after the members' clocks were wrong.
use crate::net::{Network, leader, put};
use consensus::ClockReading;
use model::cluster::{Cluster, Format};
use model::command::{Command, Condition};
use std::time::Duration;
use store::time_jumps::{CLOCK_TOLERANCE, range_of};
use testing::eventually_async;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_jump_back_is_repeated_if_raft_refused_its_entry() {
    for _ in 0..5 {
        if refuse_and_repeat().await {
            return;
        }
    }
    panic!("each attempt had an election");
}

/// Returns false after an election: a restarted member waits before it sets the time back.
async fn refuse_and_repeat() -> bool {
    let network = Network::default();
    let (members, disks) = network.three().await;
    let member = &members[leader(&members).await];
    let writes = vec![Cluster { format: Format::V2, ..Cluster::default() }.write(None)];
    member.submit(Command { writes, ..put(1, "", "", Condition::Absent) }).await.expect("raises");

    let here = ClockReading::here();
    let ahead = ClockReading { time: here.time + Duration::from_secs(3_600), ..here };
    member.set_peer_clocks(vec![ahead, ahead]);
    eventually_async("the time follows the peers", async || member.now() >= ahead.time).await;
    member.submit(put(2, "a", "1", Condition::Absent)).await.expect("applies");
    member.set_peer_clocks(Vec::new());
    eventually_async("the time is ahead", async || member.must_set_time_back()).await;
    let term = member.leading();
    let jumps = range_of(&member.view());

    // Without followers the leader's lease expires, and Raft refuses entries in the same term.
    let followers = || (1..).zip(&disks).filter(|(id, _)| *id != member.id());
    for (id, _) in followers() {
        network.kill(id).await;
    }
    let write = || member.submit(put(3, "b", "1", Condition::Absent));
    rt::sleep(Duration::from_secs(1)).await;
    assert!(rt::timeout(Duration::from_millis(100), write()).await.is_none_or(|end| end.is_err()));
    for (id, disk) in followers() {
        network.start(id, disk.clone()).await;
    }
    write().await.expect("applies");
    if term.is_none() || member.leading() != term {
        eprintln!("an election has ended the attempt");
        return false;
    }

    let view = member.view();
    assert!(view.time() < rt::wall() + CLOCK_TOLERANCE, "the log's time is still ahead");
    assert_eq!(range_of(&view), jumps + 1);
    true
}
