//! A member that reads only format 1 in a cluster whose format is raised.
use crate::net::{Network, Setup, put};
use consensus::{Health, StartError};
use model::cluster::{Cluster, Format};
use model::command::{Command, Condition};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_read_the_format_stops_and_a_later_version_goes_on() {
    let (network, mut old) = (Network::default(), Setup::default());
    old.tuning.format_max = Format::V1;
    let (members, disks) =
        network.three_with(&[Setup::default(), Setup::default(), old.clone()]).await;
    let writes = vec![Cluster { format: Format::V2, ..Cluster::default() }.write(None)];
    let before = put(1, "a", "1", Condition::Absent);
    let raise = Command { writes, ..put(2, "", "", Condition::Absent) };
    for command in [before, raise, put(3, "b", "1", Condition::Absent)] {
        members[0].submit(command).await.expect("a majority applies it");
    }
    let lines = members[0].log(0, u64::MAX).expect("reads");
    assert_eq!(lines.iter().filter(|line| line.format == Format::V2).count(), 1);

    while members[2].status().health == Health::Healthy {
        rt::sleep(Duration::from_millis(20)).await;
    }
    let reason = "the cluster has format 2, but this program reads only format 1".to_owned();
    assert_eq!(members[2].status().health, Health::Outdated(reason.clone()));
    network.kill(3).await;

    let new = network.start(3, disks[2].clone()).await;
    assert_eq!(new.reached(members[0].view().revision()).await.hash(), members[0].view().hash());
    new.checkpoint().await.expect("saves");
    network.kill(3).await;
    let again = network.try_start(3, disks[2].clone(), &old).await;
    assert_eq!(again.err(), Some(StartError::Outdated(reason)));
}
