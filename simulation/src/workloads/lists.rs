//! Clients that list repeatedly, with and without pagination, as many clients do after a server
//! restart.
use super::worker::{Workload, WorkloadClient};
use serde_json::Value;

pub(super) const WORKLOAD: Workload = Workload {
    name: "lists",
    description: "list pods, Deployments, ConfigMaps and nodes in a row, whole or in pages",
    clients_max: 3,
    act: |worker| Box::pin(act(worker)),
};

const PATHS: [&str; 4] =
    ["/api/v1/pods", "/apis/apps/v1/deployments", "/api/v1/configmaps", "/api/v1/nodes"];
const PAGES_MAX: u32 = 20;

async fn act(worker: &mut WorkloadClient) {
    for path in PATHS {
        if worker.random.chance(500) {
            worker.ask("GET", path, Value::Null).await;
            continue;
        }
        let mut next = Some(String::new());
        for _ in 0..PAGES_MAX {
            let Some(token) = next.take() else { break };
            let more = if token.is_empty() { String::new() } else { format!("&continue={token}") };
            let answer = worker.ask("GET", &format!("{path}?limit=2{more}"), Value::Null).await;
            let Some((200, list)) = answer else { break };
            next = list["metadata"]["continue"]
                .as_str()
                .filter(|token| !token.is_empty())
                .map(str::to_owned);
        }
    }
}
