//! `rutter status`: the leader, the health and state hash of each member, the sessions of the
//! nodes, the parts, and the problems. It fails if there is a problem.
use crate::client::ApiClient;
use crate::failure::{EXIT_DEGRADED, Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::{operator, output};
use control::member_protocol::{ClusterStatus, ProblemLine};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde_json::json;
use std::time::Duration;

/// How long the other members may take. Each of them waits for the member that is cut off.
const OTHER_MEMBERS_WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) async fn run(cluster: &ClusterFlags, output: Output) -> Result<(), Failure> {
    let status = status_of_majority(&cluster.target()?).await?;
    output::print(output, &json!(status), |_| status_text(&status));
    let Some(first) = status.problems.first() else { return Ok(()) };
    let what = format!("the cluster is degraded: {}", problem_text(first));
    Err(Failure::new(what, &first.remedy).with_code(EXIT_DEGRADED))
}

/// A member that is cut off cannot tell whether the others work, and a needless recovery would lose
/// their writes. So its status counts only if no other member of the kubeconfig has a leader.
async fn status_of_majority(target: &ApiClient) -> Result<ClusterStatus, Failure> {
    let first = operator::status(target).await?;
    if first.leader.is_some() {
        return Ok(first);
    }

    let ask = |member| rt::timeout(OTHER_MEMBERS_WAIT_MAX, operator::status(member));
    let mut answers: FuturesUnordered<_> = target.other_members().iter().map(ask).collect();
    while let Some(answer) = answers.next().await {
        // The first status already reports the members that fail or do not answer.
        if let Some(Ok(mut status)) = answer
            && status.leader.is_some()
        {
            let notice = "the first member that was asked has no leader, so this status is from \
                another member";
            status.notices.push(notice.to_owned());
            return Ok(status);
        }
    }
    Ok(first)
}

fn problem_text(problem: &ProblemLine) -> String {
    match &*problem.members {
        [] => problem.text.clone(),
        members => format!("{}: {}", members.join(", "), problem.text),
    }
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
        let name = member.name.clone();
        let role = member.role.clone();
        let health = member.health.to_string();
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
        let session = node.session.as_ref().map_or_else(
            || "none".into(),
            |session| format!("since {} with {}", session.since, session.member),
        );
        vec![node.name.clone(), session]
    }));
    let mut parts = vec![vec!["PART".to_owned(), "IMPLEMENTATION".to_owned()]];
    parts.extend(status.parts.iter().map(|(part, choice)| vec![part.clone(), choice.clone()]));
    let leader = status.leader.as_deref().unwrap_or("none");
    let head = format!("cluster {}, leader {leader}, revision {}", status.cluster, status.revision);
    let backup = status.backup.as_ref().map(|time| format!(", last backup {time}"));
    let head = head + &backup.unwrap_or_default();
    let tables = [rows, nodes, parts].map(|table| output::columns(&table)).join("\n");
    let notices = status.notices.iter().map(|notice| format!("\nNote: {notice}\n"));
    let problems = status.problems.iter().map(|problem| {
        format!("\nProblem: {}\n  What to do: {}\n", problem_text(problem), problem.remedy)
    });
    format!("{head}\n\n{tables}{}", notices.chain(problems).collect::<String>())
}
