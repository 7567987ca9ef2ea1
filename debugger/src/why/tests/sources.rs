//! The writes of other programs.
use super::Shop;
use crate::why::answer::Verdict;
use serde_json::json;

const ROBOT: &str = "system:serviceaccount:robots:robot";

fn scale_as_robot(shop: &mut Shop, replicas: u64) {
    let key = shop.key("deploy/web");
    let revision =
        shop.cluster.edit(ROBOT, "robot", &key, |web| web["spec"]["replicas"] = replicas.into());
    shop.settle(revision);
}

#[test]
fn the_write_of_an_operator_leads_to_the_change_of_the_owner() {
    let mut shop = Shop::new();
    let uid = shop.cluster.view().get_key(&shop.key("cm/unused")).expect("it exists").uid;
    let owner = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "name": "unused", "uid": uid.to_string(),
        "controller": true,
    });
    shop.set("deploy/web", "/metadata/ownerReferences", json!([owner]));
    let source = shop.set("cm/unused", "/data/size", "0");
    shop.set("cm/unused", "/data/a", "other");
    scale_as_robot(&mut shop, 0);
    assert!(shop.assert_undo(&["deploy/web"], source).warnings[0].contains("would not last"));
}

#[test]
fn a_program_that_sets_a_field_back_is_named_and_no_undo_is_offered() {
    let mut shop = Shop::new();
    scale_as_robot(&mut shop, 0);
    assert_eq!(shop.why("deploy/web").verdict, Verdict::Confirmed);
    for _ in 0..2 {
        shop.set("deploy/web", "/spec/replicas", 2);
        scale_as_robot(&mut shop, 0);
    }

    let answer = shop.why("deploy/web");
    assert_eq!(answer.verdict, Verdict::External);
    assert!(answer.warnings[0].contains("Writers fight over spec.replicas of deployment/web"));
    let repair = answer.repair.expect("advice");
    assert!(repair.commands.is_empty() && repair.text.contains("robots/robot"));
}

#[test]
fn a_person_who_repeats_a_mistake_is_no_program() {
    let mut shop = Shop::new();
    let key = shop.key("deploy/web");
    for _ in 0..3 {
        let stopped = shop.set("deploy/web", "/spec/replicas", 0);
        shop.assert_undo(&["deploy/web"], stopped);
        shop.cluster.edit("alice", "kubectl", &key, |web| web["spec"]["replicas"] = 2.into());
        shop.cluster.advance(std::time::Duration::from_secs(20));
    }
}
