//! `rutter completion` and `rutter manual`: shell completion and manual pages, both generated from
//! the flags.
use crate::failure::{Failure, Output};
use crate::output;
use clap_complete::Shell;
use serde_json::json;
use std::path::Path;

/// Prints the completion script of `command` for `shell`.
pub(crate) fn completion(mut command: clap::Command, shell: Shell, output: Output) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "rutter", &mut script);
    let script = String::from_utf8_lossy(&script);
    output::print(output, &json!({"script": script}), |_| script.to_string());
}

/// Writes a page for `command` and for each of its subcommands into `folder`.
pub(crate) fn pages(command: clap::Command, folder: &Path, output: Output) -> Result<(), Failure> {
    let shown = folder.display().to_string();
    std::fs::create_dir_all(folder)
        .and_then(|()| clap_mangen::generate_to(command, folder))
        .map_err(|error| {
            Failure::new(format!("{shown}: {error}"), "choose a writable directory")
        })?;
    output::print(output, &json!({"folder": shown}), |_| {
        format!("wrote the manual pages: man -l {shown}/rutter.1\n")
    });
    Ok(())
}
