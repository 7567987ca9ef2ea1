//! Changes of one ConfigMap, and the users that an audit log gives them.
use super::*;
use serde_json::{Value, json};
use std::assert_matches;

const START_MS: u64 = 1_800_000_000_000;

/// A patch by `user` that began at this millisecond, and took ten.
fn patch(user: &str, began_ms: u64) -> Value {
    json!({
        "auditID": format!("{user}-{began_ms}"), "stage": "ResponseComplete", "verb": "patch",
        "requestURI": "/?fieldManager=kubectl-patch", "userAgent": "kubectl/v1.35",
        "user": {"username": user}, "responseStatus": {"code": 200},
        "objectRef": {"resource": "configmaps", "namespace": "a", "name": "b"},
        "requestReceivedTimestamp": Millis(START_MS + began_ms).rfc3339_micro(),
        "stageTimestamp": Millis(START_MS + began_ms + 10).rfc3339_micro(),
    })
}

fn with(mut event: Value, field: &str, value: impl Into<Value>) -> Value {
    event[field] = value.into();
    event
}

/// An update that the source has made at this millisecond.
fn update(made_ms: u64) -> ClientChange {
    ClientChange {
        command: CommandId(made_ms.into()),
        effect: Effect::Update,
        manager: Some("kubectl-patch".into()),
        stamp: Some(Millis(START_MS + made_ms / 1_000 * 1_000)),
        recorded: Millis(START_MS + made_ms + 300),
        changes_status: false,
        may_be_nameless: false,
    }
}

fn users(changes: Vec<ClientChange>, events: &[Value]) -> Vec<String> {
    let ids = Vec::from_iter(changes.iter().map(|change| change.command));
    let changes = BTreeMap::from([(Key::new("configmaps", "a", "b"), changes)]);
    let mut attribution = Attribution { changes, ..Attribution::default() };
    let log: String = events.iter().map(|event| format!("{event}\n")).collect();
    attribution.add_audit_log(&mut log.as_bytes()).expect("the log is valid");
    let authors = attribution.finish();
    let user = |id| {
        let mut command = Command { id, actor: SOMEBODY.into(), ..Command::default() };
        authors.name(&mut command);
        command.actor.into()
    };
    ids.into_iter().map(user).collect()
}

#[test]
fn users_who_write_within_one_second_are_told_apart_by_their_order() {
    let events = [patch("ana", 100), patch("ben", 300), patch("ana", 100)];
    assert_eq!(users(vec![update(105), update(305)], &events), ["ana", "ben"]);
}

#[test]
fn a_change_that_two_users_can_have_made_stays_unnamed() {
    let one_without_effect = [patch("ana", 100), patch("ben", 300)];
    assert_eq!(users(vec![update(105)], &one_without_effect), [SOMEBODY]);

    let concurrent = [patch("ana", 100), patch("ben", 105)];
    assert_eq!(users(vec![update(107), update(108)], &concurrent), [SOMEBODY; 2]);

    let one_is_not_logged = [patch("ana", 100)];
    assert_eq!(users(vec![update(105), update(305)], &one_is_not_logged), [SOMEBODY; 2]);
}

#[test]
fn a_request_that_cannot_have_made_the_change_is_ignored() {
    let other = || patch("ben", 300);
    for innocent in [
        patch("ben", 1_100),
        with(other(), "requestURI", "/?dryRun=All&fieldManager=kubectl-patch"),
        with(other(), "requestURI", "/?fieldManager=kubectl-label"),
        with(other(), "responseStatus", json!({"code": 403})),
        with(other(), "stage", "RequestReceived"),
        with(other(), "verb", "get"),
    ] {
        assert_eq!(users(vec![update(105)], &[patch("ana", 100), innocent]), ["ana"]);
    }
}

#[test]
fn a_deletion_is_found_although_the_clocks_differ() {
    let late = |change: ClientChange| ClientChange {
        recorded: change.recorded + Duration::from_secs(40),
        ..change
    };
    let deletion =
        ClientChange { effect: Effect::Deletion, manager: None, stamp: None, ..update(9_005) };
    let events = [
        patch("ana", 100),
        with(patch("ben", 9_000), "verb", "delete"),
        with(patch("cho", 49_000), "verb", "delete"),
    ];
    assert_eq!(users(vec![late(update(105)), late(deletion)], &events), ["ana", "ben"]);
}

#[test]
fn only_a_cut_last_line_is_tolerated() {
    let read = |text: String| Attribution::default().add_audit_log(&mut text.as_bytes());
    let event = patch("ana", 0);
    assert_matches!(read(format!("{event}\n{{\"kind")), Ok(true));
    assert_matches!(read(format!("{event}\n\n{event}")), Ok(false));
    assert_matches!(read(format!("{event}\n{{}}\n")), Err(AuditError::Malformed { line: 2, .. }));
    assert_matches!(read("text".into()), Err(AuditError::Malformed { line: 1, .. }));
    assert_matches!(read(String::new()), Err(AuditError::Empty));
}
