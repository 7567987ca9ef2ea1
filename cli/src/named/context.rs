//! The entries of a named cluster in the user's kubeconfig.
use super::NamedCluster;
use crate::failure::Failure;
use crate::kubeconfig::KubeconfigFiles;
use crate::own_kubeconfig::{self, LISTS};
use serde_json::Value;

/// Whether the user's kubeconfig has the context.
///
/// # Errors
/// If a context of another cluster has its name.
pub(crate) fn exists(cluster: &NamedCluster) -> Result<bool, Failure> {
    let path = &cluster.record.kubeconfig;
    match target(&own_kubeconfig::read(path)?, cluster) {
        Some(other) if other != cluster_entry(cluster) => Err(Failure::new(
            format!("{} has a context {} of another cluster", path.display(), cluster.context()),
            "choose another --name, or remove it with `kubectl config delete-context`",
        )),
        found => Ok(found.is_some()),
    }
}

/// Adds the context, or gives it the present credentials, and makes it the current one.
pub(crate) fn add(cluster: &NamedCluster) -> Result<(), Failure> {
    let config = entries(cluster)?;
    own_kubeconfig::edit(&cluster.record.kubeconfig, |own| {
        own["current-context"] = own_kubeconfig::merge(own, config);
    })
}

/// Gives the context the present credentials, unless the user has removed it.
pub(crate) fn renew(cluster: &NamedCluster) -> Result<(), Failure> {
    let config = entries(cluster)?;
    own_kubeconfig::edit(&cluster.record.kubeconfig, |own| {
        if target(own, cluster) == Some(cluster_entry(cluster)) {
            own_kubeconfig::merge(own, config);
        }
    })
}

pub(crate) fn remove(cluster: &NamedCluster) -> Result<(), Failure> {
    if !cluster.record.kubeconfig.exists() {
        return Ok(());
    }
    own_kubeconfig::edit(&cluster.record.kubeconfig, |own| {
        if target(own, cluster).is_some_and(|other| other != cluster_entry(cluster)) {
            return;
        }
        let names = [cluster_entry(cluster), cluster.context(), cluster.context()];
        for (list, name) in LISTS.into_iter().zip(names) {
            let entries = own[list].as_array_mut().expect("`edit` has checked the lists");
            entries.retain(|entry| entry["name"] != name);
        }
        if own["current-context"] == cluster.context() {
            own["current-context"] = "".into();
        }
    })
}

/// Tilt refuses a cluster as possibly one of production, unless the name of its entry begins like
/// that of a tool that Tilt knows (tilt-dev/clusterid: `ProductFromContext`). For k3d, it pushes to
/// the cluster's registry, and runs no program of that tool.
fn cluster_entry(cluster: &NamedCluster) -> String {
    format!("k3d-{}", cluster.context())
}

/// The cluster to which the context of this name leads.
fn target(own: &Value, cluster: &NamedCluster) -> Option<String> {
    let mut contexts = own["contexts"].as_array()?.iter();
    let context = contexts.find(|entry| entry["name"] == cluster.context())?;
    Some(context["context"]["cluster"].as_str().unwrap_or_default().to_owned())
}

/// The cluster's own kubeconfig, with the names that the user sees.
fn entries(cluster: &NamedCluster) -> Result<Value, Failure> {
    let mut config = KubeconfigFiles::named(cluster.dir.join("kubeconfig")).select(None)?.extract();
    config["current-context"] = cluster.context().into();
    config["contexts"][0]["name"] = cluster.context().into();
    config["contexts"][0]["context"]["cluster"] = cluster_entry(cluster).into();
    config["clusters"][0]["name"] = cluster_entry(cluster).into();
    Ok(config)
}
