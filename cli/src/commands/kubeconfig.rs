//! `rutter kubeconfig`: prints the administrator's kubeconfig, or merges it into the user's own.
mod user;

use crate::failure::{Failure, Output};
use crate::flags::cluster::{self, ClusterFlags};
use crate::own_kubeconfig::{self, yaml};
use crate::{kubeconfig, output};
use api::format::shell;
use client::KubeconfigFiles;
use serde_json::json;

#[derive(Debug, clap::Args)]
#[command(mut_arg("kubeconfig", |flag| flag.help("Kubeconfig to read. Default: that of the cluster \
    on this machine, or with --user $KUBECONFIG first")))]
pub(crate) struct Export {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Add the cluster to $KUBECONFIG or ~/.kube/config and make it the current context. Other
    /// contexts are kept.
    #[arg(long)]
    merge: bool,
    #[command(flatten)]
    other: user::UserFlags,
}

pub(crate) async fn run(flags: &Export, output: Output) -> Result<(), Failure> {
    if is_in_past() {
        return Err(Failure::new(
            "under `rutter asof`, no command gets a kubeconfig for the present",
            "use $KUBECONFIG for the past, or run this command without `rutter asof`",
        ));
    }
    if let Some(name) = &flags.other.user {
        return user::run(name, &flags.other, &flags.cluster, output).await;
    }

    let files = match flags.cluster.context {
        Some(_) => flags.cluster.files()?,
        None => KubeconfigFiles::named(
            flags.cluster.named()?.map_or_else(cluster::local_kubeconfig, Ok)?,
        ),
    };
    let config = files.select(None)?.extract();
    if !flags.merge {
        output::print(output, &config, yaml);
        return Ok(());
    }
    let path = own_kubeconfig::path()?;
    let result = own_kubeconfig::edit(&path, |own| {
        let previous = own["current-context"].clone();
        own["current-context"] = own_kubeconfig::merge(own, config);
        json!({"file": path, "context": own["current-context"], "previous": previous})
    })?;
    output::print(output, &result, |result| {
        let context = result["context"].as_str().unwrap_or_default();
        let previous =
            result["previous"].as_str().filter(|previous| !["", context].contains(previous));
        let back =
            previous.map(|name| shell::Command::new("kubectl config use-context").word(name));
        let back = back.map(|command| format!(" `{command}` switches back."));
        format!(
            "The current context of {} is now {context}.{}\nIts certificate is valid for at most \
             30 days: merge again then.\n",
            path.display(),
            back.unwrap_or_default()
        )
    });
    Ok(())
}

/// Whether $KUBECONFIG names a past state, as it does under `rutter asof`.
fn is_in_past() -> bool {
    kubeconfig::from_environment().is_some_and(|files| {
        let config = files.select(None).map(|context| context.extract()).unwrap_or_default();
        config["clusters"][0]["cluster"]["server"].as_str().is_some_and(|it| it.contains("/asof/"))
    })
}
