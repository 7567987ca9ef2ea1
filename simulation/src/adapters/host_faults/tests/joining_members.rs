//! A rotation of the CA does not begin while a member joins, which would then get no new key.
use super::{TestCluster, simulate_in, sleep};
use crate::faults::{FaultTarget as _, REPLACEMENT_OFFSET};
use crate::harness::api_client::ApiResponse;
use crate::world::trace::Node;
use serde_json::Value;
use std::time::Duration;

const FAST_CLUSTER: &str = "members 3\nnodes 2\nsessions simulated\nnetwork 200us\ndisk 100us\n\
    clients 1 rollouts\nfaults none";

impl TestCluster {
    fn authority_record(&self) -> Value {
        let record = self.harness.view().and_then(|view| view.cluster_object("authority").cloned());
        record.map(|record| record.value()).unwrap_or_default()
    }

    async fn rotate(&mut self) -> ApiResponse {
        self.client.ask("POST", "/rutter/v1/authority/rotate", Value::Null).await
    }
}

#[test]
fn a_rotation_is_refused_while_a_member_joins_and_includes_it_afterwards() {
    simulate_in(FAST_CLUSTER, &["rotation-refused-during-join"], |mut cluster| async move {
        sleep(5).await;
        // A distant member needs long to get the encryption keys, before it enters the membership.
        let new_member = Node(3 + REPLACEMENT_OFFSET);
        cluster.harness.network().set_latency(new_member, Duration::from_millis(50));
        cluster.harness.lose(Node(3));
        while matches!(cluster.client.ask("GET", "/api", Value::Null).await, ApiResponse::Unknown) {
            cluster.client.turn();
        }
        cluster.harness.replace(Node(3));
        let new_id = loop {
            let record = cluster.authority_record();
            match record["joining"].as_object().and_then(|ids| ids.keys().next()) {
                Some(id) => break id.clone(),
                None => rt::sleep(Duration::from_millis(1)).await,
            }
        };
        let early = cluster.rotate().await;
        assert!(matches!(early, ApiResponse::Answer(409, _)), "{early:?}");

        sleep(10).await;
        let late = cluster.rotate().await;
        assert!(matches!(late, ApiResponse::Answer(200, _)), "{late:?}");
        sleep(5).await;
        assert_eq!(cluster.authority_record()["members"][&new_id]["step"], 1);
    });
}
