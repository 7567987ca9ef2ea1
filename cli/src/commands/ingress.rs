//! `rutter ingress`: the program of the ingress proxy's pod.
use crate::failure::{Failure, Output};
use crate::output;
use node_ingress::program;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct Ingress {
    /// The proxy that serves the routing table.
    #[arg(long, value_name = "PROXY", default_value = "builtin", value_parser = program::PROXIES)]
    with: String,
    /// Copy this program and its libraries into a new directory and exit, so that it can run in
    /// another image.
    #[arg(long, value_name = "DIR", conflicts_with = "with")]
    install: Option<PathBuf>,
}

pub(crate) async fn run(flags: &Ingress, output: Output) -> Result<(), Failure> {
    let Some(dir) = &flags.install else {
        let next = "the cluster runs this command itself while an Ingress exists, see \
            docs/guides/parts/ingress.md";
        return program::run(&flags.with, Box::pin(crate::program::stopped()))
            .await
            .map_err(|error| Failure::new(error, next));
    };
    std::env::current_exe()
        .and_then(|binary| node_linux::image::builtin::install(dir, &binary))
        .map_err(|error| {
            Failure::new(
                format!("cannot install into {}: {error}", dir.display()),
                "name a new directory on a writable disk",
            )
        })?;
    output::print(output, &json!({"installed": dir.to_string_lossy()}), |_| {
        format!("installed in {}\n", dir.display())
    });
    Ok(())
}
