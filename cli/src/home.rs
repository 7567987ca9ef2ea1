//! Finds the files of the cluster that a command talks to, if that is a `rutter up` of this user.
use crate::failure::Failure;
use crate::flags::cluster::{ClusterFlags, running_dirs};
use crate::kubeconfig;
use crate::named::NamedCluster;
use std::path::PathBuf;

/// Where a cluster has the directories of its nodes.
pub(crate) enum ClusterHome {
    Dir(PathBuf),
    /// Commands that need the files run inside the cluster's container.
    Container(Box<NamedCluster>),
}

impl ClusterHome {
    /// `None` for a cluster on other machines, or of another user.
    pub(crate) fn find(flags: &ClusterFlags) -> Result<Option<Self>, Failure> {
        let dir = match &flags.dir {
            Some(dir) => Some(dir.clone()),
            None => dir_of_context(flags)?,
        };
        let Some(dir) = dir else { return Ok(None) };
        Ok(Some(match NamedCluster::in_dir(&dir)? {
            Some(cluster) if cluster.record.engine.is_some() => Self::Container(Box::new(cluster)),
            _ => Self::Dir(dir),
        }))
    }
}

/// A context may have any name, but only one cluster has its certificate authority. Forks and
/// recovered copies share that, and have other ports.
fn dir_of_context(flags: &ClusterFlags) -> Result<Option<PathBuf>, Failure> {
    // A kubeconfig that cannot be read is no local cluster's, and the connection says why.
    let Ok(selected) = flags.files()?.select(None) else { return Ok(None) };
    let selected = selected.extract();
    // The files give all rights, so a context with the token of a limited user does not lead there.
    if !selected["users"][0]["user"]["client-certificate-data"].is_string() {
        return Ok(None);
    }
    let wanted = &selected["clusters"][0]["cluster"];

    let named = NamedCluster::all()?.into_iter().map(|cluster| cluster.dir);
    Ok(running_dirs().into_iter().chain(named).find(|dir| {
        let own = kubeconfig::KubeconfigFiles::named(dir.join("kubeconfig")).select(None);
        own.is_ok_and(|own| {
            let own = &own.extract()["clusters"][0]["cluster"];
            ["server", "certificate-authority-data"].iter().all(|field| own[field] == wanted[field])
        })
    }))
}
