//! `rutter purge`: removes the shims, network namespaces, links, rules and mounts of one
//! directory's nodes. It keeps the directory itself and does not affect other clusters.
use crate::commands::up;
use crate::directory::folders;
use crate::failure::{Failure, Output};
use crate::output;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Purge {
    /// The directory of a stopped `rutter up`, `rutter node` or `rutter cloud local`.
    #[arg(long, default_value = crate::flags::cluster::DEFAULT_DIR)]
    dir: PathBuf,
}

pub(crate) async fn run(flags: &Purge, output: Output) -> Result<(), Failure> {
    let mut removed = Vec::new();
    if !flags.dir.is_dir() {
        let what = format!("{}: no such directory", flags.dir.display());
        return Err(Failure::new(
            what,
            "set --dir to the directory of `rutter up` or `rutter node`",
        ));
    }
    crate::flags::cluster::check_default_dir(&flags.dir)?;
    let _lock = up::lock::lock(&flags.dir)?;
    let binary = std::env::current_exe().map_err(|error| {
        Failure::new(
            format!("cannot find the rutter executable: {error}"),
            "start it by its full path",
        )
    })?;
    let below = folders(&flags.dir.join("nodes"))?;
    for node in std::iter::once(flags.dir.clone()).chain(below) {
        let purged = node_linux::agent::purge(&node, &binary).await;
        removed.extend(purged.map_err(|error| {
            Failure::new(
                format!("{}: {error}", node.display()),
                "stop the node, and purge as the user who ran it",
            )
        })?);
    }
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
