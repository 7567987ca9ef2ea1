//! `rutter member`: lists, adds, removes and replaces members, and raises the cluster's format.
use crate::commands::up;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::operator;
use crate::output::{self, field};
use api::format::shell;
use control::operator::request::OperatorRequest;
use pki::token::Role;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum MemberCommand {
    /// Lists the members and their addresses.
    List(ClusterFlags),
    /// Creates a join token and prints the command to run on the new member's machine.
    Add(ClusterFlags),
    /// Removes a member permanently. A new member may reuse its name.
    Remove {
        #[command(flatten)]
        cluster: ClusterFlags,
        /// Name of the member.
        name: String,
    },
    /// Replaces a member whose disk is lost or damaged, in one membership change.
    ///
    /// A member of a running `rutter up` is replaced immediately. For other members, this prints
    /// the command to run on the new machine.
    Replace {
        #[command(flatten)]
        cluster: ClusterFlags,
        /// Name of the member.
        name: String,
        /// Replace the member even if it is healthy.
        #[arg(long)]
        force: bool,
    },
    /// Raises the cluster's format, after all members run this version.
    ///
    /// Until then, the previous version can return. Afterwards it cannot.
    Upgrade(ClusterFlags),
}

pub(crate) async fn run(command: &MemberCommand, output: Output) -> Result<(), Failure> {
    match command {
        MemberCommand::List(cluster) => {
            let members = operator::call(&cluster.target()?, &OperatorRequest::ListMembers).await?;
            output::print(output, &members, |members| {
                let mut rows =
                    vec![["NAME", "ID", "VOTER", "API", "LINK"].map(str::to_owned).to_vec()];
                let all = members["members"].as_array().into_iter().flatten();
                rows.extend(all.map(|member| {
                    ["name", "id", "voter", "api", "link"].map(|name| field(member, name)).to_vec()
                }));
                output::columns(&rows)
            });
        }
        MemberCommand::Add(cluster) => {
            let response = operator::call(
                &cluster.target()?,
                &OperatorRequest::CreateToken {
                    role: Role::Member,
                    valid_seconds: None,
                    node: None,
                },
            )
            .await?;
            output::print(output, &response, |response| {
                format!("On the new member's machine:\n\n{}", join_text(response, "NAME"))
            });
        }
        MemberCommand::Remove { cluster, name } => {
            let removed = operator::call(
                &cluster.target()?,
                &OperatorRequest::RemoveMember { name: name.clone() },
            )
            .await?;
            output::print(output, &removed, |_| {
                format!(
                    "removed member {name}; you can delete its directory\nIf others may have read \
                     that directory, run `rutter authority rotate`.\n"
                )
            });
        }
        MemberCommand::Replace { cluster, name, force } => {
            replace(cluster, name, *force, output).await?
        }
        MemberCommand::Upgrade(cluster) => upgrade(cluster, output).await?,
    }
    Ok(())
}

async fn upgrade(cluster: &ClusterFlags, output: Output) -> Result<(), Failure> {
    let target = cluster.target()?;
    let done = operator::call(&target, &OperatorRequest::RaiseFormat).await?;
    output::print(output, &done, |done| {
        let format = field(done, "format");
        let previous = field(done, "previousFormat");
        if format == previous {
            format!("the cluster already has format {format}\n")
        } else {
            format!("raised the cluster's format from {previous} to {format}\n")
        }
    });
    Ok(())
}

/// Timeout for the new member to become a voter.
const REPLACE_MAX: Duration = Duration::from_secs(90);

async fn replace(
    cluster: &ClusterFlags,
    name: &str,
    force: bool,
    output: Output,
) -> Result<(), Failure> {
    let target = cluster.target()?;
    let response =
        operator::call(&target, &OperatorRequest::ReplaceMember { name: name.to_string(), force })
            .await?;
    // The kubeconfig of `up` is in its data directory.
    let dir = cluster
        .files()?
        .first()
        .parent()
        .map(Path::to_owned)
        .filter(|dir| up::replace::is_supervised(dir, name));
    let Some(dir) = dir else {
        output::print(output, &response, |response| {
            format!(
                "Nothing has changed yet. On the machine of the new {name}, with an empty \
                 directory:\n\n{}\n\
                 When it has caught up, it replaces the old {name}, which then stops.\n",
                join_text(response, name)
            )
        });
        return Ok(());
    };
    up::replace::write_request(&dir, name, &field(&response, "token"))?;
    let began = rt::now();
    while rt::now().since(began) < REPLACE_MAX {
        rt::sleep(up::layout::POLL).await;
        // Requests may fail during the membership change.
        let Ok(members) = operator::call(&target, &OperatorRequest::ListMembers).await else {
            continue;
        };
        let all = members["members"].as_array().cloned().unwrap_or_default();
        let old = all.iter().any(|member| member["id"] == response["replacesId"]);
        let new = all.iter().find(|member| member["name"] == *name && member["voter"] == true);
        if let (false, Some(new)) = (old, new) {
            let done =
                json!({"replaced": name, "id": new["id"], "previousId": response["replacesId"]});
            output::print(output, &done, |_| {
                format!("replaced {name}: the new member is a voter\n")
            });
            return Ok(());
        }
    }
    Err(Failure::new(
        format!("the new {name} is not a voter after {} s", REPLACE_MAX.as_secs()),
        format!("see {}/{name}.log and `rutter status`", dir.display()),
    ))
}

/// The shell commands that join a new member.
pub(super) fn join_text(response: &Value, name: &str) -> String {
    let members: Vec<&str> =
        response["members"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let members = shell::quote(&members.join(","));
    let token = shell::quote(&field(response, "token"));
    let name = shell::word(name);
    let flags = response["settings"].as_object().into_iter().flatten();
    let flags = Vec::from_iter(flags.map(|(flag, _)| format!("--{flag}"))).join(", ");
    let shared = match flags.is_empty() {
        true => String::new(),
        false => format!("\nAdd these flags as the other members have them: {flags}.\n"),
    };
    // `echo` is a shell built-in, so the token does not appear in the process list.
    format!(
        "  (umask 077; echo {token} >token)\n  \
         rutter control --name {name} --dir DIR --api ADDR:6443 --link ADDR:6543 \\\n    --join \
         {members} --token-file token\n{shared}"
    )
}
