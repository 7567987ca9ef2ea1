//! `rutter asof WHEN -- COMMAND`: runs any Kubernetes client against a past state of the cluster.
//! The moment is first resolved to one revision, so that all of the client's requests see the same
//! state. The client's kubeconfig names a proxy in this process, and has none of the user's
//! credentials.
mod proxy;

use crate::child;
use crate::client::ApiClient;
use crate::failure::Failure;
use crate::flags::cluster::ClusterFlags;
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use crate::kubeconfig;
use client::KubeconfigFiles;
use loopback::{LoopbackListener, TemporaryFile};
use proxy::PastProxy;
use serde_json::json;

/// With these variables, a client may use the present cluster in spite of its kubeconfig.
const OTHER_SERVERS: [&str; 4] = [
    "KUBERNETES_SERVICE_HOST",
    "KUBERNETES_SERVICE_PORT",
    "KUBERNETES_MASTER",
    "HELM_KUBEAPISERVER",
];

#[derive(Debug, clap::Args)]
pub(crate) struct AsOf {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// A revision (48123), an age (15m, 1h30m, 2d), a time (14:02, 2026-12-18T14:02:11Z), now,
    /// yesterday, or a mark.
    #[arg(allow_hyphen_values = true)]
    when: When,
    /// The client and its arguments. It runs with $KUBECONFIG pointing at the past state.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs the command and ends this process with its exit code.
pub(crate) async fn run(flags: &AsOf) -> Result<(), Failure> {
    let stopped = flags.cluster.serve_if_stopped().await?;
    let files = match &stopped {
        Some(file) => KubeconfigFiles::named(&file.0),
        None => flags.cluster.files()?,
    };
    let mut present = kubeconfig::log_in(&files)?;
    present.server = without_as_of(&present.server).to_owned();
    let cluster = ApiClient::of_cluster(&present)?;
    let revision = flags.when.resolve(&mut ScopedConnection::open(present).await?).await?;

    let listener = LoopbackListener::bind().await.map_err(|error| {
        let next = "check that the loopback interface is up";
        Failure::new(format!("cannot listen on 127.0.0.1: {error}"), next)
    })?;
    // The context keeps its names and its namespace. It may have had no user.
    let mut config = files.select(None)?.extract();
    config["clusters"][0]["cluster"] = listener.cluster(&format!("/asof/{revision}"));
    let user = config["users"][0]["name"].as_str().unwrap_or("asof").to_owned();
    config["users"][0] = json!({"name": user, "user": listener.user()});
    config["contexts"][0]["context"]["user"] = user.into();
    drop(stopped);
    let file = TemporaryFile::new(&config.to_string())?;
    rt::spawn("asof proxy", listener.serve(move || PastProxy::handler(cluster.clone(), revision)));

    let mut command = child::command(&flags.command);
    command.env("KUBECONFIG", &file.0);
    for variable in OTHER_SERVERS {
        command.env_remove(variable);
    }
    child::run(&mut command).await
}

/// The server's URL without any `/asof/` suffix.
fn without_as_of(server: &str) -> &str {
    server.split("/asof/").next().unwrap_or(server).trim_end_matches('/')
}
