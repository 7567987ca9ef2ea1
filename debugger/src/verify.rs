//! Makes the recorded decisions of the controllers and the scheduler again, and compares the
//! writes. In another version of the program, this shows what an upgrade would decide differently.
//!
//! The answers of webhooks and policies come from the command's note and writes.
//!
//! It checks only the decisions that the log has, so it does not find one that only the new version
//! would have made. It cannot repeat the leader's work that depends on more than the log: the
//! liveness of nodes and members, the signing of certificates, the rotation of keys, the creation
//! of the initial objects, the measurements for autoscalers, and the calls and scaling decisions
//! for a cloud provider.
use crate::describe::{self, VisibleField};
use crate::limits::{
    VERIFY_DIFFERENCES_MAX, VERIFY_FIELDS_MAX, VERIFY_KNOWN_MAX, VERIFY_VIEWS_MAX,
};
use crate::past::{Past, unreadable};
use api::server_side_apply::difference::difference;
use api::status::Status;
use api::typed::core_v1::Event;
use model::answers::Answers;
use model::command::{Change, Command, Outcome, Write};
use model::decision::Decision;
use model::revision::{Millis, Revision};
use reconciler::{Reconciler, origin};
use serde::Serialize;
use std::collections::BTreeMap;
use store::context::Context;
use store::view::View;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// The commands whose decisions were made again.
    pub commands: u64,
    /// Those of them that this version does not make.
    pub different: u64,
    /// The commands that were not checked, because their view or their controller is unknown.
    pub skipped: u64,
    /// The first of the different commands.
    pub differences: Vec<Difference>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Difference {
    /// The first revision of the command.
    pub revision: Revision,
    /// In milliseconds since the epoch.
    pub time: Millis,
    pub controller: String,
    /// Such as `pod/train-0`.
    pub object: String,
    pub namespace: String,
    /// Such as `spec.nodeName: n1 -> n4`. The recorded value comes first.
    pub text: String,
}

/// Checks the applied commands after the revision `after`. It reads objects regardless of
/// `past.access`, so it is only for a caller who has the log's files.
///
/// # Errors
/// 410 or 503 if the log cannot be read.
pub fn verify(past: Past<'_>, after: Revision) -> Result<Verification, Status> {
    verify_with(past, after, &mut Reconciler::builtin())
}

/// Returns each of `views`, by log index, that a command in the entry `index` may have read.
///
/// A command of format 2 names its view. One of format 1 records only the revision, and entries
/// without writes advance the time but not the revision.
pub fn views_read<'a>(
    views: &'a BTreeMap<u64, View>,
    command: &Command,
    index: u64,
) -> impl Iterator<Item = &'a View> + use<'a> {
    let read = command.read;
    // `views` may lack an entry without commands, which leaves the view as it was.
    let (end, count) = match command.read_index {
        0 => (index, usize::MAX),
        exact => (exact + 1, 1),
    };
    let earlier = views.range(..end).rev().take(count).map(|(_, view)| view);
    let reached = earlier.skip_while(move |view| view.revision() > read);
    reached.take_while(move |view| view.revision() == read)
}

/// Returns the writes of each command that `decide` makes on `views`, with the answers that
/// `command` has recorded. Its splices must be expanded.
pub fn decide_again<'a>(
    command: &Command,
    views: impl Iterator<Item = &'a View>,
    mut decide: impl FnMut(Context<'_>) -> Decision,
) -> Vec<Vec<Write>> {
    let recorded = Answers::of_command(command);
    let decisions = views.map(|view| match &recorded {
        Some((answers, now)) => decide(Context { answers, ..Context::at(view, *now) }),
        None => decide(Context::of(view)),
    });
    decisions.flat_map(|decision| decision.commands).map(|command| command.writes).collect()
}

fn verify_with(
    past: Past<'_>,
    after: Revision,
    reconcilers: &mut [Reconciler],
) -> Result<Verification, Status> {
    // The first commands have read earlier views.
    let start =
        Revision(after.0.saturating_sub(VERIFY_VIEWS_MAX as u64)).max(past.history.oldest());
    let mut replay = past.history.replay_before(start.next()).map_err(unreadable)?;
    let first = replay.state().view();
    let mut views = BTreeMap::from([(first.index(), first)]);
    // The commands of one decision follow each other closely.
    let mut known = BTreeMap::new();
    let mut result = Verification::default();

    while let Some(entry) = replay.step().map_err(unreadable)? {
        let index = entry.frame.index;
        let time = replay.state().view().time();
        for (mut command, outcome) in entry.commands.into_iter().zip(&entry.outcomes) {
            let Outcome::Done { first, objects, .. } = outcome else { continue };
            // The outcome of a retry has no objects.
            if *first <= after || objects.is_empty() || !is_decided(&command) {
                continue;
            }
            let is_known = views_read(&views, &command, index).next().is_some();
            let Some((reconciler, key)) = origin(&command.agent, reconcilers).filter(|_| is_known)
            else {
                result.skipped += 1;
                continue;
            };

            command.expand_splices(outcome);
            // Recorded answers are those of one command.
            let answered = Answers::of_command(&command).map(|_| command.id.0);
            let decision = (command.read, command.read_index, command.agent.clone(), answered);
            let drafts = known.entry(decision).or_insert_with(|| {
                let views = views_read(&views, &command, index);
                decide_again(&command, views, |context| reconciler.decide(context, &key))
            });
            result.commands += 1;
            if !drafts.iter().any(|draft| are_equal(draft, &command.writes)) {
                result.different += 1;
                if result.differences.len() < VERIFY_DIFFERENCES_MAX {
                    let (write, text) = compare(past, &command.writes, drafts);
                    result.differences.push(Difference {
                        revision: *first,
                        time,
                        controller: reconciler.name().into(),
                        object: describe::short_name(past.kinds, &write.key),
                        namespace: write.key.namespace.to_string(),
                        text,
                    });
                }
            }
            if known.len() > VERIFY_KNOWN_MAX {
                known.pop_first();
            }
        }
        views.insert(index, replay.state().view());
        if views.len() > VERIFY_VIEWS_MAX {
            views.pop_first();
        }
    }
    Ok(result)
}

/// Whether a reconciler has made the command. A client chooses its user agent, but not this actor.
fn is_decided(command: &Command) -> bool {
    let Some((name, _)) = command.agent.split_once(' ') else { return false };
    let is_scheduler = name == scheduler::NAME && &*command.actor == reconciler::SCHEDULER_ACTOR;
    is_scheduler || command.actor.strip_prefix("system:controller:") == Some(name)
}

fn are_equal(draft: &[Write], recorded: &[Write]) -> bool {
    draft.len() == recorded.len() && draft.iter().zip(recorded).all(|(a, b)| is_equal(a, b))
}

/// Facets are left out: another version may compute them differently from the same text.
fn is_equal(draft: &Write, recorded: &Write) -> bool {
    let has_change = match (&draft.change, &recorded.change) {
        (Change::Put(draft), Change::Put(recorded)) => draft.text == recorded.text,
        (draft, recorded) => draft == recorded,
    };
    has_change && draft.key == recorded.key && draft.condition == recorded.condition
}

/// Returns the first write in which the most similar draft differs, and how it differs.
fn compare<'a>(
    past: Past<'_>,
    recorded: &'a [Write],
    drafts: &'a [Vec<Write>],
) -> (&'a Write, String) {
    let find =
        |writes: &'a [Write], like: &Write| writes.iter().find(|write| write.key == like.key);
    let shared =
        |draft: &&'a Vec<Write>| recorded.iter().filter(|it| find(draft, it).is_some()).count();
    let draft = drafts.iter().max_by_key(shared).filter(|draft| shared(draft) > 0);
    let draft = draft.map_or(&[][..], Vec::as_slice);

    let differing =
        recorded.iter().filter(|it| !find(draft, it).is_some_and(|new| is_equal(new, it)));
    let Some(old) = differing.min_by_key(|write| &*write.key.resource == Event::RESOURCE) else {
        return match draft.iter().find(|write| find(recorded, write).is_none()) {
            Some(added) => (added, "would also be written".into()),
            None => (&recorded[0], "would be written in another order".into()),
        };
    };
    let text = match find(draft, old).map(|new| (&old.change, &new.change)) {
        None if old.change == Change::Delete => "would not be deleted".into(),
        None => "would not be written".into(),
        Some((Change::Put(before), Change::Put(after))) if before.text != after.text => {
            let [before, after] =
                [before, after].map(|body| model::json::value(&body.text).unwrap_or_default());
            let fields = difference(describe::schema(past.kinds, &old.key), &before, &after);
            let fields = fields.into_iter().take(VERIFY_FIELDS_MAX);
            fields
                .map(|it| VisibleField::new(&old.key, it).to_string())
                .collect::<Vec<_>>()
                .join("; ")
        }
        Some((Change::Put(_), Change::Delete)) => "would be deleted".into(),
        Some((Change::Delete, Change::Put(_))) => "would be changed, and not deleted".into(),
        Some(_) => "would be written under another condition".into(),
    };
    (old, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestCluster, objects};
    use controllers::framework::controller::Controller;
    use controllers::framework::objects::ObjectError;
    use model::object::Body;
    use model::object::key::Key;
    use std::time::Duration;

    /// The Deployment controller of a version that gives each ReplicaSet one more pod.
    fn generous(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
        let real = controllers::all().iter().find(|one| one.name == "deployment");
        let mut decision = (real.expect("it exists").decide)(context, key)?;
        for write in decision.commands.iter_mut().flat_map(|command| &mut command.writes) {
            if let (Change::Put(body), "replicasets.apps") =
                (&mut write.change, &*write.key.resource)
            {
                let mut set = model::json::value(&body.text).expect("JSON");
                set["spec"]["replicas"] =
                    (set["spec"]["replicas"].as_u64().expect("a count") + 1).into();
                *body = Body::new(&set, (*body.facet).clone()).expect("an object");
            }
        }
        Ok(decision)
    }

    #[test]
    fn only_the_decisions_of_a_changed_controller_differ() {
        let mut cluster = TestCluster::new(2);
        cluster.apply("alice", "kubectl", objects::deployment("default", "old", 1));
        cluster.advance(Duration::from_mins(1));
        // A client cannot pose as a controller.
        let agent = "deployment deployments.apps/default/web";
        let since = cluster.apply("mallory", agent, objects::deployment("default", "web", 3));
        cluster.settle();

        let all = verify(cluster.past(), Revision(0)).expect("the log is readable");
        let recent = verify(cluster.past(), since).expect("the log is readable");
        assert_eq!([all.different, all.skipped, recent.different, recent.skipped], [0; 4]);
        assert!(5 < recent.commands && recent.commands < all.commands, "{recent:?} {all:?}");

        let mut changed = Reconciler::builtin();
        changed.retain(|reconciler| !reconciler.is_scheduler());
        for reconciler in &mut changed {
            if let Reconciler::Controller(Controller { name: "deployment", decide, .. }) =
                reconciler
            {
                *decide = generous;
            }
        }
        let found = verify_with(cluster.past(), since, &mut changed).expect("the log is readable");
        let [difference] = &found.differences[..] else { panic!("{found:?}") };
        assert_eq!((found.different, found.skipped), (1, 3), "the three binds are skipped");
        assert_eq!(
            (difference.revision, &*difference.text),
            (since.next(), "spec.replicas: 3 -> 4")
        );
        assert!(difference.object.starts_with("replicaset/web-"));
    }
}
