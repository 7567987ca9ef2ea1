//! Tests how the outcomes of a decision's commands are combined.
use super::{SubmitResult, submit_all};
use consensus::Member;
use model::command::{Change, Condition, Write};
use model::decision::ProposedCommand;
use model::object::key::Key;
use model::object::{Body, Identity, Uid};
use serde_json::json;

/// After a mere conflict, the next decision would use the reviewed uid a second time.
#[tokio::test]
async fn a_conflict_counts_as_a_failure_if_the_decision_has_used_a_reviewed_uid() {
    let _marks = model::marks::ExpectedMarks::new(&["reviewed-decision-applied-in-part"]);
    let key = Key::new("nodes", "", "a");
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}});
    let body = api::kinds::body("nodes", &node).expect("a body");
    let origin = store::testing::command(1, Vec::new());
    let reviewed = Some(Identity { uid: Uid(7), second: 1 });

    for (identity, expected) in [(None, SubmitResult::Conflict), (reviewed, SubmitResult::Failed)] {
        let leader = Member::standalone().as_leader().expect("a standalone member leads");
        let change = Change::Put(Body { identity, ..body.clone() });
        let write = Write { key: key.clone(), condition: Condition::Absent, change };
        let create = ProposedCommand { writes: vec![write], note: String::new() };
        // The second command is refused, because the first has taken the name.
        assert_eq!(submit_all(&leader, &origin, &key, vec![create; 2]).await, expected);
    }
}
