//! What record version 2 adds to the fold: splices, checks, the floor and jumps of the time.
use model::cluster::{Cluster, Format};
use model::command::{Change, Command, Condition, Entry, Outcome, Refusal, Write};
use model::object::Body;
use model::object::facet::Facet;
use model::object::key::Key;
use model::record::{self};
use model::revision::{Millis, Revision};
use model::splice::Splice;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::assert_matches;
use store::apply::{apply, apply_entry};
use store::splicing::as_stored;
use store::state::State;
use store::testing::command;

fn key(name: &str) -> Key {
    Key::new("boats", "default", name)
}

fn body(name: &str, spec: &Value) -> Body {
    let metadata = json!({"name": name, "labels": {"size": spec.to_string().len().to_string()}});
    let facet = Facet::from_metadata(&metadata);
    let value = json!({"apiVersion": "v1", "kind": "Boat", "metadata": metadata, "spec": spec});
    Body::new(&value, facet).expect("a body")
}

fn put(name: &str, condition: Condition, spec: &Value) -> Write {
    Write { key: key(name), condition, change: Change::Put(body(name, spec)) }
}

fn submit(state: &mut State, writes: Vec<Write>) -> Outcome {
    let index = state.view().index() + 1;
    let entry = Entry::new(Millis(1_000), 1, vec![command(index.into(), writes)]);
    apply(state, index, &entry).outcomes.remove(0)
}

/// A state of format 2 with the boat `a` at revision 2.
fn with_boat() -> State {
    let mut state = State::default();
    submit(&mut state, vec![Cluster { format: Format::V2, ..Cluster::default() }.write(None)]);
    submit(&mut state, vec![put("a", Condition::Absent, &json!(1))]);
    state
}

/// Values from few names and texts, so that two of them have parts in common.
fn value() -> impl Strategy<Value = Value> {
    let text = prop::sample::select(vec!["", "é\"\\", "{[,", "a long text that is worth keeping"]);
    let leaf = prop_oneof![(0..3).prop_map(Value::from), text.prop_map(Value::from)];
    leaf.prop_recursive(4, 40, 5, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::btree_map("[a-d]", inner, 0..5).prop_map(|fields| json!(fields)),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_splice_yields_the_new_body(old in value(), new in value()) {
        let old = body("a", &old);
        let new = body("a", &new);
        prop_assert_eq!(Splice::between(&old, &new).apply(&old), Ok(new));
    }

    /// Each update changes one field of a boat, and its author may have read an older view.
    #[test]
    fn spliced_and_whole_records_fold_to_equal_states(
        updates in prop::collection::vec((0..4_usize, value(), 0..3_usize), 12..24),
    ) {
        let mut whole = with_boat();
        let mut spliced = with_boat();
        let mut views = vec![whole.view()];
        let mut splices = 0;
        let mut spec = json!([0, 0, 0, 0, "ballast ".repeat(300)]);
        for (index, (field, value, lag)) in (3..).zip(updates) {
            let read = &views[(views.len() - 1).saturating_sub(lag * usize::from(index % 3 == 0))];
            let revision = read.get_key(&key("a")).expect("the boat").revision;
            spec[field] = value;
            let update = put("a", Condition::Revision(revision), &spec);
            let commands = vec![command(index.into(), vec![update])];
            let stored = as_stored(&commands, read);
            splices += usize::from(stored != commands);

            let fold = |state: &mut State, commands: Vec<Command>| {
                let record = record::encode(&Entry::new(Millis(index), 1, commands));
                apply_entry(state, index, Some(&record)).expect("decodes")
            };
            let (_, expected) = fold(&mut whole, commands.clone());
            let (mut decoded, found) = fold(&mut spliced, stored);
            prop_assert_eq!(&found.outcomes, &expected.outcomes);
            prop_assert_eq!(spliced.view().hash(), whole.view().hash());
            if matches!(found.outcomes[0], Outcome::Done { .. }) {
                decoded[0].expand_splices(&found.outcomes[0]);
                prop_assert_eq!(decoded, commands);
            }
            views.push(whole.view());
        }
        prop_assert!(splices > 0);
    }
}

#[test]
fn a_malformed_splice_refuses_its_whole_command() {
    let new = body("a", &json!(2));
    let good = Splice::between(&body("a", &json!(1)), &new);
    let of_another_text = Splice { checksum: !good.checksum, ..good.clone() };
    for (splice, condition) in
        [(good, Condition::Exists), (of_another_text, Condition::Revision(Revision(2)))]
    {
        let mut state = with_boat();
        let spliced = Write { key: key("a"), condition, change: Change::Splice(splice.into()) };
        let outcome = submit(&mut state, vec![put("b", Condition::Absent, &json!(1)), spliced]);
        assert_matches!(outcome, Outcome::Refused { write: 1, refusal: Refusal::Malformed(_) });
        assert_eq!(state.view().hash(), with_boat().view().hash());
    }
}

#[test]
fn a_check_decides_its_command_and_writes_nothing() {
    for (name, condition, holds) in [
        ("a", Condition::Revision(Revision(2)), true),
        ("a", Condition::Exists, true),
        ("z", Condition::Absent, true),
        ("a", Condition::Revision(Revision(1)), false),
        ("a", Condition::Absent, false),
        ("z", Condition::Exists, false),
    ] {
        let mut state = with_boat();
        let check = Write { key: key(name), condition, change: Change::Check };
        submit(&mut state, vec![check, put("b", Condition::Absent, &json!(1))]);
        let view = state.view();
        let revisions: Vec<u64> = view.list("boats", None).map(|boat| boat.revision.0).collect();
        assert_eq!(revisions, if holds { vec![2, 3] } else { vec![2] }, "{name} {condition:?}");
    }
}

#[test]
fn a_floor_raises_the_revision_and_never_lowers_it() {
    let mut state = with_boat();
    for (index, name, floor, revision) in [(3, "b", 1_000, 1_001), (4, "c", 5, 1_002)] {
        let commands = vec![command(index.into(), vec![put(name, Condition::Absent, &json!(1))])];
        let entry = Entry { floor: Revision(floor), ..Entry::new(Millis(1_000), 1, commands) };
        assert_eq!(apply(&mut state, index, &entry).events[0].revision, Revision(revision));
    }
}

#[test]
fn only_a_marked_entry_sets_the_time_back_and_a_retry_still_gets_its_outcome() {
    let mut state = with_boat();
    let retry = command(2, vec![put("b", Condition::Absent, &json!(1))]);
    let entry = Entry::new(Millis(7), 1, vec![retry]);
    apply(&mut state, 3, &entry);
    assert_eq!(state.view().time(), Millis(1_000));

    let applied = apply(&mut state, 4, &Entry { sets_time: true, ..entry });
    assert_eq!(state.view().time(), Millis(7));
    assert!(applied.events.is_empty(), "the command with this id was applied before");
}
