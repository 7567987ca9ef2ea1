//! Clients that move amounts between ConfigMaps with transactions, and take some of these back.
//! Their namespace is never deleted.
use super::secrets::PASSWORD;
use super::worker::{Workload, WorkloadClient, items, name};
use api::history::API_VERSION;
use serde_json::{Value, json};

pub(super) const WORKLOAD: Workload = Workload {
    name: "transactions",
    description: "move amounts between ConfigMaps with transactions, of which some must fail",
    clients_max: 3,
    act: |worker| Box::pin(act(worker)),
};

/// Its ConfigMaps with the label `ACCOUNT` have amounts whose sum is 0.
pub(crate) const NAMESPACE: &str = "transactions";
pub(crate) const ACCOUNT: &str = "account";
/// The stamp of the amounts that a dry run or a refused transaction sends.
pub(crate) const NEVER_WRITTEN: &str = "never";
const ACCOUNTS: usize = 4;

/// Returns an account's amount, and the stamp that tells its transaction from all others.
pub(crate) fn balance(account: &Value) -> Option<(i64, &str)> {
    let (amount, stamp) = account["data"]["balance"].as_str()?.split_once(' ')?;
    Some((amount.parse().ok()?, stamp))
}

/// Sends a Transaction or a Restore, and returns the first revision that it has written.
pub(super) async fn write(
    worker: &mut WorkloadClient,
    namespace: &str,
    resource: &str,
    spec: Value,
) -> Option<u64> {
    let path = format!("/apis/{API_VERSION}/namespaces/{namespace}/{resource}");
    let (_, answer) = worker.ask("POST", &path, json!({"spec": spec})).await?;
    answer["status"]["revisions"][0].as_u64()
}

async fn act(worker: &mut WorkloadClient) {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/configmaps?labelSelector={ACCOUNT}");
    let Some((200, list)) = worker.ask("GET", &path, Value::Null).await else { return };
    let accounts: Vec<&Value> = items(&list).collect();
    if accounts.is_empty() {
        return set_up(worker).await;
    }

    let choice = worker.random.below(10);
    let serial = worker.random.below(1 << 40).to_string();
    let stamp = if choice < 2 { NEVER_WRITTEN } else { &serial };
    let from = *worker.random.pick(&accounts);
    let to = *worker.random.pick(&accounts);
    let mut objects = vec![changed(from, -1, stamp), changed(to, 1, stamp), secret(&serial)];
    let mut resource = "transactions";
    match choice {
        0 => resource = "transactions?dryRun=All",
        1 => objects.push(account("Invalid Name", 0, stamp)),
        2 | 3 => objects.truncate(2),
        _ => {}
    }

    let written = write(worker, NAMESPACE, resource, json!({"apply": objects})).await;
    if let (2 | 3, Some(revision)) = (choice, written) {
        write(worker, NAMESPACE, resource, json!({"undo": {"revision": revision}})).await;
    }
}

async fn set_up(worker: &mut WorkloadClient) {
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    let stamp = worker.random.below(1 << 40).to_string();
    let accounts = (0..ACCOUNTS).map(|number| account(&format!("a{number}"), 0, &stamp));
    let objects: Vec<Value> = accounts.chain([namespace]).collect();
    write(worker, NAMESPACE, "transactions", json!({"apply": objects})).await;
}

/// The account with another amount, on the condition that it is unchanged.
fn changed(old: &Value, difference: i64, stamp: &str) -> Value {
    let amount = balance(old).map_or(0, |(amount, _)| amount);
    let mut new = account(name(old), amount + difference, stamp);
    new["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
    new
}

fn account(name: &str, amount: i64, stamp: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "labels": {ACCOUNT: "true"}},
        "data": {"balance": format!("{amount} {stamp}")},
    })
}

/// The invariant `secrets_encrypted` looks for its password in the log.
fn secret(serial: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "receipt"},
        "stringData": {"password": format!("{PASSWORD}{serial}")},
    })
}
