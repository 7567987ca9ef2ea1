//! `rutter clusters`: lists the user's named clusters, and the running ones that have no name.
use super::down::unnamed_dirs;
use crate::failure::{Failure, Output};
use crate::kubeconfig;
use crate::named::container::ClusterContainer;
use crate::named::slot::{HTTP_OFFSET, HTTPS_OFFSET, REGISTRY_OFFSET};
use crate::named::{ClusterPhase, NamedCluster, background};
use crate::output::{self, field};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::Path;

/// The file in which the forwarder of a container lists its ports.
pub(crate) const FORWARDS: &str = "forwards.json";

/// One port of a load balancer.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PortForward {
    /// As `NAMESPACE/NAME`.
    pub(crate) service: String,
    pub(crate) port: u16,
    /// `None` if no port of localhost was free.
    pub(crate) local_port: Option<u16>,
}

pub(crate) fn run(output: Output) -> Result<(), Failure> {
    let mut rows = Vec::from_iter(NamedCluster::all()?.iter().map(describe));
    rows.extend(
        unnamed_dirs().iter().map(
            |dir| json!({"state": "running", "in": "host", "server": server(dir), "dir": dir}),
        ),
    );
    output::print(output, &json!({"clusters": rows}), |_| table(&rows));
    Ok(())
}

fn describe(cluster: &NamedCluster) -> Value {
    let record = &cluster.record;
    let has_process = background::is_running(&cluster.dir);
    let runs = ClusterContainer::of(cluster).map_or(Ok(has_process), ClusterContainer::is_running);
    let state = match (record.phase, &runs) {
        (ClusterPhase::Deleting, _) => "half deleted",
        (_, Err(_)) => "engine is down",
        (_, Ok(false)) => "stopped",
        (ClusterPhase::Starting, Ok(true)) => "starting",
        (ClusterPhase::Settled, Ok(true)) => "running",
    };

    let localhost = |offset: u16| format!("localhost:{}", cluster.api_port() + offset);
    let has_registry = record.arguments.iter().any(|word| word == "--local-registry");
    let ingress = [
        format!("http://{}", localhost(HTTP_OFFSET)),
        format!("https://{}", localhost(HTTPS_OFFSET)),
    ];
    // The file is missing until the forwarder has seen the Services.
    let forwards = std::fs::read(cluster.dir.join(FORWARDS)).ok().filter(|_| has_process);
    let forwards: Vec<PortForward> =
        forwards.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
    json!({
        "name": cluster.name, "state": state, "context": cluster.context(), "dir": cluster.dir,
        "in": record.engine.map_or("host", |engine| engine.program()),
        "server": server(&cluster.dir),
        "registry": has_registry.then(|| localhost(REGISTRY_OFFSET)),
        "ingress": record.engine.filter(|_| state == "running").map(|_| ingress),
        "loadBalancers": forwards,
    })
}

/// `None` before the cluster's first start has ended.
fn server(dir: &Path) -> Option<String> {
    kubeconfig::read(&dir.join("kubeconfig")).ok().map(|config| config.server)
}

fn table(clusters: &[Value]) -> String {
    if clusters.is_empty() {
        return "no clusters; `rutter up --name dev --detach` makes one\n".into();
    }
    let header = ["NAME", "STATE", "IN", "API", "REGISTRY", "ON LOCALHOST"];
    let mut rows = vec![Vec::from(header.map(String::from))];
    for cluster in clusters {
        let name = if cluster["name"].is_null() { "dir" } else { "name" };
        let mut row =
            Vec::from([name, "state", "in", "server", "registry"].map(|key| field(cluster, key)));
        let ingress = cluster["ingress"][0].as_str().map(|url| format!("Ingresses {url}"));
        let forwards = api::unstructured::items(cluster, "loadBalancers").iter().map(|forward| {
            let [service, port, local] =
                ["service", "port", "localPort"].map(|key| field(forward, key));
            format!("{service}:{port} localhost:{local}")
        });
        let addresses = Vec::from_iter(ingress.into_iter().chain(forwards));
        row.push(if addresses.is_empty() { "-".into() } else { addresses.join(", ") });
        rows.push(row);
    }
    output::columns(&rows)
}
