//! `rutter down`: stops a cluster with its pods, and with `--delete` removes all of it.
use crate::directory::entries;
use crate::failure::{Failure, Output};
use crate::flags::cluster::{check_default_dir, remove_stale_registrations, running_dirs};
use crate::named::container::ClusterContainer;
use crate::named::{self, ClusterPhase, NamedCluster, background, context, unwritable, valid_name};
use crate::os::machine;
use crate::output;
use api::format::shell;
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Down {
    /// The name of the cluster. Default: the only cluster that `rutter clusters` lists.
    #[arg(long, value_parser = valid_name)]
    name: Option<String>,
    /// The directory of a `rutter up` that has no name.
    #[arg(long, conflicts_with_all = ["name", "delete"])]
    dir: Option<PathBuf>,
    /// Also remove its history, its volumes, its images and its context. Nothing brings them back.
    #[arg(long)]
    delete: bool,
}

pub(crate) async fn run(flags: &Down, output: Output) -> Result<(), Failure> {
    let name = match (&flags.name, &flags.dir) {
        (Some(name), _) => name.clone(),
        (None, Some(dir)) => return stop_unnamed(dir, output).await,
        (None, None) => match (NamedCluster::all()?.as_slice(), unnamed_dirs().as_slice()) {
            ([only], []) => only.name.clone(),
            ([], [only]) if !flags.delete => return stop_unnamed(only, output).await,
            ([], _) if flags.delete => {
                let next = "stop any other with `rutter down --dir`, and remove its directory";
                return Err(Failure::new("this user has no named cluster", next));
            }
            ([], []) => return Err(Failure::new("no cluster runs", "`rutter up` starts one")),
            _ => {
                let next = "choose one of `rutter clusters` with --name or --dir";
                return Err(Failure::new("there are several clusters", next));
            }
        },
    };
    if !flags.delete {
        return stop_named(&name, output).await;
    }

    let dir = existing_dir(&name)?;
    let _turn = named::take_turn(&dir)?;
    delete(&dir).await?;
    let result = json!({"event": "deleted", "name": name});
    output::print(output, &result, |_| format!("The cluster {name} is deleted.\n"));
    Ok(())
}

pub(crate) async fn stop_named(name: &str, output: Output) -> Result<(), Failure> {
    let dir = existing_dir(name)?;
    let _turn = named::take_turn(&dir)?;
    stop(&dir).await?;
    let up = shell::Command::new("rutter up --detach --name").word(name);
    output::print(output, &json!({"event": "stopped", "name": name}), |_| {
        format!("The cluster {name} and its pods are stopped. `{up}` resumes it.\n")
    });
    Ok(())
}

/// Stops the cluster of a directory, and removes its pods or its container.
pub(crate) async fn stop(dir: &Path) -> Result<(), Failure> {
    background::stop(dir).await?;
    match NamedCluster::in_dir(dir)?.as_ref().and_then(ClusterContainer::of) {
        Some(container) => container.remove(),
        None => {
            machine::remove_pods(dir).await?;
            remove_stale_registrations();
            Ok(())
        }
    }
}

/// Removes a named cluster. The record goes last, so that a repetition finds what is left.
pub(crate) async fn delete(dir: &Path) -> Result<(), Failure> {
    let mut cluster = NamedCluster::in_dir(dir)?;
    // A full disk must not prevent the deletion that frees it.
    if let Some(cluster) = &mut cluster {
        cluster.record.phase = ClusterPhase::Deleting;
        if let Err(error) = cluster.save() {
            tracing::warn!(%error, "cannot note that the deletion has begun; continuing");
        }
    }
    stop(dir).await?;
    if let Some(cluster) = &cluster {
        ClusterContainer::of(cluster).map_or(Ok(()), ClusterContainer::remove_volume)?;
        context::remove(cluster)?;
    }

    let others = entries(dir)?.into_iter().filter(|path| !path.ends_with(named::RECORD));
    for path in others.chain([dir.to_owned()]) {
        machine::remove_tree(&path).map_err(|error| unwritable(&path, &error))?;
    }
    Ok(())
}

/// The directories of the running clusters that have no name.
pub(crate) fn unnamed_dirs() -> Vec<PathBuf> {
    running_dirs().into_iter().filter(|dir| !dir.join(named::RECORD).exists()).collect()
}

async fn stop_unnamed(dir: &Path, output: Output) -> Result<(), Failure> {
    check_default_dir(dir)?;
    if !dir.join("up.lock").exists() {
        let what = format!("{} is no directory of `rutter up`", dir.display());
        return Err(Failure::new(what, "`rutter clusters` lists the clusters"));
    }
    let _turn = named::take_turn(dir)?;
    stop(dir).await?;
    output::print(output, &json!({"event": "stopped", "dir": dir}), |_| {
        format!("The cluster in {} and its pods are stopped.\n", dir.display())
    });
    Ok(())
}

fn existing_dir(name: &str) -> Result<PathBuf, Failure> {
    let dir = named::dir_of(name)?;
    if !dir.is_dir() {
        let what = format!("this user has no cluster {name}");
        return Err(Failure::new(what, "`rutter clusters` lists the names"));
    }
    Ok(dir)
}
