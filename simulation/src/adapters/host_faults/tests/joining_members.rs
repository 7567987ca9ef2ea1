//! A rotation of the CA does not begin while a member joins, which would then get no new key.
use super::{TestCluster, simulate_in, sleep};
use crate::faults::{FaultTarget as _, REPLACEMENT_OFFSET};
use crate::harness::api_client::ApiResponse;
use crate::world::trace::Node;
use serde_json::Value;
use std::assert_matches;
use std::time::Duration;

const FAST_CLUSTER: &str = "members 3\nnodes 2\nsessions simulated\nnetwork 200us\ndisk 100us\n\
    clients 1 rollouts\nfaults none";
const NEW_MEMBER: Node = Node(3 + REPLACEMENT_OFFSET);

impl TestCluster {
    fn authority_record(&self) -> Value {
        let record = self.harness.view().and_then(|view| view.cluster_object("authority").cloned());
        record.map(|record| record.value()).unwrap_or_default()
    }

    /// Replaces a member, and returns the new id as soon as the log has its join.
    async fn begin_join(&mut self) -> String {
        sleep(5).await;
        // A distant member needs long to get the encryption keys, before it enters the membership.
        self.harness.network().set_latency(NEW_MEMBER, Duration::from_millis(50));
        self.harness.lose(Node(3));
        while matches!(self.client.ask("GET", "/api", Value::Null).await, ApiResponse::Unknown) {
            self.client.turn();
        }
        self.harness.replace(Node(3));
        loop {
            let record = self.authority_record();
            match record["joining"].as_object().and_then(|ids| ids.keys().next()) {
                Some(id) => break id.clone(),
                None => rt::sleep(Duration::from_millis(1)).await,
            }
        }
    }

    async fn rotate(&mut self) -> ApiResponse {
        self.client.ask("POST", "/rutter/v1/authority/rotate", Value::Null).await
    }
}

#[test]
fn a_rotation_is_refused_while_a_member_joins_and_includes_it_afterwards() {
    simulate_in(FAST_CLUSTER, &["rotation-refused-during-join"], |mut cluster| async move {
        let new_id = cluster.begin_join().await;
        let early = cluster.rotate().await;
        assert_matches!(early, ApiResponse::Answer(409, _));

        sleep(10).await;
        let late = cluster.rotate().await;
        assert_matches!(late, ApiResponse::Answer(200, _));
        sleep(5).await;
        assert_eq!(cluster.authority_record()["members"][&new_id]["step"], 1);
    });
}

#[test]
fn a_member_that_fails_to_join_again_and_again_does_not_put_off_a_rotation_for_ever() {
    simulate_in(FAST_CLUSTER, &["join-waits-for-refused-rotation"], |mut cluster| async move {
        cluster.begin_join().await;
        cluster.harness.down(NEW_MEMBER, false);
        let early = cluster.rotate().await;
        assert_matches!(early, ApiResponse::Answer(409, _));

        let joins = cluster.authority_record()["joining"].clone();
        sleep(30).await;
        cluster.harness.up(NEW_MEMBER);
        sleep(61).await;
        assert_eq!(cluster.authority_record()["joining"], joins);
        let late = cluster.rotate().await;
        assert_matches!(late, ApiResponse::Answer(200, _));
    });
}
