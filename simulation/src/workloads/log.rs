//! Clients that bypass the API. They create, update, delete and read a few shared keys straight in
//! the log, with and without revision conditions. Unconditional writes reveal consensus bugs that
//! the API's conditions hide.
use super::worker::{Workload, WorkloadClient};
use crate::evidence::log_calls::LogOperation;
use crate::harness::log_client::{LogClient, RESOURCE, body};
use crate::scenario::LOG_WORKLOAD;
use crate::world::random::RandomStream;
use model::command::{Change, CommandId, Condition, Write};
use model::object::key::Key;
use serde_json::json;

pub(super) const WORKLOAD: Workload = Workload {
    name: LOG_WORKLOAD,
    description: "write, read and watch a few keys straight in the log, without the API; drawn \
        only for clusters without nodes",
    clients_max: 5,
    act: |worker| Box::pin(call_once_or_burst(worker)),
};

/// The namespaces of the keys. No workload deletes them.
pub(super) const NAMESPACES: [&str; 2] = ["default", "kube-system"];
const KEYS: u64 = 10;

/// Creates the namespaces in a cluster that runs no bootstrap. Returns whether that succeeded.
pub(crate) async fn create_namespaces(client: &mut LogClient) -> bool {
    let create = |name: &str| {
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let body =
            api::kinds::body("namespaces", &namespace).expect("the value is a complete object");
        Write {
            key: Key::new("namespaces", "", name),
            condition: Condition::Absent,
            change: Change::Put(body),
        }
    };
    client.submit(CommandId(u128::MAX - 1), NAMESPACES.map(create).into()).await
}

/// Makes one write to a new key. Returns whether it succeeded.
pub(crate) async fn probe(client: &mut LogClient) -> bool {
    let id = CommandId(u128::MAX);
    let key = Key::new(RESOURCE, NAMESPACES[0], "probe");
    client
        .submit(
            id,
            vec![Write { change: Change::Put(body(&key, id)), key, condition: Condition::Absent }],
        )
        .await
}

async fn call_once_or_burst(worker: &mut WorkloadClient) {
    let calls = if worker.random.chance(100) { worker.random.between(2, 10) } else { 1 };
    for _ in 0..calls {
        call(&mut worker.log, &mut worker.random).await;
    }
}

async fn call(client: &mut LogClient, random: &mut RandomStream) {
    let key = draw_key(random);
    if random.chance(300) {
        client.call(LogOperation::Read(key)).await;
        return;
    }
    let id = CommandId(u128::from(random.bits()) << 64 | u128::from(random.bits()));
    let known = client.known_revision(&key);
    let put = Change::Put(body(&key, id));
    let blind = random.chance(300);
    let (condition, change) = match (random.below(7), known.flatten()) {
        (0, Some(revision)) if !blind => (Condition::Revision(revision), Change::Delete),
        (0, _) => (Condition::Exists, Change::Delete),
        (1..=3, _) if known != Some(None) && blind => (Condition::Exists, put),
        (_, Some(revision)) => (Condition::Revision(revision), put),
        (_, None) => (Condition::Absent, put),
    };
    let mut writes = vec![Write { key: key.clone(), condition, change }];
    let other = draw_key(random);
    if random.chance(150) && other != key {
        // An atomic write of two objects.
        let condition =
            client.known_revision(&other).flatten().map_or(Condition::Absent, Condition::Revision);
        writes.push(Write { change: Change::Put(body(&other, id)), key: other, condition });
    }
    client.submit(id, writes).await;
}

/// Prefers low numbers, so that clients often conflict.
fn draw_key(random: &mut RandomStream) -> Key {
    let limit = random.between(2, KEYS);
    let number = random.below(limit);
    Key::new(RESOURCE, NAMESPACES[usize::from(!number.is_multiple_of(3))], &format!("k{number}"))
}
