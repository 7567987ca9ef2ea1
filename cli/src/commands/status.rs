//! `rutter status`: the leader, the health and state hash of each member, the sessions of the
//! nodes, and the parts.
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::{operator, output};
use control::member_protocol::ClusterStatus;
use serde_json::json;

pub(crate) async fn run(cluster: &ClusterFlags, output: Output) -> Result<(), Failure> {
    let status = operator::status(&cluster.target()?).await?;
    output::print(output, &json!(status), |_| status_text(&status));
    Ok(())
}

fn status_text(status: &ClusterStatus) -> String {
    let known =
        |value: Option<u64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
    let mut rows = vec![
        ["NAME", "ROLE", "PID", "HEALTH", "INDEX", "REVISION", "HASH"].map(str::to_owned).to_vec(),
    ];
    rows.extend(status.members.iter().map(|member| {
        let hash = match (&member.hash, member.hash_revision) {
            (Some(hash), Some(revision)) => format!("{hash} at revision {revision}"),
            _ => "-".into(),
        };
        let (name, role, health) =
            (member.name.clone(), member.role.clone(), member.health.to_string());
        vec![
            name,
            role,
            known(member.pid.map(u64::from)),
            health,
            known(member.applied_index),
            known(member.revision),
            hash,
        ]
    }));
    let mut nodes = vec![vec!["NODE".to_owned(), "SESSION".to_owned()]];
    nodes.extend(status.nodes.iter().map(|node| {
        let session = node
            .session
            .as_ref()
            .map_or_else(|| "none".into(), |session| format!("since {}", session.since));
        vec![node.name.clone(), session]
    }));
    let mut parts = vec![vec!["PART".to_owned(), "IMPLEMENTATION".to_owned()]];
    parts.extend(status.parts.iter().map(|(part, choice)| vec![part.clone(), choice.clone()]));
    let leader = status.leader.as_deref().unwrap_or("none");
    let head = format!("cluster {}, leader {leader}, revision {}", status.cluster, status.revision);
    format!("{head}\n\n{}", [rows, nodes, parts].map(|table| output::columns(&table)).join("\n"))
}
