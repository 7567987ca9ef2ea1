//! A member in a cluster whose format is raised beyond those that it reads.
use crate::net::{Network, Setup, put};
use consensus::{Health, StartError};
use model::cluster::{Cluster, Format};
use model::command::{Command, Condition};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_read_the_format_stops_and_a_later_version_goes_on() {
    let network = Network::default();
    let old = Setup::default();
    let mut later = Setup::default();
    later.tuning.format_max = Format::NEXT;
    let (members, disks) = network.three_with(&[later.clone(), later.clone(), old.clone()]).await;
    let writes = vec![Cluster { format: Format::NEXT, ..Cluster::default() }.write(None)];
    let before = put(1, "a", "1", Condition::Absent);
    let raise = Command { writes, ..put(2, "", "", Condition::Absent) };
    for command in [before, raise, put(3, "b", "1", Condition::Absent)] {
        members[0].submit(command).await.expect("a majority applies it");
    }
    assert_eq!(members[0].view().cluster().format, Format::NEXT);

    while members[2].status().health == Health::Healthy {
        rt::sleep(Duration::from_millis(20)).await;
    }
    let reason = "the cluster has format 4, but this program reads only format 3".to_owned();
    assert_eq!(members[2].status().health, Health::Outdated(reason.clone()));
    network.kill(3).await;

    let new = network.try_start(3, disks[2].clone(), &later).await.expect("starts");
    assert_eq!(new.reached(members[0].view().revision()).await.hash(), members[0].view().hash());
    new.checkpoint().await.expect("saves");
    network.kill(3).await;
    let again = network.try_start(3, disks[2].clone(), &old).await;
    assert_eq!(again.err(), Some(StartError::Outdated(reason)));
}
