//! Scenarios of DaemonSets whose template changes: which pods are replaced when, and the revisions
//! that are kept.

use crate::cluster::daemons::*;
use crate::cluster::{Cluster, daemon_set};
use serde_json::{Value, json};

fn uids(cluster: &Cluster) -> Vec<String> {
    let uid = |pod: &Value| pod["metadata"]["uid"].as_str().unwrap_or("").to_owned();
    cluster.active("default").iter().map(uid).collect()
}

#[test]
fn on_delete_updates_a_daemon_pod_only_when_it_is_deleted() {
    let mut cluster =
        converged(2, |set| set["spec"]["updateStrategy"] = json!({"type": "OnDelete"}));
    let first = revisions(&cluster);
    assert_eq!((first.len(), first[0].0, hashes(&cluster)), (1, 1, vec![first[0].1.clone()]));
    set_image(&mut cluster, "two");
    cluster.settle();
    assert_eq!(pods(&cluster), "n1:one n2:one");
    assert_eq!(counts(&cluster), [2, 2, 2, 0, 2, 0]);
    let both = revisions(&cluster);
    assert_eq!((both.len(), both[1].0, hashes(&cluster)), (2, 2, vec![first[0].1.clone()]));
    assert_ne!(both[0].1, both[1].1);
    let old = name(&on(&cluster, "n1"));
    cluster.delete("pods", "default", &old, "");
    cluster.settle();
    assert_eq!((pods(&cluster), counts(&cluster)), ("n1:two n2:one".into(), [2, 2, 2, 1, 2, 0]));
}

#[test]
fn a_rolling_update_replaces_one_pod_at_a_time() {
    let mut cluster = converged(3, |_| {});
    set_image(&mut cluster, "two");
    let turns = cluster.turns(pods);
    for turn in &turns {
        assert!(turn.matches("(n").count() + turn.matches('?').count() <= 1, "{turns:?}");
    }
    assert_eq!(turns.first().map(String::as_str), Some("(n1:one) n2:one n3:one"));
    assert_eq!(pods(&cluster), "n1:two n2:two n3:two");
    assert!(rolled_out(&cluster));
    assert_eq!(hashes(&cluster), [revisions(&cluster)[1].1.clone()]);
    assert_eq!(on(&cluster, "n1")["metadata"]["labels"]["pod-template-generation"], "2");
    change(&mut cluster, |set| set["spec"]["minReadySeconds"] = 0.into());
    cluster.settle();
    assert_eq!(
        (revisions(&cluster).len(), counts(&cluster)),
        (2, [3, 3, 3, 3, 3, 0]),
        "the template is unchanged"
    );
}

#[test]
fn max_unavailable_bounds_an_update_and_unavailable_pods_are_replaced_first() {
    for (unavailable, want) in [(json!(2), 2), (json!("50%"), 2), (json!("100%"), 4)] {
        let mut cluster = converged(4, |set| {
            set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = unavailable.clone()
        });
        set_image(&mut cluster, "two");
        cluster.run_controllers();
        assert_eq!(pods(&cluster).matches("(n").count(), want, "{unavailable}");
        cluster.settle();
        assert_eq!(pods(&cluster), "n1:two n2:two n3:two n4:two");
    }
    let mut cluster = converged(3, |_| {});
    let sick = name(&on(&cluster, "n3"));
    cluster.update("pods", "default", &sick, |pod| {
        pod["status"]["conditions"][0]["status"] = "False".into()
    });
    cluster.settle();
    assert_eq!(counts(&cluster), [3, 3, 2, 3, 2, 0]);
    set_image(&mut cluster, "two");
    cluster.run_controllers();
    assert_eq!(pods(&cluster), "(n3:one) n1:one n2:one");
}

#[test]
fn a_rollback_keeps_pods_that_have_the_old_template() {
    let mut cluster = converged(3, |_| {});
    let before = uids(&cluster);
    cluster.pods_become_ready = false;
    set_image(&mut cluster, "foo:non-existent");
    cluster.settle();
    assert_eq!(pods(&cluster), "n1:foo:non-existent n2:one n3:one", "the update is stuck");
    let stay: Vec<String> = uids(&cluster).into_iter().filter(|uid| before.contains(uid)).collect();
    assert_eq!(stay.len(), 2);
    cluster.pods_become_ready = true;
    set_image(&mut cluster, "one");
    cluster.settle();
    assert_eq!((pods(&cluster), rolled_out(&cluster)), ("n1:one n2:one n3:one".into(), true));
    assert!(stay.iter().all(|uid| uids(&cluster).contains(uid)), "none was restarted");
    let numbers: Vec<i64> = revisions(&cluster).iter().map(|(number, _)| *number).collect();
    assert_eq!(numbers, [2, 3], "the first revision is used again");
}

#[test]
fn max_surge_creates_the_new_pod_before_deleting_the_old_one() {
    let surge =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}});
    let mut cluster = converged(2, |set| set["spec"]["updateStrategy"] = surge);
    set_image(&mut cluster, "two");
    let turns = cluster.turns(pods);
    assert_eq!(turns[0], "?:two n1:one n2:one");
    for turn in &turns {
        let available =
            |image: &str| ["n1", "n2"].map(|node| turn.matches(&format!("{node}:{image}")).count());
        let [a, b] = available("one");
        let [c, d] = available("two");
        assert!(a + c >= 1 && b + d >= 1 && turn.matches('?').count() <= 1, "{turns:?}");
    }
    assert_eq!((pods(&cluster), rolled_out(&cluster)), ("n1:two n2:two".into(), true));
    // The old pod remains while the new one is not ready, unless the old pod is not ready either.
    cluster.pods_become_ready = false;
    set_image(&mut cluster, "three");
    cluster.settle();
    assert_eq!(pods(&cluster), "n1:three n1:two n2:two");
    let mut old = cluster.active("default");
    old.retain(|pod| {
        pod["spec"]["nodeName"] == "n1" && pod["spec"]["containers"][0]["image"] == "two"
    });
    cluster.update("pods", "default", &name(&old[0]), |pod| {
        pod["status"]["conditions"][0]["status"] = "False".into()
    });
    cluster.settle();
    assert_eq!(
        pods(&cluster),
        "n1:three n2:three n2:two",
        "a node without an old pod does not count as surge"
    );
}

#[test]
fn with_max_surge_an_ineligible_node_keeps_its_pod_until_another_is_available() {
    let surge =
        json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}});
    for (ready, want) in [("True", "n2:two"), ("False", "n1:one n2:two")] {
        let mut cluster = converged(2, |set| set["spec"]["updateStrategy"] = surge.clone());
        let other = name(&on(&cluster, "n2"));
        cluster.update("pods", "default", &other, |pod| {
            pod["status"]["conditions"][0]["status"] = ready.into()
        });
        cluster.update("nodes", "", "n1", |node| {
            node["spec"]["taints"] = json!([{"key": "k", "effect": "NoSchedule"}]);
        });
        cluster.settle();
        cluster.pods_become_ready = ready == "True";
        set_image(&mut cluster, "two");
        cluster.settle();
        assert_eq!(pods(&cluster), want, "the other is available: {ready}");
    }
}

#[test]
fn an_update_waits_for_min_ready_seconds() {
    let mut cluster = converged(2, |set| set["spec"]["minReadySeconds"] = 10.into());
    cluster.advance(11);
    set_image(&mut cluster, "two");
    cluster.settle();
    assert_eq!(pods(&cluster), "n1:two n2:one");
    cluster.advance(9);
    assert_eq!(pods(&cluster), "n1:two n2:one");
    cluster.advance(2);
    assert_eq!(pods(&cluster), "n1:two n2:two");
}

#[test]
fn orphans_are_adopted_with_their_revision_and_not_restarted() {
    let mut cluster = converged(2, |_| {});
    let before = uids(&cluster);
    let hash = hashes(&cluster);
    cluster.delete(SETS, "default", "d", "orphan");
    cluster.settle();
    assert_eq!(pods(&cluster), "n1:one n2:one");
    let owners = |one: &Value| one["metadata"]["ownerReferences"].is_null();
    assert!(
        cluster
            .list("pods", "default")
            .iter()
            .chain(&cluster.list(REVISIONS, "default"))
            .all(owners)
    );
    cluster.create(SETS, daemon_set("d"));
    cluster.settle();
    assert_eq!((uids(&cluster), hashes(&cluster)), (before, hash));
    assert_eq!((revisions(&cluster).len(), rolled_out(&cluster)), (1, true));
    // A set with another template also adopts the pods, and replaces them.
    cluster.delete(SETS, "default", "d", "orphan");
    cluster.settle();
    let mut other = daemon_set("d");
    other["spec"]["template"]["spec"]["containers"][0]["image"] = "two".into();
    cluster.create(SETS, other);
    cluster.settle();
    assert_eq!((pods(&cluster), revisions(&cluster).len()), ("n1:two n2:two".into(), 2));
}

#[test]
fn a_client_may_create_patch_and_delete_revisions() {
    let mut cluster = converged(2, |_| {});
    let before = uids(&cluster);
    let first = cluster.list(REVISIONS, "default").remove(0);
    assert_eq!((&first["revision"], &first["metadata"]["labels"]["app"]), (&json!(1), &json!("d")));
    assert_eq!(first["data"]["spec"]["template"]["$patch"], "replace");
    assert_eq!(first["metadata"]["ownerReferences"][0]["kind"], "DaemonSet");
    cluster.update(REVISIONS, "default", &name(&first), |one| {
        one["metadata"]["labels"]["x"] = "patched".into()
    });
    cluster.settle();
    let mut second = first.clone();
    second["metadata"] = json!({"name": "d-other", "namespace": "default",
        "ownerReferences": first["metadata"]["ownerReferences"],
        "labels": {"app": "d", "controller-revision-hash": "other"}});
    second["revision"] = 2.into();
    cluster.create(REVISIONS, second);
    cluster.settle();
    assert_eq!(revisions(&cluster).len(), 2);
    assert_eq!(
        (hashes(&cluster), uids(&cluster)),
        (vec!["other".to_owned()], before.clone()),
        "the same template"
    );
    cluster.delete(REVISIONS, "default", &name(&first), "");
    cluster.settle();
    assert_eq!((revisions(&cluster), uids(&cluster)), (vec![(2, "other".to_owned())], before));
    change(&mut cluster, |set| {
        set["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 1.into()
    });
    cluster.settle();
    assert_eq!(revisions(&cluster).len(), 2);
    cluster.delete(REVISIONS, "default", "d-other", "");
    cluster.settle();
    let left = revisions(&cluster);
    assert_eq!((left.len(), left[0].0), (1, 3));
}

#[test]
fn old_revisions_are_kept_up_to_the_limit_and_while_pods_have_them() {
    let mut cluster = converged(1, |set| set["spec"]["revisionHistoryLimit"] = 2.into());
    for version in 0..5 {
        set_image(&mut cluster, &format!("v{version}"));
        cluster.settle();
    }
    let numbers = |cluster: &Cluster| {
        revisions(cluster).iter().map(|(number, _)| *number).collect::<Vec<_>>()
    };
    assert_eq!(numbers(&cluster), [4, 5, 6]);
    change(&mut cluster, |set| {
        set["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
        set["spec"]["revisionHistoryLimit"] = 0.into();
    });
    set_image(&mut cluster, "last");
    cluster.settle();
    assert_eq!(numbers(&cluster), [6, 7], "a pod still uses the sixth revision");
}

#[test]
fn a_name_collision_gives_the_revision_another_name() {
    let mut cluster = converged(1, |_| {});
    let taken = name(&cluster.list(REVISIONS, "default")[0]);
    cluster.delete(SETS, "default", "d", "");
    cluster.settle();
    let other = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision", "revision": 1,
        "data": {"spec": {}},
        "metadata": {"name": taken, "namespace": "default"},
    });
    cluster.create(REVISIONS, other);
    cluster.create(SETS, daemon_set("d"));
    cluster.settle();
    assert_eq!(
        (&set(&cluster)["status"]["collisionCount"], rolled_out(&cluster)),
        (&json!(1), true)
    );
}

#[test]
fn pods_are_labeled_with_the_template_generation() {
    let annotation = json!({"deprecated.daemonset.template.generation": "999"});
    let cluster = converged(1, |set| set["metadata"]["annotations"] = annotation.clone());
    assert_eq!(on(&cluster, "n1")["metadata"]["labels"]["pod-template-generation"], "999");
}
