//! `rutter why`: why a pod runs on its node, or what would have to change for it to run.
use crate::client::ApiClient;
use crate::escape::escape;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::{kubeconfig, output};
use api::validation::names;
use control::operator::why::{Explanation, NodeExplanation, PodReport};
use hyper::Method;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The text names this many nodes in each list. The JSON has all of them.
const NODES_SHOWN: usize = 5;

#[derive(Debug, clap::Args)]
pub(crate) struct Why {
    /// The pod, as `pod/NAME`, `pod NAME` or `NAME`.
    #[arg(required = true, num_args = 1..=2, value_name = "POD")]
    words: Vec<String>,
    /// The pod's namespace. Default: that of the kubeconfig's context.
    #[arg(short, long, value_parser = valid_name)]
    namespace: Option<String>,
    #[command(flatten)]
    cluster: ClusterFlags,
}

fn pod_name(text: &str) -> Result<String, String> {
    let name = ["pod/", "pods/", "po/"]
        .iter()
        .find_map(|prefix| text.strip_prefix(prefix))
        .unwrap_or(text);
    if name.contains('/') {
        Err("only pods can be explained: write pod/NAME".into())
    } else {
        valid_name(name)
    }
}

fn valid_name(name: &str) -> Result<String, String> {
    names::subdomain(name).pop().map_or_else(|| Ok(name.into()), Err)
}

pub(crate) async fn run(why: &Why, output: Output) -> Result<(), Failure> {
    let pod = pod_name(&why.words.join("/"))
        .map_err(|error| Failure::new(error, "see `rutter help why`").with_code(EXIT_USAGE))?;
    let config = kubeconfig::log_in(&why.cluster.path()?)?;
    let namespace = why.namespace.as_ref().unwrap_or(&config.namespace);
    let path = format!("/rutter/v1/why/pods/{namespace}/{pod}");
    let (status, body) =
        ApiClient::new(&config)?.connect().await?.call(Method::GET, &path, None).await?;
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    if let (200, Ok(report)) = (status, serde_json::from_slice(&body)) {
        output::print(output, &answer, |_| report_text(&report));
        return Ok(());
    }
    let next = match status {
        401 | 403 => {
            "ask an administrator for access, or read the pod's conditions with `kubectl describe`"
                .into()
        }
        404 => format!(
            "`kubectl get pods -n {namespace}` lists the pods; -n selects another namespace"
        ),
        _ => "see `rutter status`, and use the same version of rutter as the members".into(),
    };
    Err(Failure::new(
        answer["message"]
            .as_str()
            .unwrap_or(&format!("unexpected response with HTTP status {status}")),
        next,
    ))
}

fn report_text(report: &PodReport) -> String {
    let mut lines = report.summary.clone();
    let mut sections = Vec::new();
    if let (Some(explanation), Some(revision)) = (&report.explanation, report.revision) {
        lines.extend(outcome(explanation, report.node.as_ref()));
        let (feasible, refused): (Vec<_>, Vec<_>) =
            explanation.nodes.iter().partition(|node| node.refused_by.is_none());
        let share =
            |some: usize| format!("{some} of {} at revision {revision}", explanation.nodes.len());
        if !feasible.is_empty() {
            sections.push(format!(
                "Feasible nodes ({}), best first:\n{}",
                share(feasible.len()),
                scores(&feasible)
            ));
        }
        if !refused.is_empty() {
            sections.push(format!(
                "Refused nodes ({}):\n{}",
                share(refused.len()),
                refusals(&refused)
            ));
        }
        if !explanation.remedies.is_empty() {
            sections.push(format!(
                "What would have to change:\n- {}\n",
                join_escaped(&explanation.remedies, "\n- ")
            ));
        }
    }
    sections.insert(0, join_escaped(&lines, "\n") + "\n");
    sections.join("\n")
}

fn join_escaped(lines: &[String], separator: &str) -> String {
    lines.iter().map(|line| escape(line)).collect::<Vec<_>>().join(separator)
}

/// Says what the scheduler decided, unless that is the node to which the pod is bound.
fn outcome(explanation: &Explanation, bound: Option<&String>) -> impl Iterator<Item = String> {
    let Explanation { node, message, nominated_node, victims, .. } = explanation;
    let lines = [
        node.as_ref()
            .filter(|node| Some(*node) != bound)
            .map(|node| format!("The scheduler would choose node {node}.")),
        (!message.is_empty()).then(|| format!("Reason: {message}")),
        nominated_node.as_ref().map(|node| format!("Nominated node: {node}")),
        (!victims.is_empty()).then(|| format!("Victims of preemption: {}", victims.join(", "))),
    ];
    lines.into_iter().flatten()
}

/// A table of the best nodes with the weighted score of each plugin.
fn scores(nodes: &[&NodeExplanation]) -> String {
    let best = &nodes[..nodes.len().min(NODES_SHOWN)];
    let plugins: BTreeSet<&str> =
        best.iter().flat_map(|node| node.scores.keys()).map(String::as_str).collect();
    let mut rows =
        vec![["NODE", "TOTAL"].iter().chain(&plugins).map(ToString::to_string).collect()];
    for node in best {
        let scores =
            plugins.iter().map(|plugin| node.scores.get(*plugin).unwrap_or(&0).to_string());
        rows.push([node.name.clone(), node.total.to_string()].into_iter().chain(scores).collect());
    }
    output::columns(&rows)
}

/// A table of the refused nodes, grouped by filter and reason.
fn refusals(nodes: &[&NodeExplanation]) -> String {
    let mut groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        groups
            .entry((node.refused_by.clone().unwrap_or_default(), node.reasons.join(", ")))
            .or_default()
            .push(&node.name);
    }
    let mut rows = vec![["FILTER", "REASON", "NODES"].map(String::from).to_vec()];
    for ((filter, reason), names) in groups {
        let (shown, rest) = names.split_at(names.len().min(NODES_SHOWN));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        rows.push(vec![filter, reason, shown.join(", ") + &more]);
    }
    output::columns(&rows)
}
