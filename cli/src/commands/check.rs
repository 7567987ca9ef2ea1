//! `rutter check`: reads the manifests, and prints the problems that `testbed::check` finds.
use crate::escape::escape;
use crate::failure::{EXIT_DEGRADED, EXIT_USAGE, Failure, Output};
use crate::flags::scope::valid_name;
use crate::manifests::{self, Depth, KustomizeFlag, is_standard_input};
use crate::{local_time, origin, output};
use serde_json::json;
use std::path::PathBuf;
use testbed::check::{CheckOptions, CheckReport, Checked, Problem, Severity};

#[derive(Debug, clap::Args)]
pub(crate) struct CheckFlags {
    /// Files, directories with .yaml, .yml and .json files at any depth, or - for standard input.
    #[arg(required_unless_present_any = ["manifests_dir", "kustomizations"], value_name = "FILES")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    kustomize: KustomizeFlag,
    /// Instead of files: say what a new cluster does with this directory of manifests.
    #[arg(
        long,
        value_name = "DIR",
        conflicts_with_all = ["files", "kustomizations", "namespace", "ignore_unknown_kinds"]
    )]
    manifests_dir: Option<PathBuf>,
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
    let checked = read_checked(flags)?;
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
    let report = testbed::check::run(options, earlier_objects, checked).await?;

    output::print(output, &json!(report), |_| report_text(&report));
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

fn read_checked(flags: &CheckFlags) -> Result<Checked, Failure> {
    if let Some(directory) = &flags.manifests_dir {
        return Ok(Checked::Directory(directory.clone()));
    }
    let manifests = manifests::read(&flags.files, &flags.kustomize, Depth::Visible)?;
    if manifests.objects.is_empty() && manifests.malformed.is_empty() {
        return Err(Failure::new("the files have no objects", "name a manifest"));
    }
    Ok(Checked::Manifests(manifests))
}

/// Each problem has one line, in the form that compilers use and editors understand.
fn report_text(report: &CheckReport) -> String {
    let mut lines = Vec::from_iter(report.problems.iter().map(problem_text));
    lines.extend(report.skipped.iter().map(|sentence| local_time::localize(sentence)));
    let CheckReport { objects, errors, warnings, .. } = report;
    lines.push(format!("Objects checked: {objects}. Errors: {errors}. Warnings: {warnings}."));
    lines.iter().map(|line| escape(line) + "\n").collect()
}

fn problem_text(problem: &Problem) -> String {
    let severity = match problem.severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    };
    let mut subject = Vec::from_iter(problem.kind.iter().chain(&problem.name).cloned());
    subject.extend(problem.template.iter().map(|template| format!("of {template}")));
    let separator = if subject.is_empty() { "" } else { ": " };
    let message = problem.message.replace('\n', " ");
    let Problem { file, line, .. } = problem;
    format!("{file}:{line}: {severity}: {}{separator}{message}", subject.join(" "))
}
