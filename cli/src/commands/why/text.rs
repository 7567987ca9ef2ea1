//! Prints an explanation: first what is wrong and why, then the evidence, and last the commands.
use super::scheduling;
use crate::escape::escape;
use crate::local_time;
use api::format::shell::Command;
use debugger::why::answer::{
    Cause, Certainty, ChangeSummary, Evidence, Explanation, Finding, Repair, Suspect, Verdict,
    Weight,
};
use model::revision::Millis;
use std::path::Path;

/// `remark` follows the first line. `recording` and `at` are those of the question.
pub(super) fn of(
    answer: &Explanation,
    remark: &str,
    recording: Option<&Path>,
    at: Option<&str>,
) -> String {
    let mut sections = vec![line("", &answer.headline) + remark, state(answer)];
    sections.extend(answer.scheduling.iter().flat_map(scheduling::sections));
    sections.push(suspects(answer));
    let outside = answer.outside.iter().filter(|item| !answer.headline.contains(&item.text));
    sections.push(titled("A cause outside the log:", outside.map(|item| evidence("  ", item))));
    if answer.verdict == Verdict::Unknown {
        sections.push(titled("Checked:", answer.checked.iter().map(|text| line("  ", text))));
    }
    sections.push(titled("Not examined:", answer.unseen.iter().map(|text| line("  ", text))));
    sections.push(history(answer));
    sections
        .push(answer.warnings.iter().chain(&answer.omissions).map(|text| line("", text)).collect());

    let alternatives = answer.alternatives.iter().map(|alternative| step("  ", alternative));
    let title =
        if answer.verdict == Verdict::Unknown { "What it may be:" } else { "What else it may be:" };
    sections.push(titled(title, alternatives));
    let is_repeated = |repair: &&Repair| {
        answer
            .alternatives
            .iter()
            .any(|other| !other.commands.is_empty() && other.commands == repair.commands)
    };
    sections.extend(
        answer.repair.iter().filter(|repair| !is_repeated(repair)).map(|repair| step("", repair)),
    );
    let others = answer.others.iter().map(|finding| other_finding(finding, recording, at));
    sections.push(titled("Also unhealthy:", others));
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

pub(super) fn line(prefix: &str, text: &str) -> String {
    format!("{prefix}{}\n", escape(text))
}

fn state(answer: &Explanation) -> String {
    let findings = match &answer.findings[..] {
        [only] if answer.headline.contains(only.text.trim_end_matches('.')) => String::new(),
        all => all.iter().map(|finding| line("", &finding.text)).collect(),
    };
    findings
        + &titled("From the output:", answer.quoted_output.iter().map(|text| line("  | ", text)))
}

/// When the problem began, and how the failing object came to be.
fn history(answer: &Explanation) -> String {
    let mut text = String::new();
    if let Some(episode) = &answer.episode {
        text += &line("", &episode.text);
        text.extend(episode.ended_by.iter().map(|end| change("It ended after ", end)));
        if episode.until.is_some() {
            text += &format!("To explain it, add --at {}.\n", episode.example);
        }
    }
    if let Some(good) = answer.last_good.as_ref().filter(|_| !answer.suspects.is_empty()) {
        let started = format!("started at {} (revision {})", time(good.time), good.revision);
        text += &line("", &format!("The last good run, in {}, {started}.", good.pod));
    }
    let mut suspects = answer.suspects.iter().map(|suspect| suspect.change.revision);
    match &answer.causes[..] {
        [only] if suspects.any(|revision| revision == only.change.revision) => {}
        // The chain often ends at an innocent rollout, so it must not read as blame.
        chain @ [first, ..] if !answer.findings.is_empty() => {
            text += &line("", &format!("The history of {}:", first.change.object));
            text.extend(chain.iter().enumerate().map(cause));
        }
        chain => text.extend(chain.iter().enumerate().map(cause)),
    }
    text
}

fn suspects(answer: &Explanation) -> String {
    let Some(first) = answer.suspects.first() else { return String::new() };
    let title = match answer.verdict {
        Verdict::Healthy | Verdict::Progressing => "Recent changes that have reached it:",
        _ if first.confirmed => "The cause:",
        Verdict::Likely => "The likely cause, which is not proved:",
        Verdict::Tie => "No evidence tells these changes apart:",
        _ => "Changes that were examined:",
    };
    // The changes of one Helm upgrade or one apply are blamed together.
    let blamed = answer.suspects.iter().take_while(|suspect| match answer.verdict {
        Verdict::Likely => {
            suspect.change.revision == first.change.revision
                || (first.release.is_some() && suspect.release == first.release)
        }
        _ => (suspect.confirmed, suspect.tied) == (first.confirmed, first.tied),
    });
    let (blamed, others) = answer.suspects.split_at(blamed.count());
    let [blamed, others] = [blamed, others].map(|all| all.iter().map(|own| suspect(answer, own)));
    titled(title, blamed) + &titled("Other changes that were examined:", others)
}

fn suspect(answer: &Explanation, suspect: &Suspect) -> String {
    let mut text = change("  ", &suspect.change);
    if !suspect.reason.is_empty() {
        text += &line("      ", &suspect.reason);
    }
    text.extend(suspect.evidence.iter().map(|item| evidence("      ", item)));

    // Any other suspect is in the repair or among the alternatives, or should be left alone.
    let is_choice = match answer.verdict {
        Verdict::Healthy => true,
        Verdict::Confirmed => !suspect.confirmed,
        _ => false,
    };
    if is_choice && !suspect.command.is_empty() {
        text += "      To take it back:\n";
        text += &line("        ", &suspect.command);
    }
    text
}

fn evidence(indent: &str, item: &Evidence) -> String {
    let weight = match item.weight {
        Weight::Proof => "Proof",
        Weight::For => "For it",
        Weight::Against | Weight::RulesOut => "Against it",
    };
    line(&format!("{indent}{weight}: "), &item.text)
}

/// Each command has a line of its own, because a copy of that line must have no foreign text.
fn step(indent: &str, step: &Repair) -> String {
    let end = if step.commands.is_empty() { '.' } else { ':' };
    let mut text = line(indent, &format!("{}{end}", step.text));
    text.extend(step.commands.iter().map(|command| line(&format!("{indent}  "), command)));
    text
}

fn other_finding(finding: &Finding, recording: Option<&Path>, at: Option<&str>) -> String {
    let namespace = finding.namespace.as_deref().unwrap_or_default();
    let mut why = Command::new("rutter why").namespace(namespace).word(&finding.object);
    if let Some(at) = at {
        // An age needs no sign here, and a word must not look like a flag.
        why = why.flags(&["--at"]).word(at.trim_start_matches('-'));
    }
    if let Some(dir) = recording {
        why = why.flags(&["--dir"]).path(dir);
    }
    line("  ", &finding.text) + &line("    ", &why.to_string())
}

fn cause((position, cause): (usize, &Cause)) -> String {
    let link = match cause.certainty {
        _ if position == 0 => "",
        Certainty::Recorded | Certainty::Proved => "  because ",
        Certainty::Probable => "  probably because ",
    };
    change(link, &cause.change)
}

fn change(prefix: &str, change: &ChangeSummary) -> String {
    let ChangeSummary { revision, text, fields, .. } = change;
    let program = change.program.as_ref().filter(|program| !program.is_empty());
    let program = program.map(|program| format!(", {program}")).unwrap_or_default();
    let title =
        line(prefix, &format!("{text} (revision {revision}, {}{program})", time(change.time)));
    fields.iter().fold(title, |all, field| all + &line("      ", field))
}

/// Returns nothing if there are no lines.
fn titled(title: &str, lines: impl Iterator<Item = String>) -> String {
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("{title}\n{lines}") }
}

fn time(time: Millis) -> String {
    local_time::format(&time.rfc3339())
}
