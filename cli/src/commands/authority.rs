//! `rutter authority`: rotates the cluster's certificate authority.
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::operator;
use crate::output::{self, field};
use control::operator::request::OperatorRequest;
use serde_json::Value;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum AuthorityCommand {
    /// Shows the authority and, during a rotation, the members and nodes that lack the new one.
    Status(ClusterFlags),
    /// Creates a new authority and gives it to all members and nodes. The old one stays trusted
    /// until `finish`.
    Rotate {
        #[command(flatten)]
        cluster: ClusterFlags,
        /// How long to wait until all have the new authority. The rotation continues afterwards.
        #[arg(long, default_value_t = 60)]
        wait_seconds: u64,
    },
    /// Ends the trust in the old authority, and in all certificates and tokens that it has issued.
    Finish {
        #[command(flatten)]
        cluster: ClusterFlags,
        /// Shut out the members and nodes that lack the new authority.
        #[arg(long)]
        force: bool,
        /// The new authority, as `rotate` has printed it. Refuse to finish with another one, which
        /// a holder of the old key could have installed.
        #[arg(long, value_name = "FINGERPRINT")]
        expect: Option<String>,
    },
}

pub(crate) async fn run(command: &AuthorityCommand, output: Output) -> Result<(), Failure> {
    match command {
        AuthorityCommand::Status(cluster) => {
            let status =
                operator::call(&cluster.target()?, &OperatorRequest::AuthorityStatus).await?;
            output::print(output, &status, status_text);
        }
        AuthorityCommand::Rotate { cluster, wait_seconds } => {
            let status = rotate(cluster, Duration::from_secs(*wait_seconds), output).await?;
            output::print(output, &status, status_text);
            // Without time to wait, the command is asked only to begin the rotation.
            if let Some(lacking) = lacking(&status).filter(|_| *wait_seconds > 0) {
                let what = format!("the new authority has not reached {lacking}");
                return Err(Failure::incomplete(
                    what,
                    "start them; `rutter authority status` follows it",
                ));
            }
        }
        AuthorityCommand::Finish { cluster, force, expect } => {
            let target = cluster.target()?;
            if expect.is_some() {
                check_authority(
                    &operator::call(&target, &OperatorRequest::AuthorityStatus).await?,
                    expect.as_deref(),
                )?;
            }
            let done =
                operator::call(&target, &OperatorRequest::FinishRotation { force: *force }).await?;
            check_authority(&done, expect.as_deref())?;
            output::print(output, &done, finished_text);
        }
    }
    Ok(())
}

fn check_authority(status: &Value, expected: Option<&str>) -> Result<(), Failure> {
    let found = field(status, "authority");
    match expected {
        Some(expected) if found != expected => Err(Failure::new(
            format!("the new authority is {found}, not {expected}"),
            "if nobody has rotated again, close the link port and recover from an earlier backup",
        )),
        _ => Ok(()),
    }
}

async fn rotate(cluster: &ClusterFlags, wait: Duration, output: Output) -> Result<Value, Failure> {
    let target = cluster.target()?;
    let began = rt::now();
    let mut status = operator::call(&target, &OperatorRequest::BeginRotation).await?;
    let mut shown = None;
    while let Some(lacking) = lacking(&status).filter(|_| rt::now().since(began) < wait) {
        if output == Output::Text && shown.as_ref() != Some(&lacking) {
            output::write(output, &format!("waiting for {lacking}\n"));
            shown = Some(lacking);
        }
        rt::sleep(POLL).await;
        // A request may fail while the leader changes.
        if let Ok(newer) = operator::call(&target, &OperatorRequest::AuthorityStatus).await {
            status = newer;
        }
    }
    Ok(status)
}

fn names<'a>(value: &'a Value, list: &str) -> Vec<&'a str> {
    value[list].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// The members and nodes without the new authority; `None` if there are none.
fn lacking(status: &Value) -> Option<String> {
    let parts = [("lackingMembers", "member"), ("lackingNodes", "node")].map(|(list, what)| {
        match names(status, list) {
            names if names.is_empty() => None,
            names if names.len() > 10 => Some(format!("{} {what}s", names.len())),
            names => Some(format!("{what}s {}", names.join(", "))),
        }
    });
    let backup = (status["lackingBackup"] == true).then(|| "the backup".to_owned());
    parts.into_iter().flatten().chain(backup).reduce(|some, more| format!("{some} and {more}"))
}

fn status_text(status: &Value) -> String {
    let authority = field(status, "authority");
    if status["rotating"] != true {
        return format!("authority {authority}; no rotation is in progress\n");
    }
    let progress = match lacking(status) {
        Some(lacking) => format!("It has not reached {lacking}."),
        None => "All members and nodes have it.".to_owned(),
    };
    format!(
        "The new authority {authority} replaces {}, which is still trusted.\n\
         Its key goes only to the members {}.\n{progress}\n\
         Replace copies of admin.kubeconfig, and restart pods that read their token or ca.crt only \
         once.\nThen run `rutter authority finish`.\n",
        field(status, "previous"),
        names(status, "members").join(", "),
    )
}

fn finished_text(done: &Value) -> String {
    let mut text = format!("Only the authority {} is trusted now.\n", field(done, "authority"));
    let shut_out = names(done, "shutOut");
    if !shut_out.is_empty() {
        text += &format!(
            "Shut out: {}. Replace such a member, and start such a node with a new token.\n",
            shut_out.join(", ")
        );
    }
    if shut_out.contains(&"the backup") {
        text += "Give the backup a new copy of admin.kubeconfig.\n";
    }
    text + "Take a new backup. If the old key was stolen, also run `rutter secrets rotate`.\n"
}
