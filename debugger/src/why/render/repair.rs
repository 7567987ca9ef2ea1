//! The repair with which an answer ends, and its alternatives.
use crate::describe::Author;
use crate::limits::WHY_SUMMARY_BYTES_MAX;
use crate::why::answer::{Repair, Verdict};
use crate::why::decide::Conclusion;
use crate::why::decide::repair::{Alternative, Remedy, RepairPlan};
use crate::why::gather::candidate::{Candidate, Rewriter};
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::repair_step::{RepairStep, WayBack};
use crate::why::gather::subject::{AskedAbout, ChainRepair, Gathered};
use crate::why::render::words::{condense, shorten};
use crate::why::render::{advice, evidence, steps};
use api::format::shell::Command;

const SECURITY_WARNING: &str = "Warning: the repair removes or changes a security control.";
const FORCE_REMARK: &str = "The repair also takes back later changes of the same field.";

pub(super) fn of(
    log: LogReader<'_>,
    gathered: &Gathered<'_>,
    conclusion: &Conclusion<'_>,
) -> Option<Repair> {
    let mut sentences = Vec::new();
    if let (AskedAbout::Object { case, .. }, Verdict::Tie) = (&gathered.subject, conclusion.verdict)
    {
        let changes = case.leading_changes();
        sentences.push(format!("This is a tie: no evidence tells these {changes} changes apart."));
    }
    if let AskedAbout::Object { case, .. } = &gathered.subject
        && let (Some(refusal), None) = (&case.question.refusal, &case.obstacle)
    {
        let refusal = shorten(&condense(refusal), 2 * WHY_SUMMARY_BYTES_MAX);
        sentences.push(format!(
            "Admission would refuse the repair now: {}.",
            refusal.trim_end_matches('.')
        ));
    }
    Some(match conclusion.remedy.as_ref()? {
        Remedy::TakeBack(plan) => of_plan(log, plan, conclusion, sentences),
        Remedy::Rewritten(candidate) => {
            sentences.extend(rewriter(log, candidate));
            Repair::advice(sentences.join(" "), Vec::new())
        }
        Remedy::Reverse(ChainRepair::TakeBack(way)) => {
            sentences.extend(way.side_effects.iter().map(|effect| steps::side_effect(log, effect)));
            sentences.push("To take it back".into());
            steps::repair(log, sentences.join(" "), &way.steps)
        }
        Remedy::Reverse(ChainRepair::BringBack(way)) => {
            steps::repair(log, bring_back(way), &way.steps)
        }
        Remedy::Reverse(ChainRepair::None(next)) | Remedy::Advise(next) => advice::of(log, next),
    })
}

fn of_plan(
    log: LogReader<'_>,
    plan: &RepairPlan,
    conclusion: &Conclusion<'_>,
    mut sentences: Vec<String>,
) -> Repair {
    let way = &plan.way;
    if plan.changes_security {
        sentences.insert(0, SECURITY_WARNING.into());
    }
    if way.steps.iter().any(|step| matches!(step, RepairStep::Undo { force: true, .. })) {
        sentences.push(FORCE_REMARK.into());
    }
    sentences.extend(way.side_effects.iter().map(|effect| steps::side_effect(log, effect)));
    let is_deletion =
        conclusion.causes.first().is_some_and(|cause| cause.edit.effect == Effect::Deletion);
    let last = match conclusion.verdict {
        Verdict::Tie => "To take back all of them",
        _ if is_deletion && sentences.is_empty() => bring_back(way),
        Verdict::Likely => "To try the repair",
        _ => "To repair it",
    };
    sentences.push(last.into());
    steps::repair(log, sentences.join(" "), &way.steps)
}

fn bring_back(way: &WayBack) -> &'static str {
    match way.steps.first() {
        Some(RepairStep::IssueNodeToken) => {
            "The machine is shut out. To let it join again, give its agent a new token"
        }
        Some(RepairStep::ShowHistory(_)) => {
            "A recording lacks the values of Secrets, so create it again from their source. To see \
             its history"
        }
        _ => "To bring it back",
    }
}

/// Says why an undo would not help, and what does.
fn rewriter(log: LogReader<'_>, candidate: &Candidate) -> Option<String> {
    let author = Author::of(&candidate.edit.change.command);
    let name = log.name(candidate.edit.key());
    Some(match candidate.rewriter.as_ref()? {
        Rewriter::GitOps(tool) => format!(
            "{tool} ({author}) writes {name} from a source outside the cluster, so an undo would \
             not last. Revert the change in Git"
        ),
        Rewriter::Program => format!(
            "{author} keeps {name} so, from a source that the log does not show, and an undo \
             would not last. Change that source, or stop that program"
        ),
        Rewriter::Data(key) => {
            let store = evidence::store(log, key);
            format!("An undo does not bring data back. Examine the data of {store}")
        }
    })
}

pub(super) fn alternative(log: LogReader<'_>, alternative: &Alternative<'_>) -> Repair {
    let (text, command) = match alternative {
        Alternative::Change(candidate) => return other_change(log, candidate),
        Alternative::MoreMemory(namespace) => (
            "The program may need more memory by itself. To see how its use develops",
            Command::new("kubectl top pods").namespace(namespace).flags(&["--containers"]).into(),
        ),
        Alternative::Outside(container) => (
            "Something that Rutter does not record, such as another server, the data or the load. \
             To look for it",
            advice::logs(container),
        ),
        Alternative::OutsideOrOld(namespace) => (
            "Something that Rutter does not record, or a mistake that the object has always had. \
             To read all warnings",
            Command::new("kubectl events").namespace(namespace).flags(&["--types=Warning"]).into(),
        ),
    };
    Repair::advice(text, vec![command])
}

fn other_change(log: LogReader<'_>, candidate: &Candidate) -> Repair {
    let edit = &candidate.edit;
    let author = Author::of(&edit.change.command);
    let change = format!("The change of {} by {author} fits too", log.name(edit.key()));
    match rewriter(log, candidate) {
        Some(rewriter) => Repair::advice(format!("{change}. {rewriter}"), Vec::new()),
        None => {
            let text = format!("{change}. To find out, take it back");
            steps::repair(log, text, &RepairPlan::of(candidate).way.steps)
        }
    }
}
