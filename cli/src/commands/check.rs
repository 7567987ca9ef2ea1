//! `rutter check`: gives manifests to the API server of a test cluster, and reports its refusals
//! with their files and lines.
//!
//! The command has no rules of its own. Its work is to send the objects as a deployment would, so
//! that the server refuses nothing that a real one would accept: `order` puts each object after
//! those that it needs, and `checker` supplies what every cluster has.
mod checker;
mod concealed;
mod order;
mod report;
mod requests;

use crate::failure::{EXIT_DEGRADED, EXIT_USAGE, Failure, Output};
use crate::flags::scope::valid_name;
use crate::manifests::{self, Depth, is_standard_input};
use crate::{origin, output};
use checker::{CheckOptions, Checker};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(crate) struct CheckFlags {
    /// Files, directories with .yaml, .yml and .json files at any depth, or - for standard input.
    #[arg(required = true, value_name = "FILES")]
    files: Vec<PathBuf>,
    /// What exists already: earlier manifests, definitions or policies, or else one recording.
    /// The name of an export must end with .gz.
    #[arg(long, value_name = "PATH")]
    from: Vec<PathBuf>,
    /// The namespace of the objects that name none.
    #[arg(short, long, default_value = "default", value_parser = valid_name)]
    namespace: String,
    /// Skip the objects whose schema is missing, or belongs to an aggregated server.
    #[arg(long)]
    ignore_unknown_kinds: bool,
    /// Also exit with 5 if there are only warnings.
    #[arg(long)]
    warnings_as_errors: bool,
}

pub(crate) async fn run(flags: &CheckFlags, output: Output) -> Result<(), Failure> {
    let usage = |what, next| Failure::new(what, next).with_code(EXIT_USAGE);
    if flags.files.iter().chain(&flags.from).filter(|path| is_standard_input(path)).count() > 1 {
        return Err(usage("standard input is named twice", "save one of the two in a file"));
    }
    let (logs, earlier): (Vec<_>, Vec<_>) =
        flags.from.iter().cloned().partition(|path| origin::has_log(path));
    let origin = match logs.as_slice() {
        [] => None,
        [path] => Some(origin::read(path, output).await?),
        _ => return Err(usage("--from names several logs", "name one of them")),
    };
    let manifests = manifests::read(&flags.files, Depth::Visible)?;
    if manifests.objects.is_empty() && manifests.malformed.is_empty() {
        return Err(Failure::new("the files have no objects", "name a manifest"));
    }
    let mut earlier_objects = Vec::new();
    for path in earlier {
        let objects = manifests::read_objects(std::slice::from_ref(&path), Depth::Visible)?;
        if objects.is_empty() {
            let what = format!("{} has no objects", path.display());
            return Err(Failure::new(what, "give --from manifests or a recording"));
        }
        earlier_objects.extend(objects);
    }

    let options = CheckOptions {
        origin,
        namespace: flags.namespace.clone(),
        ignores_unknown_kinds: flags.ignore_unknown_kinds,
    };
    // Expressions need the stack of the runtime's threads.
    let checking = rt::spawn("check", async move {
        Checker::start(options).await?.check(&earlier_objects, &manifests).await
    });
    let ended = |_| Failure::new("the check has ended early", "report this, with the manifests");
    let report = checking.await.map_err(ended)??;

    output::print(output, &json!(report), |_| report.text());
    if report.errors > 0 || (flags.warnings_as_errors && report.warnings > 0) {
        return Err(Failure::new("", "").with_code(EXIT_DEGRADED));
    }
    if report.unchecked > 0 {
        return Err(Failure::incomplete(
            format!("objects that were not fully checked: {}", report.unchecked),
            "leave them out, or add --ignore-unknown-kinds for those without a known schema",
        ));
    }
    Ok(())
}
