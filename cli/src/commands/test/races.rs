//! `rutter test run --faults`: starts the search, and prints its progress and its report.
use super::flags::RunFlags;
use super::inputs;
use crate::escape::escape;
use crate::failure::{EXIT_DEGRADED, EXIT_UNCONFIRMED, Failure, Output};
use crate::{output, program};
use api::format::shell;
use futures::FutureExt as _;
use serde_json::json;
use std::time::Duration;
use testbed::REPEATS;
use testbed::races::{Fault, FaultFinding, Progress, SearchOptions, SearchReport, Verdict, search};

/// The differences that are shown of one finding, and of the runs without faults.
const DIFFERENCES_MAX: usize = 4;

pub(super) async fn run(flags: &RunFlags, controller: &str, output: Output) -> Result<(), Failure> {
    let options = SearchOptions {
        command: flags.command.clone(),
        controller: controller.into(),
        faults: flags.fault.clone(),
        ignore: flags.ignore.clone(),
        settle: flags.settle,
        quiet: flags.quiet,
        timeout: flags.timeout,
        parallel: flags.parallel.into(),
        keep: flags.keep.clone(),
        repeat_command,
    };
    let interrupted = program::stopped().map(|()| {
        Err(Failure::new("the search was interrupted", "use --fault to try single faults"))
    });
    let searching = async {
        let preparation = inputs::read(flags, output).await?;
        let notify = |progress: Progress<'_>| print_progress(progress, flags.settle, output);
        search(&options, &preparation, &notify).await.map_err(Failure::from)
    };
    let report = rt::race(interrupted, Box::pin(searching)).await?;
    output::print(output, &json!(report), |_| report_text(&report, flags.settle));
    exit_status(&report)
}

fn print_progress(progress: Progress<'_>, settle: Duration, output: Output) {
    let settle = settle.as_secs();
    match progress {
        Progress::Learning => {
            eprintln!("Running {REPEATS} times without faults.");
            eprintln!("One of these runs waits {settle} s for late writes.");
        }
        Progress::Pauses { pause, quiet } => eprintln!(
            "The controller pauses for {} s, so each run waits {} s for its end.",
            pause.as_secs(),
            quiet.as_secs()
        ),
        Progress::Disagreement { further_runs } => {
            eprintln!("They end differently. Running {further_runs} more times.");
        }
        Progress::NeverQuiet => {
            eprintln!("The writes do not stop, so each run takes the whole time of --settle.");
        }
        Progress::UnusedRule(rule) => {
            eprintln!("--ignore {rule} matches nothing in the runs without faults.");
        }
        Progress::Learned(report) => {
            print_first("These differ in each run, and are not compared", &report.not_compared);
            print_first("These differ in some runs, perhaps by a race", &report.unsteady);
            eprintln!("A run that ends differently takes over {settle} s, and is repeated.");
        }
        Progress::Tried { count, of } => eprintln!("Tried {count} of {of} faults."),
        Progress::Repeating(fault) => {
            eprintln!("{} has ended differently. Repeating it.", escape(&fault.to_string()));
        }
        Progress::Found(finding) if output == Output::Text => {
            output::write(output, &finding_text(finding));
        }
        // The report has it.
        Progress::Found(_) => {}
    }
}

fn print_first(title: &str, fields: &[String]) {
    if !fields.is_empty() {
        eprintln!("{title} ({} in all):", fields.len());
    }
    for field in fields.iter().take(DIFFERENCES_MAX) {
        eprintln!("  {}", escape(field));
    }
}

fn finding_text(finding: &FaultFinding) -> String {
    let indented = |write| format!("    {write}");
    let mut lines =
        vec![format!("{} has changed the result in all {REPEATS} runs:", finding.fault)];
    for symptom in finding.symptoms.iter().take(DIFFERENCES_MAX) {
        lines.push(format!("  {}", symptom.text));
        lines.extend(symptom.writes.iter().map(indented));
    }
    if let Some(more @ 1..) = finding.symptoms.len().checked_sub(DIFFERENCES_MAX) {
        lines.push(format!("  and {more} more"));
    }
    lines.push("  The controller's writes:".into());
    lines.extend(finding.around_fault.iter().map(indented));
    lines.push(format!(
        "  See all: {}",
        shell::Command::new("rutter log -A --all --dir").path(&finding.log)
    ));
    let text: String = lines.iter().map(|line| escape(line) + "\n").collect();
    format!("{text}  Repeat it: {}\n\n", finding.repeat)
}

fn report_text(report: &SearchReport, settle: Duration) -> String {
    let list = |title, names: &[String]| {
        if names.is_empty() { String::new() } else { format!("{title}: {}\n", names.join(" ")) }
    };
    let random = match report.not_compared.len() {
        0 => String::new(),
        count => format!("Fields that differ in each run, and were not compared: {count}\n"),
    };
    let written = Vec::from_iter(report.uncompared_writes.iter().map(|name| escape(name)));
    let mut unconfirmed = list("Ended differently in only some runs", &report.unconfirmed);
    for (fault, difference) in report.unconfirmed.iter().zip(&report.unconfirmed_differences) {
        unconfirmed += &format!("  {fault}: {}\n", escape(difference));
    }
    let mut patience = String::new();
    if !report.findings.is_empty() {
        patience = format!(
            "The operator had {} s after each run. If it retries later, raise --settle.\n",
            settle.as_secs()
        );
    }
    random
        + &list("Written by the controller, but not compared", &written)
        + &list("Not compared because of --ignore", &report.ignored)
        + &unconfirmed
        + &list("The controller did not make the request of", &report.not_reached)
        + &patience
        + &format!("Faults tried: {}. Findings: {}.\n", report.tried, report.findings.len())
}

fn exit_status(report: &SearchReport) -> Result<(), Failure> {
    match report.verdict() {
        Verdict::NothingInjected => {
            let next = "check that the command makes the controller act, and any --fault";
            Err(Failure::new("no fault was injected", next))
        }
        Verdict::Findings => Err(Failure::new("", "").with_code(EXIT_DEGRADED)),
        Verdict::Unconfirmed(fault) => {
            let next =
                format!("repeat it with --fault {fault}, and raise --settle on a busy machine");
            let failure = Failure::new("a fault has changed the result of some runs", next);
            Err(failure.with_code(EXIT_UNCONFIRMED))
        }
        Verdict::LeftOut(faults) => Err(Failure::incomplete(
            format!("these faults were not tried: {}", faults.join(" ")),
            "check that the command makes the controller send their requests",
        )),
        Verdict::Passed => Ok(()),
    }
}

/// This process's command line, for one fault.
fn repeat_command(fault: &Fault) -> String {
    let mut words = vec!["rutter".to_owned()];
    let mut given = std::env::args().skip(1);
    while let Some(word) = given.next().filter(|word| word != "--") {
        match word.as_str() {
            "--fault" => {
                given.next();
            }
            _ if word == "--faults" || word.starts_with("--fault=") => {}
            _ => words.push(word),
        }
    }
    let mut words = Vec::from_iter(words.iter().map(|word| shell::quote(word)));
    words.extend(["--fault".into(), shell::word(&fault.to_string()), "--".into()]);
    words.extend(given.map(|word| shell::quote(&word)));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_search_that_has_tried_all_and_found_nothing_succeeds() {
        let code = |unconfirmed: usize, left_out: usize, not_reached: usize| {
            let names = |count| vec!["lost:create:secrets:1".to_owned(); count];
            let report = SearchReport {
                tried: 3,
                unconfirmed: names(unconfirmed),
                left_out: names(left_out),
                not_reached: names(not_reached),
                ..SearchReport::default()
            };
            exit_status(&report).map_or_else(|failure| failure.code, |()| 0)
        };
        let codes = [code(0, 0, 0), code(0, 0, 1), code(0, 1, 1), code(1, 1, 1), code(0, 3, 3)];
        assert_eq!(codes, [0, 0, 6, 7, 1]);
    }
}
