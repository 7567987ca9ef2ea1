//! `rutter retire`: takes a dead machine out of the cluster, and prints what to run on its
//! successor.
//!
//! The successor gets the same names, so the claims keep their volumes, which wait for their files.
use super::member::join_text;
use crate::client::ApiClient;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::consent::ConsentFlags;
use crate::{operator, output};
use api::format::shell;
use api::kinds::conditions::is_true;
use api::unstructured::{items, text};
use control::backup::volumes::node_of;
use control::member_protocol::{ClusterStatus, MemberHealth, MemberLine};
use control::operator::request::OperatorRequest;
use hyper::Method;
use pki::token::Role;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub(crate) struct Retire {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The machine's node or its member. The other is found by its name or its address, or can be
    /// named too.
    #[arg(value_name = "NAME", required = true, num_args = 1..=2)]
    names: Vec<String>,
    #[command(flatten)]
    consent: ConsentFlags,
}

struct Machine<'a> {
    member: Option<&'a MemberLine>,
    node: Option<&'a Value>,
}

pub(crate) async fn run(flags: &Retire, output: Output) -> Result<(), Failure> {
    flags.consent.check(output)?;
    let target = flags.cluster.target()?;
    let status = operator::status(&target).await?;
    if status.leader.is_none() {
        let next = "start the other members, or see `rutter help recover` if they are lost too";
        return Err(Failure::new("the cluster has no leader", next));
    }
    let mut connection = target.connect().await?;
    let nodes = connection.json(Method::GET, "/api/v1/nodes", None).await?;
    let volumes = connection.json(Method::GET, "/api/v1/persistentvolumes", None).await?;
    let machine = Machine::find(&flags.names, &status, items(&nodes, "items"))?;
    machine.require_dead()?;

    let member = machine.member.map(|member| member.name.as_str());
    let node = machine.node.map(name_of);
    let own = items(&volumes, "items").iter().filter(|one| node.is_some() && node_of(one) == node);
    let claims = own.map(|volume| &volume["spec"]["claimRef"]).filter(|claim| claim.is_object());
    let claims =
        claims.map(|claim| format!("{}/{}", text(claim, "namespace"), text(claim, "name")));
    let claims = Vec::from_iter(claims);
    let mut result =
        json!({"member": member, "node": node, "claims": claims, "lastBackup": status.backup});
    let plan = describe(member, node, &claims, status.backup.as_deref());
    if flags.consent.dry_run {
        output::print(output, &result, |_| format!("{plan}Nothing was changed.\n"));
        return Ok(());
    }
    if output == Output::Text {
        output::write(output, &plan);
    }
    if !flags.consent.yes {
        output::confirm("Retire the machine?")?;
    }

    retire(&target, member, node, &mut result).await?;
    output::print(output, &result, |result| next_steps(result, !claims.is_empty()));
    Ok(())
}

fn name_of(node: &Value) -> &str {
    text(node, "/metadata/name")
}

impl<'a> Machine<'a> {
    fn find(
        names: &[String],
        status: &'a ClusterStatus,
        nodes: &'a [Value],
    ) -> Result<Self, Failure> {
        let members = || status.members.iter();
        let is_known = |name: &&String| {
            members().any(|member| member.name == **name)
                || nodes.iter().any(|it| name_of(it) == *name)
        };
        if let Some(name) = names.iter().find(|name| !is_known(name)) {
            let what = format!("the cluster has no member and no node {name}");
            return Err(Failure::new(what, "`rutter status` lists them"));
        }

        let own_members = members().filter(|member| names.contains(&member.name));
        let own_nodes = nodes.iter().filter(|node| names.iter().any(|name| name == name_of(node)));
        let (Ok(member), Ok(node)) = (at_most_one(own_members), at_most_one(own_nodes)) else {
            let what = "a machine has one member and one node";
            return Err(Failure::new(what, "retire one machine after the other"));
        };
        // Several at one address are no machine of their own, as with `rutter up`.
        let beside_node = members().filter(|one| node.is_some_and(|node| share_address(one, node)));
        let beside_member =
            nodes.iter().filter(|one| member.is_some_and(|it| share_address(it, one)));
        Ok(Self {
            member: member.or(at_most_one(beside_node).unwrap_or_default()),
            node: node.or(at_most_one(beside_member).unwrap_or_default()),
        })
    }

    /// A machine that runs may have newer files than any backup.
    fn require_dead(&self) -> Result<(), Failure> {
        let member = self.member.filter(|member| member.health == MemberHealth::Healthy);
        let member = member.map(|member| format!("member {} answers", member.name));
        let node = self.node.filter(|node| is_true(node, "Ready"));
        let node = node.map(|node| format!("node {} is Ready", name_of(node)));
        let next = "make a backup, shut the machine down, and wait until its node is NotReady";
        member.or(node).map_or(Ok(()), |what| Err(Failure::new(what, next)))
    }
}

fn at_most_one<T>(mut all: impl Iterator<Item = T>) -> Result<Option<T>, ()> {
    let first = all.next();
    all.next().map_or(Ok(first), |_| Err(()))
}

fn share_address(member: &MemberLine, node: &Value) -> bool {
    let host = member.link.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
    items(node, "/status/addresses").iter().any(|entry| entry["address"].as_str() == host)
}

fn describe(
    member: Option<&str>,
    node: Option<&str>,
    claims: &[String],
    backup: Option<&str>,
) -> String {
    let mut lines = Vec::new();
    lines.extend(member.map(|name| format!("Member {name} is removed for good.")));
    lines.extend(node.map(|name| format!("Node {name} is deleted, and its pods start elsewhere.")));
    if !claims.is_empty() {
        lines.push(format!("These claims wait for its successor: {}.", claims.join(", ")));
        lines.push(match backup {
            Some(time) => format!("The last complete backup is of {time}."),
            None => "No complete backup has their files.".into(),
        });
    }
    lines.join("\n") + "\n"
}

/// Adds the tokens of the successor to `result`.
async fn retire(
    target: &ApiClient,
    member: Option<&str>,
    node: Option<&str>,
    result: &mut Value,
) -> Result<(), Failure> {
    let token = |role, node| OperatorRequest::CreateToken { role, valid_seconds: None, node };
    if let Some(name) = member {
        result["memberJoin"] = operator::call(target, &token(Role::Member, None)).await?;
        operator::call(target, &OperatorRequest::RemoveMember { name: name.into() }).await?;
    }
    if let Some(name) = node {
        let path = format!("/api/v1/nodes/{name}");
        target.connect().await?.json(Method::DELETE, &path, None).await?;
        result["nodeJoin"] = operator::call(target, &token(Role::Node, Some(name.into()))).await?;
    }
    // The list of members in the first token still has the retired one.
    let members = operator::call(target, &OperatorRequest::ListMembers).await?;
    let links = Value::from_iter(items(&members, "members").iter().map(|one| one["link"].clone()));
    if let Some(join) = result.get_mut("memberJoin") {
        join["members"] = links;
    }
    Ok(())
}

fn next_steps(result: &Value, has_claims: bool) -> String {
    let mut steps = String::from("\nOn the new machine, with its address for ADDR:\n\n");
    if let Some(name) = result["node"].as_str() {
        let join = &result["nodeJoin"];
        let members = Vec::from_iter(items(join, "members").iter().filter_map(Value::as_str));
        steps += &format!(
            "  (umask 077; echo {} >node-token)\n  \
             rutter node --name {} --dir NODE_DIR --join {} --token-file node-token\n",
            shell::quote(text(join, "token")),
            shell::word(name),
            shell::quote(&members.join(","))
        );
    }
    steps.extend(result["member"].as_str().map(|name| join_text(&result["memberJoin"], name)));
    if has_claims {
        steps += "\nMembers with --backup-to then give the volumes their files. Otherwise run\n\
            `rutter recover --volumes --from BACKUP`. To start a claim empty, delete it and its \
            pod.\n";
    }
    if result["member"].is_string() {
        steps += "\nIf others may have the old disk, run `rutter authority rotate`.\n";
    }
    steps
}
