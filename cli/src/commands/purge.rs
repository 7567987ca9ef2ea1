//! `rutter purge`: removes the shims, network namespaces, links, rules and mounts of one
//! directory's nodes. It keeps the directory itself and does not affect other clusters.
use crate::directory::folders;
use crate::failure::{Failure, Output};
use crate::output;
use node_linux::firewall::Firewall;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Purge {
    /// The directory of a stopped `rutter up`, `rutter node`, `rutter control` or
    /// `rutter cloud local`.
    #[arg(long, default_value = crate::flags::cluster::DEFAULT_DIR)]
    dir: PathBuf,
}

pub(crate) async fn run(flags: &Purge, output: Output) -> Result<(), Failure> {
    if !flags.dir.is_dir() {
        let what = format!("{}: no such directory", flags.dir.display());
        return Err(Failure::new(
            what,
            "set --dir to the directory of `rutter up` or `rutter node`",
        ));
    }
    crate::flags::cluster::check_default_dir(&flags.dir)?;
    let removed = purge(&flags.dir).await?;
    output::print(output, &json!({"removed": removed}), |result| {
        let removed: Vec<&str> =
            result["removed"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        if removed.is_empty() {
            "there were no pods; any links, rules and mounts of the nodes are removed\n".into()
        } else {
            format!("removed {}\n", removed.join(", "))
        }
    });
    Ok(())
}

/// Returns the names of the removed pods.
pub(crate) async fn purge(dir: &Path) -> Result<Vec<String>, Failure> {
    let mut removed = Vec::new();
    let _lock = crate::os::lock::lock(dir)?;
    let binary = std::env::current_exe().map_err(|error| {
        Failure::new(
            format!("cannot find the rutter executable: {error}"),
            "start it by its full path",
        )
    })?;
    let below = folders(&dir.join("nodes"))?;
    let nodes: Vec<PathBuf> = std::iter::once(dir.to_owned()).chain(below).collect();
    for node in &nodes {
        let purged = node_linux::agent::purge(node, &binary).await;
        removed.extend(purged.map_err(|error| {
            Failure::new(
                format!("{}: {error}", node.display()),
                "stop the node, and purge as the user who ran it",
            )
        })?);
    }
    close_member_ports(dir).await?;
    super::up::ranges::remove_private_address(dir).await?;
    nodes.iter().try_for_each(|node| require_no_foreign_mount(node))?;
    Ok(removed)
}

/// Removes the rules that a member which was killed has left in the machine's firewall.
async fn close_member_ports(dir: &Path) -> Result<(), Failure> {
    // A member may have been killed before it wrote any file, so each directory can be one's.
    if !node_linux::privileges::may_change_network() {
        return Ok(());
    }
    let removed = async { Firewall::of_member(dir)?.remove().await };
    removed.await.map_err(|error| Failure::new(error, "repair the firewall, and purge again"))
}

/// Fails if something is mounted in a local volume. People delete the directory after a purge, and
/// would then delete those files too. The mount may be their own, so it is left to them.
fn require_no_foreign_mount(node: &Path) -> Result<(), Failure> {
    let mounts = node_linux::volume::mounts_in_local_volumes(node)
        .map_err(|error| Failure::new(error, "purge as the user who ran the node"))?;
    if mounts.is_empty() {
        return Ok(());
    }
    let paths: BTreeSet<String> = mounts.iter().map(|path| path.display().to_string()).collect();
    let paths = Vec::from_iter(paths).join(", ");
    Err(Failure::new(
        format!("the pods are removed, but these are still mounted in volumes: {paths}"),
        "do not delete the directory yet; for the outermost path, run `mount --make-rslave PATH && \
         umount --lazy PATH` and purge again, because a plain umount can reach the host's mounts",
    ))
}
