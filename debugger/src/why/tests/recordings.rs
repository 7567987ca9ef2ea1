//! The same shop as a recording, whose advice must not assume that Rutter runs it.
use super::Shop;
use crate::why::answer::Question;
use model::recording::{self, Recording};
use serde_json::json;

impl Shop {
    fn recorded() -> Self {
        let mut shop = Self::new();
        let resources = api::kinds::builtin().iter().map(|kind| kind.resource.to_string());
        let context = Some("prod".into());
        let recording = Recording { context, resources: resources.collect(), ..Default::default() };
        let write = model::cluster::write(recording::NAME, json!(recording), None);
        shop.cluster.write(recording::RECORDER, "", vec![write.expect("the object is valid")]);
        shop
    }

    /// Returns all commands of the answer about `object`.
    fn commands(&self, object: &str) -> Vec<String> {
        let dir = Some("dir".into());
        let answer = self.ask(&Question { object: Some(object.into()), dir, ..Default::default() });
        let steps = answer.repair.into_iter().chain(answer.alternatives);
        let of_suspects = answer.suspects.into_iter().map(|suspect| suspect.command);
        let all = steps.flat_map(|step| step.commands).chain(of_suspects);
        all.filter(|command| !command.is_empty()).collect()
    }
}

#[test]
fn every_command_names_the_recorded_cluster_or_the_recording() {
    let incidents: [(&str, fn(&mut Shop)); 5] = [
        ("deploy/web", |shop| {
            shop.set("cm/settings", "/data/MODE", "fast");
            shop.restart();
            shop.crash();
        }),
        ("deploy/web", |shop| {
            shop.delete("cm/settings");
            shop.restart();
            shop.wait("CreateContainerConfigError", "configmap \"settings\" not found");
        }),
        ("service/web", |shop| {
            shop.set("deploy/web", "/spec/replicas", 0);
        }),
        ("node/n1", |shop| {
            shop.set("node/n1", "/spec/unschedulable", true);
        }),
        ("node/n1", |shop| shop.lose_node("n1")),
    ];
    for (object, stage) in incidents {
        let mut shop = Shop::recorded();
        stage(&mut shop);
        let commands = shop.commands(object);
        assert!(!commands.is_empty(), "{object}");
        for command in commands {
            let is_for_source = command.starts_with("kubectl --context prod ");
            assert!(is_for_source || command.ends_with(" --print --dir dir"), "{command}");
        }
    }
}

#[test]
fn a_deleted_node_needs_no_token_of_rutter() {
    let mut shop = Shop::recorded();
    shop.delete("node/n2");
    assert!(shop.why("node/n2").repair.expect("a repair").text.contains("kubelet"));
    assert_eq!(shop.commands("node/n2"), Vec::<String>::new());
}

#[test]
fn a_change_of_a_concealed_value_is_repaired_by_hand() {
    let mut shop = Shop::recorded();
    shop.set("cm/settings", "/data/MODE", format!("{}0/1", recording::CONCEALED));
    shop.restart();
    for _ in 0..2 {
        let revision = shop.cluster.start_pod(&shop.newest_pod());
        shop.settle(revision);
    }
    shop.set("cm/settings", "/data/MODE", format!("{}0/2", recording::CONCEALED));
    shop.restart();
    shop.crash();
    let commands = shop.commands("deploy/web");
    let edit = "kubectl --context prod edit -n shop configmap/settings".to_owned();
    assert!(commands.contains(&edit), "{commands:?}");
}

#[test]
fn a_failed_probe_is_no_failure_of_a_pod_whose_status_is_late() {
    for (reason, is_healthy) in [("Unhealthy", true), ("FailedMount", false)] {
        let mut shop = Shop::recorded();
        shop.restart();
        let key = shop.newest_pod();
        let uid = shop.cluster.past().present.get_key(&key).expect("it exists").uid.to_string();
        let event = json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"namespace": "shop", "name": format!("{}.1", key.name)},
            "involvedObject": {"kind": "Pod", "namespace": "shop", "name": &*key.name, "uid": uid},
            "type": "Warning", "reason": reason, "message": "connection refused",
        });
        let write = api::writes::create("events", &event).expect("the object is valid");
        shop.cluster.write(recording::CONTROLLERS, "kubelet", vec![write]);
        assert_eq!(shop.why("deploy/web").healthy, is_healthy, "{reason}");
    }
}

#[test]
fn a_pod_has_completed_before_its_kubelet_reports_the_phase() {
    let mut shop = Shop::recorded();
    let key = shop.newest_pod();
    shop.cluster.overwrite("system:node:n1", "", &key, |pod| {
        let ready = json!({"type": "Ready", "status": "False", "reason": "PodCompleted"});
        pod["status"]["conditions"] = json!([ready]);
    });
    assert!(shop.why(&format!("pod/{}", key.name)).healthy);
}

#[test]
fn a_later_scaling_whose_pods_have_not_started_is_not_confirmed() {
    let mut shop = Shop::recorded();
    shop.set("svc/web", "/spec/selector/app", "wbe");
    shop.cluster.set_pods_start(false);
    let scaling = shop.set("deploy/web", "/spec/replicas", 9);
    let suspects = shop.why("svc/web").suspects;
    assert!(
        suspects.iter().all(|suspect| suspect.change.revision != scaling || !suspect.confirmed)
    );
    assert_eq!(suspects[0].change.object, "service/web");
}
