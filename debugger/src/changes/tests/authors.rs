//! Tests of the names of authors, of their accesses, and of searches behind noise.
use super::{config_map, incident, request};
use crate::changes::accesses::AccessList;
use crate::changes::accesses::stored::{self, AccessBatch, Act, Gap, StoredAccess, Subject};
use crate::changes::author_names;
use crate::changes::log::{self, Content};
use crate::scan::{Scan, ScanStep};
use crate::testing::{TestCluster, objects};
use crate::undo::messages::UndoSpec;
use crate::undo::plan::{Options, Plan};
use crate::undo::{self, Caller};
use api::status::Status;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::json;
use std::assert_matches;
use std::time::Duration;
use store::history::query::{ChangeQuery, Scope};

const DEPLOYER: &str = "system:serviceaccount:ci:deploy";

fn plan(cluster: &TestCluster, user: &str, spec: &UndoSpec) -> Result<Plan, Status> {
    let options = Options { force: false, is_late: &|| false };
    undo::plan(cluster.past(), Caller { user, namespace: "shop" }, spec, options)
}

fn write_batch(cluster: &mut TestCluster, batch: &AccessBatch) {
    let name = stored::object_name("m1");
    let write = model::cluster::write(&name, json!(batch), cluster.view().cluster_object(&name));
    cluster.write("system:apiserver", "accesses", vec![write.expect("a batch is small")]);
}

/// Records that `user` reads a Secret now, and may do so again during `window`.
fn read_secret(cluster: &mut TestCluster, user: &str, name: &str, window: Option<Duration>) {
    let subject = Subject {
        user: user.into(),
        impersonator: None,
        act: Act::SecretRead,
        resource: "secrets".into(),
        namespace: Some("shop".into()),
        name: Some(name.into()),
        seconds: None,
    };
    let time = cluster.now();
    let repeats_until = window.map(|window| time + window);
    let access = StoredAccess { time, revision: cluster.view().revision(), subject, repeats_until };
    write_batch(cluster, &AccessBatch { accesses: vec![access], ..AccessBatch::default() });
}

fn accesses(cluster: &TestCluster, selector: &str) -> AccessList {
    let page = log::list(cluster.past(), &request(selector), Content::Omitted).expect("a list");
    page.accesses.expect("the selector names an author")
}

#[test]
fn an_author_is_found_by_each_name_and_a_wrong_name_is_refused() {
    let (mut cluster, _) = incident();
    read_secret(&mut cluster, "only-reads", "login", None);
    let find = |cluster: &TestCluster, name: &str| match author_names::find(cluster.past(), name) {
        Ok(author) => author.full_name(),
        Err(error) => error.message.clone(),
    };
    for name in [DEPLOYER, "service account ci/deploy", "ci/deploy", "sa/ci/deploy", "deploy"] {
        assert_eq!(find(&cluster, name), DEPLOYER, "{name}");
    }
    for (name, words) in [
        ("only-reads", "only-reads"),
        ("node n1", "system:node:n1"),
        ("deployment controller", "system:controller:deployment"),
        ("deplyo", "the nearest name is \"service account ci/deploy\""),
        ("other/deploy", "there is no author"),
        ("alicia", "the nearest name is \"alice\""),
        ("nobody as bob", "there is no author \"nobody\""),
        ("", "there is no author"),
    ] {
        assert!(find(&cluster, name).contains(words), "{name}: {}", find(&cluster, name));
    }

    cluster.apply("system:serviceaccount:qa:deploy", "argo", config_map("second", &json!({})));
    let ambiguous =
        format!("is ambiguous; give one of {DEPLOYER}, system:serviceaccount:qa:deploy");
    assert!(find(&cluster, "deploy").ends_with(&ambiguous));
    cluster.apply("deploy", "kubectl", config_map("third", &json!({})));
    assert_eq!(find(&cluster, "deploy"), "deploy");
}

#[test]
fn a_period_has_its_accesses_those_that_may_have_been_repeated_in_it_and_its_gaps() {
    let (mut cluster, _) = incident();
    assert!(accesses(&cluster, "by=bob").omissions[0].contains("has no record"));

    write_batch(&mut cluster, &AccessBatch { gaps: vec![Gap::Crash], ..AccessBatch::default() });
    read_secret(&mut cluster, "bob", "once", None);
    read_secret(&mut cluster, "bob", "briefly", Some(Duration::from_mins(1)));
    read_secret(&mut cluster, "bob", "all-day", Some(stored::LONGEST_WINDOW));
    cluster.advance(Duration::from_mins(30));
    let before = cluster.view().revision();
    read_secret(&mut cluster, "alice", "hers", None);
    read_secret(&mut cluster, "bob", "now", None);

    let objects = |selector: &str| {
        let list = accesses(&cluster, selector);
        (Vec::from_iter(list.items.into_iter().map(|access| access.object)), list.omissions.len())
    };
    assert_eq!(
        objects("by=bob,since=-5m"),
        (vec!["secret/all-day".into(), "secret/now".into()], 0)
    );
    let (earlier, omissions) = objects(&format!("by=bob,until={before}"));
    assert_eq!((earlier.len(), omissions), (3, 1), "{earlier:?}");
}

#[test]
fn an_undo_finds_a_change_behind_more_noise_than_any_limit_of_changes() {
    let (mut cluster, _) = incident();
    let key = Key::new("services", "shop", "web");
    cluster.apply("alice", "kubectl", objects::service("shop", "web"));
    cluster.advance(Duration::from_mins(1));
    let changed =
        cluster.edit("bob", "kubectl", &key, |web| web["spec"]["selector"]["app"] = "x".into());
    cluster.advance(Duration::from_mins(1));
    for number in 0..1_100 {
        cluster.overwrite("bob", "operator", &key, |web| web["status"]["seen"] = number.into());
    }

    let object = Some("service/web".to_owned());
    let field = "spec.selector".parse().ok();
    for spec in [
        UndoSpec::default(),
        UndoSpec { object: object.clone(), ..UndoSpec::default() },
        UndoSpec { object, field, ..UndoSpec::default() },
    ] {
        let pinned = plan(&cluster, "bob", &spec).expect("a plan").status.undo;
        assert_eq!(pinned.and_then(|pinned| pinned.revision), Some(changed.0), "{spec:?}");
    }
}

#[test]
fn a_scan_that_is_cut_ends_with_an_error_that_says_where() {
    let (cluster, _) = incident();
    let scan = |limit| Scan::new(cluster.past(), ChangeQuery::newest(Scope::default(), limit));
    let rest = Revision(cluster.view().revision().0 - 2);

    let results = Vec::from_iter(scan(2).advice("ask again"));
    let [Ok(_), Ok(_), Err(error)] = results.as_slice() else { panic!("{results:?}") };
    assert!(error.message.ends_with(&format!("up to revision {rest}; ask again")), "{error:?}");
    assert_matches!(scan(0).step(), Ok(ScanStep::Cut(_)));
    assert!(scan(usize::MAX).all(|change| change.is_ok()));
}

#[test]
fn a_list_and_an_author_select_only_their_own_changes() {
    let (mut cluster, before) = incident();
    let first = cluster.apply("erin", "kubectl", config_map("first", &json!({})));
    let foreign = cluster.apply("bob", "kubectl", config_map("foreign", &json!({})));
    let mut elsewhere = config_map("elsewhere", &json!({}));
    elsewhere["metadata"]["namespace"] = "default".into();
    let last = cluster.apply("erin", "kubectl", elsewhere);

    let since = Some(before.to_string());
    let by_erin = UndoSpec { by: Some("erin".into()), since, ..UndoSpec::default() };
    for (spec, wanted) in [
        (by_erin.clone(), vec![first]),
        (UndoSpec { all_namespaces: true, ..by_erin.clone() }, vec![first, last]),
        (
            UndoSpec { revisions: vec![last.0, foreign.0], ..UndoSpec::default() },
            vec![foreign, last],
        ),
    ] {
        let status = plan(&cluster, "carol", &spec).expect("a plan").status;
        let changes = status.selection.expect("it is a period or a list").changes;
        assert_eq!(Vec::from_iter(changes.iter().map(|change| change.origin.revision)), wanted);
        let says_what_is_left_out = status.remarks.iter().any(|remark| {
            remark.message == "this leaves out 1 change in the namespace default; -A adds them"
        });
        assert_eq!(says_what_is_left_out, spec == by_erin);
    }
}
