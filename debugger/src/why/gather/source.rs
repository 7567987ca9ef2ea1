//! Follows a program's write to its source.
use crate::describe::Author;
use crate::limits::{WHY_DEPTH_MAX, WHY_OPERATOR_DELAY, WHY_SCRIPT_DELAY};
use crate::moment;
use crate::undo::gitops_tool;
use crate::why::gather::candidate::{Candidate, Rewriter, RouteNote};
use crate::why::gather::case::Case;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Caution;
use crate::why::gather::observation::{Strength, weaken};
use crate::why::gather::text::mentions;
use crate::why::gather::{chain, edit};
use api::server_side_apply::difference::FieldChange;
use model::revision::Revision;
use serde_json::Value;
use std::collections::BTreeSet;
use store::history::query::Scope;

/// Replaces each derived suspect by its source, and marks those that would be written again.
pub(crate) fn follow(case: &mut Case<'_>) {
    let log = case.log;
    let leading = case.leading().first().map(|candidate| candidate.strength());
    let mut open: Vec<_> = case.candidates.drain(..).rev().map(|found| (found, 0)).collect();
    while let Some((mut candidate, depth)) = open.pop() {
        if candidate.reversals.is_empty() || candidate.strength() > Strength::Supported {
            case.candidates.push(candidate);
            continue;
        }
        let edit = &candidate.edit;
        let is_followed =
            (depth > 0 || Some(candidate.strength()) == leading) && depth < WHY_DEPTH_MAX;
        let sources = if is_followed { sources(log, edit) } else { Vec::new() };
        let Some(first) = sources.first() else {
            candidate.rewriter = candidate.rewriter.take().or_else(|| rewriter(log, edit));
            case.candidates.push(candidate);
            continue;
        };

        case.cautions.push(Caution::Derived {
            author: Author::of(&edit.change.command),
            object: edit.key().clone(),
            source: first.key().clone(),
            revision: edit.revision(),
        });
        for source in sources.into_iter().rev() {
            open.push((passed_on(source, &candidate), depth + 1));
        }
    }

    let mut seen = BTreeSet::new();
    case.candidates.sort_by_key(Candidate::strength);
    case.candidates.retain(|candidate| seen.insert(candidate.edit.revision()));
}

/// Gives a source the evidence about the write that a program has derived from it.
fn passed_on(source: Edit, derived: &Candidate) -> Candidate {
    let edit = &derived.edit;
    let mut evidence = derived.evidence.clone();
    // Without a copied value, only the order suggests that the program has followed this edit.
    if !has_copy(&source, edit) {
        weaken(&mut evidence);
    }
    let author = Author::of(&edit.change.command);
    let note =
        RouteNote::PassedOn { author, object: edit.key().clone(), revision: edit.revision() };
    let candidate = Candidate::new(source, derived.route.clone()).because(note);
    Candidate { evidence, follow_up: derived.follow_up.clone(), ..candidate }
}

/// Whether a program made the edit: a service account, or the creator of an object with an owner.
fn is_automatic(log: LogReader<'_>, edit: &Edit) -> bool {
    let command = &edit.change.command;
    let author = Author::of(command);
    let is_creator =
        || chain::creation(log, edit.object()).is_some_and(|it| Author::of(&it.command) == author);
    !edit.is_repair()
        && (command.actor.starts_with("system:serviceaccount:")
            || ["argocd", "-controller"].iter().any(|name| author.program.contains(name))
            || (edit.object().facet.controller().is_some() && is_creator()))
}

/// The edits of the owner, or of another object, that the program has passed on.
fn sources(log: LogReader<'_>, derived: &Edit) -> Vec<Edit> {
    if !is_automatic(log, derived) {
        return Vec::new();
    }
    let owner = log.controller(derived.object());
    let recent = moment::at_time(log.past, derived.time() - WHY_OPERATOR_DELAY).unwrap_or_default();
    let mut edits = match &owner {
        Some(owner) => {
            edit::between(log, Scope::object(&owner.key), Revision(0), derived.revision())
        }
        None => edit::between(
            log,
            Scope::namespace(&derived.key().namespace),
            recent,
            derived.revision(),
        ),
    };
    let is_custom = |edit: &Edit| {
        log.past.kinds.by_resource(&edit.key().resource).is_some_and(|it| it.custom())
    };
    edits.retain(|edit| {
        edit.effect == Effect::Update
            && edit.key() != derived.key()
            && !edit.changes_only(|path| path.starts_with("metadata"))
            && (owner.is_some()
                || (is_custom(edit) && edit.change.command.actor != derived.change.command.actor))
            && edit.is_in_effect(log)
    });

    if let Some(copied) = edits.iter().find(|edit| has_copy(edit, derived)) {
        return vec![copied.clone()];
    }
    // The program had passed on the earlier edits with its previous write.
    let own = edit::between(
        log,
        Scope::object(derived.key()),
        recent,
        Revision(derived.revision().0 - 1),
    );
    let previous = own.iter().find(|it| {
        it.change.command.actor == derived.change.command.actor && it.fields != derived.fields
    });
    let after = previous.map_or(recent, Edit::revision);
    edits.retain(|edit| owner.is_some() && edit.revision() > after);
    edits
}

fn has_copy(source: &Edit, derived: &Edit) -> bool {
    source.fields.iter().any(|from| derived.fields.iter().any(|to| is_copy(from, to)))
}

/// Whether the second field has the old and the new value of the first.
fn is_copy(from: &FieldChange, to: &FieldChange) -> bool {
    let text = |value: &Option<Value>| {
        value.as_ref().map(|it| it.as_str().map_or_else(|| it.to_string(), String::from))
    };
    let has = |whole, part| {
        text(whole).zip(text(part)).is_some_and(|(whole, part)| mentions(&whole, &part))
    };
    has(&to.new, &from.new)
        && !has(&to.old, &from.new)
        && (from.old.is_none() || has(&to.old, &from.old))
}

/// Who would write the edit again.
fn rewriter(log: LogReader<'_>, edit: &Edit) -> Option<Rewriter> {
    let author = Author::of(&edit.change.command);
    let is_automatic = is_automatic(log, edit);
    if is_automatic && let Some(tool) = gitops_tool(edit.object()) {
        return Some(Rewriter::GitOps(tool));
    }

    let all = edit::between(log, Scope::object(edit.key()), Revision(0), log.revision);
    let shares_field = |other: &&Edit| {
        edit.fields.iter().any(|own| other.fields.iter().any(|it| it.path == own.path))
    };
    let all: Vec<_> = all.iter().filter(shares_field).collect();
    let is_own = |other: &Edit| Author::of(&other.change.command) == author;
    let sets_back = |pair: &&[&Edit]| {
        let is_reversed = |it: &FieldChange| {
            pair[1].fields.iter().any(|other| other.path == it.path && other.old == it.new)
        };
        // A person may repeat a change, but not at once.
        let is_program = is_automatic || pair[0].time().since(pair[1].time()) <= WHY_SCRIPT_DELAY;
        is_program && is_own(pair[0]) && !is_own(pair[1]) && pair[0].fields.iter().any(is_reversed)
    };
    let times = all.windows(2).filter(sets_back).count();
    let is_kept = times > usize::from(!is_automatic)
        || (is_automatic && edit.object().facet.controller().is_some());
    is_kept.then_some(Rewriter::Program)
}
