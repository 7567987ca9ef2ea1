//! A diverged member stops, reports the reason, and does not serve after a restart.

use crate::net::{Network, Setup, done, leader, put};
use consensus::{Health, Member, StartError, Tuning};
use model::command::Condition;
use model::injected_bugs::Bug;
use std::assert_matches;
use store::disk::memory::MemoryDisk;
use testing::{eventually_async, seen};

type Test = Result<(), Box<dyn std::error::Error>>;

async fn wait_until_unhealthy(member: &Member) -> Health {
    let status = async || seen(member.status(), |status| status.health != Health::Healthy);
    eventually_async("the member is unhealthy", status).await.health
}

/// Submits commands, and then retries one of them.
async fn twice(member: &Member) {
    done(&member.submit(put(100, "a", "x", Condition::Absent)).await.expect("is done"));
    for (id, value) in [(101, "y"), (102, "z"), (101, "y")] {
        done(&member.submit(put(id, "a", value, Condition::Exists)).await.expect("is done"));
    }
}

/// The third of three folds a retried command twice.
async fn differing(leads: bool) -> (Network, Vec<Member>, Vec<MemoryDisk>) {
    let network = Network::default();
    let wrong = Setup {
        tuning: Tuning { bug: Some(Bug::CommandAppliedTwice), ..Tuning::default() },
        ..Setup::default()
    };
    let (members, disks) = network.three_with(&[Setup::default(), Setup::default(), wrong]).await;
    if leads {
        members[0].transfer_leadership(Some(3)).await.expect("it is asked");
        eventually_async("the third member leads", async || leader(&members).await == 2).await;
    }
    let writer = if leads { 0 } else { 1 };
    twice(&members[writer]).await;
    (network, members, disks)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_leader_or_follower_stops_permanently() -> Test {
    for leads in [false, true] {
        let (network, members, disks) = differing(leads).await;
        let health = wait_until_unhealthy(&members[2]).await;
        assert_matches!(health, Health::Diverged { .. });
        assert!(
            members[2].submit(put(2, "b", "x", Condition::Absent)).await.is_err(),
            "it serves no writes"
        );
        assert!(members[2].linearizable().await.is_err(), "and no reads");
        // The other members continue. The diverged member does not start again, even without the
        // bug.
        done(&members[0].submit(put(3, "c", "x", Condition::Absent)).await?);
        network.kill(3).await;
        for _ in 0..2 {
            let again = network.try_start(3, disks[2].clone(), &Setup::default()).await;
            let Err(StartError::Diverged(why)) = again.map(|_| ()) else {
                panic!("it serves again")
            };
            assert!(why.contains("on a majority"), "{why}");
        }
        // One call replaces it.
        let four = network.start(4, MemoryDisk::default()).await;
        members[0].replace(3, Network::info(4)).await?;
        assert_eq!(four.linearizable().await?.hash(), members[0].linearizable().await?.hash());
        assert_eq!(
            (members[0].status().health, four.status().health),
            (Health::Healthy, Health::Healthy)
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_no_member_is_marked_as_diverged() -> Test {
    let network = Network::default();
    let wrong = Setup {
        tuning: Tuning { bug: Some(Bug::CommandAppliedTwice), ..Tuning::default() },
        ..Setup::default()
    };
    let (members, disks) = network.three_with(&[Setup::default(), Setup::default(), wrong]).await;
    network.kill(2).await;
    let two = [members[0].clone(), members[2].clone()];
    twice(&members[0]).await;
    let old = leader(&two).await;
    let health = wait_until_unhealthy(&two[old]).await;
    assert_matches!(health, Health::Disputed { .. });
    // The third member decides: the former leader may start again if it was right, and the diverged
    // member is found.
    network.kill([1, 3][old]).await;
    network.start(2, disks[1].clone()).await;
    if old == 0 {
        let first = network.start(1, disks[0].clone()).await;
        let health = wait_until_unhealthy(&members[2]).await;
        assert_matches!(health, Health::Diverged { .. });
        done(&first.submit(put(3, "c", "x", Condition::Absent)).await?);
    }
    Ok(())
}
