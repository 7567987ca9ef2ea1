//! `rutter asof WHEN -- COMMAND`: runs any Kubernetes client against a past state of the cluster.
//! The moment is first resolved to one revision, so that all of the client's requests see the same
//! state.
use crate::child;
use crate::failure::Failure;
use crate::flags::cluster::ClusterFlags;
use crate::flags::scope::ScopedConnection;
use crate::flags::when::When;
use crate::kubeconfig;
use crate::stopped::TemporaryFile;
use client::KubeconfigFiles;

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
    present.server = kubeconfig::without_as_of(&present.server).to_owned();
    let revision = flags.when.resolve(&mut ScopedConnection::open(present).await?).await?;
    let config = kubeconfig::as_of(&files, &revision.to_string())?;
    drop(stopped);
    let file = TemporaryFile::new(&config.to_string())?;
    child::run(child::command(&flags.command).env("KUBECONFIG", &file.0)).await
}
