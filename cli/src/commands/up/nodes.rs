//! Waits for the nodes of `rutter up`, and reads what they have found out about the machine.
use super::layout::POLL;
use super::members::READY_WAIT;
use super::process::ChildProcess;
use crate::client::ApiClient;
use crate::escape::escape;
use crate::failure::Failure;
use api::typed::core_v1::Node;
use hyper::Method;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Healthy nodes are ready sooner, so their reasons are not printed.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

pub(super) struct NodeState {
    /// Why the node is not Ready.
    problem: Option<String>,
    /// Why its pods are plain processes, and what they lack.
    pub(super) process_notice: Option<String>,
}

/// Waits until `count` nodes are Ready, and returns them. Fails as soon as a child exits.
pub(super) async fn await_ready(
    target: &ApiClient,
    count: u16,
    children: &mut [ChildProcess],
    report: &impl Fn(&str, String),
) -> Result<Vec<NodeState>, Failure> {
    let count = usize::from(count);
    let started = rt::now();
    let mut ready = Vec::new();
    let mut explained = BTreeSet::new();
    while ready.len() < count {
        rt::sleep(POLL).await;
        for child in children.iter_mut() {
            child.check()?;
        }

        // The next round repeats a failed request.
        let mut nodes = list(target).await.unwrap_or_default();
        let problem = nodes.iter().find_map(|node| node.problem.clone());
        nodes.retain(|node| node.problem.is_none());
        nodes.truncate(count);
        if nodes.len() > ready.len() {
            ready = nodes;
            report("ready", format!("{} of {count} nodes are ready", ready.len()));
            continue;
        }

        let waited = rt::now().since(started);
        if waited > READY_WAIT {
            let late = format!("only {} of {count} nodes became ready in time", ready.len());
            return Err(Failure::new(
                problem.unwrap_or(late),
                "see the nodes' logs in the cluster's directory, or with --cloud in its nodes/",
            ));
        }
        if let Some(problem) = problem
            && waited > EXPLAIN_AFTER
            && explained.insert(problem.clone())
        {
            report("waiting", escape(&problem));
        }
    }
    Ok(ready)
}

async fn list(target: &ApiClient) -> Result<Vec<NodeState>, Failure> {
    let list = target.connect().await?.json(Method::GET, "/api/v1/nodes", None).await?;
    Ok(list["items"].as_array().into_iter().flatten().map(state).collect())
}

fn state(json: &Value) -> NodeState {
    let node = Node::new(json);
    let metadata = node.metadata();
    let ready = node.status().conditions().into_iter().find(|one| one.r#type() == "Ready");
    let message = ready.map_or("it has no status yet", |ready| ready.message());
    let is_ready = api::kinds::conditions::is_true(json, "Ready");

    let has_processes = metadata.labels().get("rutter.dev/runtime") == Some("process");
    let limitations = metadata.annotations().get("rutter.dev/lacks").unwrap_or_default();
    NodeState {
        problem: (!is_ready).then(|| format!("node {} is not ready: {message}", metadata.name())),
        process_notice: has_processes.then(|| escape(limitations).replace(".; ", ".\n")),
    }
}
