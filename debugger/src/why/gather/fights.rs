//! Finds the writers that set a field back and forth. Each of them takes the object for its own,
//! so its readers get changing values, and the history fills up.
use crate::describe::{Author, NOISE};
use crate::limits::{
    WHY_CHANGES_MAX, WHY_FIGHT_PAUSE, WHY_FIGHT_WRITES, WHY_NAMES_MAX, WHY_RECENT_CHANGE,
    WHY_VERSIONS_MAX,
};
use crate::why::gather::case::Case;
use crate::why::gather::effect::{Effect, changed_fields};
use crate::why::gather::episodes::Period;
use crate::why::gather::evidence;
use crate::why::gather::finding::{Advice, Fight, ObjectState};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Caution;
use crate::why::gather::problem::Problem;
use api::typed::core_v1::{ConfigMap, Secret};
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{Authors, ChangeQuery, Scope};

/// Notes the fights over the examined objects, their inputs and the candidates. One that goes on
/// is the problem of an object that has no other.
pub(crate) fn examine(case: &mut Case<'_>) {
    let log = case.log;
    let diagnosis = &case.diagnosis;
    let examined = diagnosis.path.iter().take(1).cloned().chain(diagnosis.workloads());
    let is_input = |key: &&Key| matches!(&*key.resource, ConfigMap::RESOURCE | Secret::RESOURCE);
    let keys = (examined.map(|object| object.key.clone()))
        .chain(case.candidates.iter().map(|candidate| candidate.edit.key().clone()))
        .chain(diagnosis.related.keys().filter(is_input).cloned());

    for key in BTreeSet::from_iter(keys.take(2 * WHY_NAMES_MAX)) {
        let Some(fight) = over(log, &key) else { continue };
        if case.diagnosis.problem.is_some() || !goes_on(log, &fight) {
            case.cautions.push(Caution::Fought(key, fight));
            continue;
        }
        case.episode = Some(Period::since(log, fight.first.0, fight.first.1));
        case.diagnosis.findings.retain(|finding| {
            finding.key != key || !matches!(finding.state, ObjectState::Unremarkable)
        });
        case.diagnosis.report(&key, Problem::Fight, ObjectState::Fought(fight));
        case.diagnosis.advice = Some(Advice::ChooseOneWriter(key));
        case.candidates.clear();
        case.outside = evidence::of_outside(case);
    }
}

/// The objects of a namespace, or of the cluster, over which writers still fight.
pub(crate) fn all(log: LogReader<'_>, namespace: Option<&str>) -> Vec<(Key, Fight)> {
    let scope = namespace.map_or_else(Scope::default, Scope::namespace);
    let query = ChangeQuery {
        after: log.revision_at(log.past.now - WHY_FIGHT_PAUSE),
        authors: Authors::Clients,
        without_resources: NOISE,
        ..ChangeQuery::newest(scope, WHY_CHANGES_MAX)
    };
    let mut writers: BTreeMap<Key, BTreeSet<_>> = BTreeMap::new();
    // The limit only ends the search for older writes, so it is no omission.
    for change in log.search(query, &|change| Effect::of(&change.event) == Effect::Update).0 {
        let Author { user, program, .. } = Author::of(&change.command);
        writers.entry(change.event.object.key.clone()).or_default().insert((user, program));
    }
    let shared = writers.into_iter().filter(|(_, writers)| writers.len() > 1).take(WHY_NAMES_MAX);
    let fights = shared.filter_map(|(key, _)| over(log, &key).map(|fight| (key, fight)));
    fights.filter(|(_, fight)| goes_on(log, fight)).collect()
}

/// A person who tries a repair a few times is no fight, so one that counts as a problem is longer.
fn goes_on(log: LogReader<'_>, fight: &Fight) -> bool {
    fight.times >= 2 * WHY_FIGHT_WRITES && log.age(fight.last) < WHY_FIGHT_PAUSE
}

fn over(log: LogReader<'_>, key: &Key) -> Option<Fight> {
    let after = log.revision_at(log.past.now - WHY_RECENT_CHANGE);
    let query = ChangeQuery { after, ..ChangeQuery::newest(Scope::object(key), WHY_VERSIONS_MAX) };
    let mut writes: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for change in log.changes(query).filter(|change| Effect::of(&change.event) == Effect::Update) {
        let event = &change.event;
        for field in changed_fields(log, event.before.as_ref()?, &event.object) {
            let write = (Author::of(&change.command), (event.revision, event.time), field);
            writes.entry(write.2.path.to_string()).or_default().push(write);
        }
    }

    writes.into_iter().find_map(|(path, writes)| {
        let mut reverts = Vec::from_iter(writes.array_windows());
        reverts.retain(|[new, old]| new.0 != old.0 && new.2.new == old.2.old);
        let mut authors =
            Vec::from_iter(reverts.iter().copied().flatten().map(|one| one.0.clone()));
        authors.sort_by_cached_key(|author| (author.user.clone(), author.program.clone()));
        authors.dedup();
        let [_, (_, first, _)] = **reverts.last()?;
        let [(_, (_, last), _), _] = *reverts[0];
        let fight = Fight { path, times: reverts.len(), authors, first, last };
        (fight.times >= WHY_FIGHT_WRITES).then_some(fight)
    })
}
