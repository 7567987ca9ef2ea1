//! `rutter secrets`: changes and deletes the keys that encrypt Secrets.
use crate::client::ApiClient;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::operator;
use crate::output::{self, field};
use control::operator::request::OperatorRequest;
use serde_json::Value;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(250);
/// How long a command waits without progress.
const STALL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum SecretsCommand {
    /// Encrypts all Secrets with a new key.
    ///
    /// With --encryption-provider-config, the new key is the first one of that file. The members
    /// finish the work even if this command is interrupted.
    Rotate(ClusterFlags),
    /// Deletes the older keys, so that nobody can read the Secrets' versions from before the last
    /// rotation.
    Forget(ClusterFlags),
}

pub(crate) async fn run(command: &SecretsCommand, output: Output) -> Result<(), Failure> {
    match command {
        SecretsCommand::Rotate(cluster) => rotate(&cluster.target()?, output).await,
        SecretsCommand::Forget(cluster) => forget(&cluster.target()?, output).await,
    }
}

async fn rotate(target: &ApiClient, output: Output) -> Result<(), Failure> {
    let mut result = operator::call(target, &OperatorRequest::RotateKey).await?;
    let remaining = |progress: &Value| progress["remaining"].as_u64().unwrap_or(0);
    let progress = wait(
        target,
        &OperatorRequest::EncryptionProgress,
        "Secrets have an older key",
        remaining,
        output,
    )
    .await?;
    result["secrets"] = progress["secrets"].clone();

    output::print(output, &result, |result| {
        let secrets = field(result, "secrets");
        let key = field(result, "key");
        let mut text = format!("all {secrets} Secrets are encrypted with the key {key}\n");
        if result["new"] == false {
            text += "it was already in use: put a new key first in --encryption-provider-config\n";
        }
        if let Some(members) = names(&result["lacking"]) {
            text += &format!("not reached, and without the key so far: {members}\n");
        }
        text + "`rutter secrets forget` makes their older versions unreadable\n"
    });
    Ok(())
}

async fn forget(target: &ApiClient, output: Output) -> Result<(), Failure> {
    let mut result = operator::call(target, &OperatorRequest::ForgetKeys).await?;
    let holding = |holders: &Value| holders["holding"].as_array().map_or(0, Vec::len) as u64;
    let holders =
        wait(target, &OperatorRequest::KeyHolders, "members have an older key", holding, output);
    result["silent"] = holders.await?["silent"].clone();

    output::print(output, &result, |result| {
        let mut text = match names(&result["forgotten"]) {
            Some(keys) => format!("forgot the keys {keys}\n"),
            None => "there is no older key; `rutter secrets rotate` makes a new one\n".to_owned(),
        };
        if result["provided"] == true {
            text += "remove the older keys from --encryption-provider-config on each member\n";
        }
        text
    });
    let Some(members) = names(&result["silent"]) else { return Ok(()) };
    Err(Failure::incomplete(
        format!("these members were not reached, and have the older keys: {members}"),
        "start them, which makes them forget the keys, or destroy their disks",
    ))
}

/// Repeats `request` until `count` finds none of `what` in the response, which it returns.
async fn wait(
    target: &ApiClient,
    request: &OperatorRequest,
    what: &str,
    count: impl Fn(&Value) -> u64,
    output: Output,
) -> Result<Value, Failure> {
    let mut least = u64::MAX;
    let mut since = rt::now();
    loop {
        let failure = match operator::call(target, request).await {
            Ok(response) if count(&response) == 0 => return Ok(response),
            Ok(response) => {
                let left = count(&response);
                if left < least {
                    least = left;
                    since = rt::now();
                    if output == Output::Text {
                        eprintln!("{left} {what}");
                    }
                }
                format!("{left} {what}")
            }
            // The member may be restarting.
            Err(failure) => failure.what,
        };
        if rt::now().since(since) > STALL_MAX {
            return Err(Failure::new(failure, "the members keep trying: see `rutter status`"));
        }
        rt::sleep(POLL).await;
    }
}

/// Joins a list of names; `None` if it is empty.
fn names(list: &Value) -> Option<String> {
    let names: Vec<_> = list.as_array()?.iter().filter_map(Value::as_str).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
