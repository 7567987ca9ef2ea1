//! Waits for the nodes of `rutter up`, and reads what they have found out about the machine.
use super::layout::pause_of_start;
use super::members::READY_WAIT;
use super::process::ChildProcess;
use crate::client::{ApiClient, Connection};
use crate::escape::escape;
use crate::failure::Failure;
use crate::operator;
use api::typed::core_v1::Node;
use hyper::Method;
use node_linux::agent::{LIMITATIONS_FILE, PROBLEM_FILE};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// Healthy nodes are ready sooner, so their reasons are not printed.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// How often a running cluster's nodes are read.
const NETWORKS_EVERY: Duration = Duration::from_secs(10);

pub(super) struct NodeState {
    name: String,
    /// Why the node is not Ready.
    problem: Option<String>,
    /// Why the node has no pod network, which keeps pods away even while it is Ready.
    network_problem: Option<String>,
}

/// Waits until `count` nodes are Ready, and returns them. Fails as soon as a child exits, or the
/// trial pod of a node has failed.
pub(super) async fn await_ready(
    dir: &Path,
    target: &ApiClient,
    count: u16,
    children: &mut [ChildProcess],
    report: &impl Fn(&str, String),
) -> Result<Vec<NodeState>, Failure> {
    let count = usize::from(count);
    let started = rt::now();
    let mut ready = Vec::new();
    let mut explained = BTreeSet::new();
    let mut connection = None;
    while ready.len() < count {
        pause_of_start(started).await;
        for child in children.iter_mut() {
            child.check()?;
        }

        // The next round repeats a failed request.
        let mut nodes = list(target, &mut connection).await.unwrap_or_default();
        nodes.iter().try_for_each(|node| check_trial(dir, &node.name))?;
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

/// Reports each node that loses or regains its pod network, as when a firewall starts. Never ends.
pub(super) async fn follow_networks(target: &ApiClient, report: &impl Fn(&str, String)) {
    let mut connection = None;
    let mut reported = BTreeMap::new();
    // A node finds out that it cannot write its routes only after it is Ready.
    rt::sleep(EXPLAIN_AFTER).await;
    loop {
        if connection.is_none() {
            connection = target.connect().await.ok();
        }
        // The next round repeats a failed request, and the supervisor reports a member's failure.
        let list = match &mut connection {
            Some(connection) => connection.json(Method::GET, "/api/v1/nodes", None).await.ok(),
            None => None,
        };
        if list.is_none() {
            connection = None;
        }

        let nodes = list.iter().filter_map(|list| list["items"].as_array()).flatten().map(state);
        for NodeState { name, network_problem, .. } in nodes {
            let before = reported.insert(name.clone(), network_problem.clone()).flatten();
            match network_problem {
                problem if problem == before => {}
                Some(problem) => {
                    report("waiting", escape(&format!("node {name} gets no pods: {problem}")));
                }
                None => report("ready", escape(&format!("the pod network of node {name} works"))),
            }
        }
        rt::sleep(NETWORKS_EVERY).await;
    }
}

/// What the pods of these nodes of the cluster in `dir` lack, and why, if they lack anything.
pub(super) fn limitations(dir: &Path, nodes: &[NodeState]) -> Option<String> {
    let files = nodes.iter().map(|node| dir.join("nodes").join(&node.name).join(LIMITATIONS_FILE));
    // A node that was started by hand may have its directory elsewhere.
    files.filter_map(|file| std::fs::read_to_string(file).ok()).find(|text| !text.is_empty())
}

/// Fails if the trial pod has failed at the start of this node, whose agent has connected.
fn check_trial(dir: &Path, node: &str) -> Result<(), Failure> {
    // A node with another directory or with a CRI runtime has no such file.
    match std::fs::read_to_string(dir.join("nodes").join(node).join(PROBLEM_FILE)) {
        Ok(problem) if !problem.is_empty() => Err(Failure::new(
            format!("node {node} cannot start pods: {}", escape(&problem)),
            "correct that, and run `rutter up` again; containers need runc, nft and writable \
             cgroups",
        )),
        _ => Ok(()),
    }
}

/// Lists the nodes whose agent has connected. Any other Node shows its state of an earlier run.
/// `kept` is the connection of the last call that has succeeded.
async fn list(
    target: &ApiClient,
    kept: &mut Option<Connection>,
) -> Result<Vec<NodeState>, Failure> {
    let mut connection = match kept.take() {
        Some(connection) => connection,
        None => target.connect().await?,
    };
    let mut connected = operator::status_through(&mut connection).await?.nodes;
    connected.retain(|node| node.session.is_some());

    let list = connection.json(Method::GET, "/api/v1/nodes", None).await?;
    *kept = Some(connection);
    let nodes = list["items"].as_array().into_iter().flatten().map(state);
    Ok(nodes.filter(|node| connected.iter().any(|other| other.name == node.name)).collect())
}

fn state(json: &Value) -> NodeState {
    let node = Node::new(json);
    let name = node.metadata().name().to_owned();
    let ready = node.status().conditions().iter().find(|one| one.r#type() == "Ready");
    let message = ready.map_or("it has no status yet", |ready| ready.message());
    let is_ready = ready.is_some_and(|ready| ready.status().is_true());
    let mut active =
        node.status().conditions().iter().filter(|condition| condition.status().is_true());
    let network = active.find(|condition| condition.r#type() == "NetworkUnavailable");
    NodeState {
        network_problem: network.map(|condition| condition.message().to_owned()),
        problem: (!is_ready).then(|| format!("node {name} is not ready: {message}")),
        name,
    }
}
