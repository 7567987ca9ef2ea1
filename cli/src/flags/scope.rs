//! The flags of the debugger's commands that select a cluster and a namespace, as kubectl's do.
use crate::client::{ApiClient, Connection};
use crate::failure::Failure;
use crate::flags::cluster::ClusterFlags;
use crate::kubeconfig;
use api::history::API_VERSION;
use api::validation::names;

#[derive(Debug, clap::Args)]
pub(crate) struct ScopeFlags {
    /// The namespace. Default: that of the kubeconfig's context.
    #[arg(short, long, value_parser = valid_name)]
    pub(crate) namespace: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}

/// A connection to the API server that answers a command.
pub(crate) struct ScopedConnection {
    pub(crate) connection: Connection,
    pub(crate) namespace: String,
}

impl ScopeFlags {
    pub(crate) async fn connect(&self) -> Result<ScopedConnection, Failure> {
        let config = kubeconfig::log_in(&self.cluster.path()?)?;
        let connection = ApiClient::new(&config)?.connect().await?;
        let namespace = self.namespace.clone().unwrap_or(config.namespace);
        Ok(ScopedConnection { connection, namespace })
    }
}

impl ScopedConnection {
    /// Returns the path of a resource of `history.rutter.dev` in the namespace.
    pub(crate) fn path(&self, plural: &str) -> String {
        format!("/apis/{API_VERSION}/namespaces/{}/{plural}", self.namespace)
    }
}

fn valid_name(name: &str) -> Result<String, String> {
    names::subdomain(name).pop().map_or_else(|| Ok(name.into()), Err)
}
