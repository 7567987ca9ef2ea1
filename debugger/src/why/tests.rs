//! Incidents in a shop, and the commands with which their explanations end.
mod episodes;
mod health;
mod indirect;
mod recordings;
mod requests;
mod sources;
mod tenants;
mod traffic;
mod units;
mod verdicts;

use super::answer::{Certainty, Explanation, Question, Verdict};
use super::explain;
use crate::testing::{TestCluster, objects};
use controllers::framework::writes::remove;
use model::command::Command;
use model::note::{Note, RequestNote};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const CONTAINER: &str = "/spec/template/spec/containers/0";

/// Two nodes, and in `shop` an Ingress, the Services and Deployments `web` and `db`, and more.
struct Shop {
    cluster: TestCluster,
}

fn object(api_version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    rest["apiVersion"] = api_version.into();
    rest["kind"] = kind.into();
    rest["metadata"]["name"] = name.into();
    if !matches!(kind, "PriorityClass" | "StorageClass" | "ValidatingWebhookConfiguration") {
        rest["metadata"]["namespace"] = "shop".into();
    }
    rest
}

impl Shop {
    fn new() -> Self {
        let mut web = objects::deployment("shop", "web", 2);
        web["spec"]["template"]["spec"]["serviceAccountName"] = "clerk".into();
        web["spec"]["template"]["spec"]["containers"][0] = json!({
            "name": "web", "image": "web:1", "ports": [{"containerPort": 80}],
            "resources": {"requests": {"cpu": "1"}},
            "envFrom": [{"configMapRef": {"name": "settings"}}, {"secretRef": {"name": "login"}}],
        });
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        let binding = json!({
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "reader"},
            "subjects": [{"kind": "ServiceAccount", "namespace": "shop", "name": "clerk"}],
        });
        let rule = json!({"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]});
        let settings = json!({"data": {"MODE": "good", "LEVEL": "info", "DB": "db.shop:80"}});
        let mut shop = Self { cluster: TestCluster::new(2) };
        for object in [
            objects::namespace("shop"),
            object("v1", "ServiceAccount", "clerk", json!({})),
            object("rbac.authorization.k8s.io/v1", "RoleBinding", "reads", binding),
            object("rbac.authorization.k8s.io/v1", "Role", "reader", json!({"rules": [rule]})),
            object("v1", "ConfigMap", "settings", settings),
            object("v1", "ConfigMap", "unused", json!({"data": {"a": "1"}})),
            object("v1", "Secret", "login", json!({"data": {"password": "b2xk"}})),
            objects::deployment("shop", "db", 1),
            objects::service("shop", "db"),
            web,
            objects::service("shop", "web"),
            object(
                "networking.k8s.io/v1",
                "Ingress",
                "front",
                json!({"spec": {"defaultBackend": backend}}),
            ),
        ] {
            shop.create("alice", object);
        }
        shop.cluster.advance(Duration::from_hours(1));
        shop
    }

    fn key(&self, text: &str) -> Key {
        crate::reference::resolve(self.cluster.past(), "shop", text).expect("a known kind")
    }

    fn settle(&mut self, revision: Revision) -> Revision {
        self.cluster.advance(Duration::from_secs(1));
        revision
    }

    fn create(&mut self, user: &str, object: Value) -> Revision {
        let revision = self.cluster.apply(user, "kubectl", object);
        self.settle(revision)
    }

    /// bob sets the field at a JSON pointer.
    fn set(&mut self, object: &str, pointer: &str, value: impl Into<Value>) -> Revision {
        let revision = self.cluster.edit("bob", "helm", &self.key(object), |object| {
            let steps = pointer.split('/').skip(1);
            *steps.fold(object, |at, step| match step.parse::<usize>() {
                Ok(index) => &mut at[index],
                Err(_) => &mut at[step],
            }) = value.into();
        });
        self.settle(revision)
    }

    fn delete(&mut self, object: &str) -> Revision {
        let revision = self.cluster.delete("erin", "kubectl", &self.key(object));
        self.settle(revision)
    }

    fn pods(&self, app: &str) -> Vec<Arc<Object>> {
        let pods = self.cluster.view().list("pods", Some("shop"));
        let mut pods: Vec<_> =
            pods.filter(|pod| pod.facet.label("app") == Some(app)).cloned().collect();
        pods.sort_by_key(|pod| pod.created);
        pods
    }

    /// alice restarts `web`. The new pod does not start by itself.
    fn restart(&mut self) -> Revision {
        self.cluster.set_pods_start(false);
        let now = self.cluster.now().rfc3339();
        let revision = self.cluster.edit("alice", "kubectl", &self.key("deploy/web"), |web| {
            web["spec"]["template"]["metadata"]["annotations"] = json!({"restartedAt": now});
        });
        self.settle(revision)
    }

    fn newest_pod(&self) -> Key {
        self.pods("web").pop().expect("web has a pod").key.clone()
    }

    fn crash(&mut self) {
        let revision = self.cluster.crash_pod(&self.newest_pod(), 1);
        self.settle(revision);
    }

    /// The node reports why the container of the newest pod waits.
    fn wait(&mut self, reason: &str, message: &str) {
        let state = json!({"waiting": {"reason": reason, "message": message}});
        let revision = self.cluster.overwrite("system:node:n1", "", &self.newest_pod(), |pod| {
            pod["status"]["containerStatuses"] = json!([{"name": "web", "state": state}]);
        });
        self.settle(revision);
    }

    fn ask(&self, question: &Question) -> Explanation {
        let answer = explain(self.cluster.past(), "shop", question).expect("it is answered");
        println!(
            "{}",
            serde_json::to_string_pretty(&Explanation { scheduling: None, ..answer.clone() })
                .expect("JSON")
        );
        answer
    }

    fn why(&self, object: &str) -> Explanation {
        self.ask(&Question { object: Some(object.into()), ..Question::default() })
    }

    fn why_with_output(&self, object: &str, output: &str) -> Explanation {
        let output = Some(output.into());
        self.ask(&Question { object: Some(object.into()), output, ..Question::default() })
    }

    fn lose_node(&mut self, name: &str) {
        let key = Key::new("nodes", "", name);
        let revision = self.cluster.overwrite("system:rutter:control", "", &key, |node| {
            node["status"]["conditions"][0]["status"] = "Unknown".into();
        });
        self.settle(revision);
    }

    /// Checks that the repair is the same for each of `objects`, and without any.
    #[track_caller]
    fn assert_repair(&self, objects: &[&str], commands: &[&str]) -> Explanation {
        let mut answers: Vec<_> = objects.iter().map(|object| self.why(object)).collect();
        answers.push(self.ask(&Question::default()));
        for answer in &answers {
            assert_eq!(answer.repair.as_ref().expect("a repair").commands, commands);
        }
        answers.swap_remove(0)
    }

    #[track_caller]
    fn assert_undo(&self, objects: &[&str], revision: Revision) -> Explanation {
        self.assert_repair(objects, &[&format!("rutter undo -n shop {revision}")])
    }
}

fn chain(answer: &Explanation) -> Vec<(&str, Certainty)> {
    let causes = answer.causes.iter();
    causes
        .map(|cause| (cause.change.text.split('/').next().unwrap_or(""), cause.certainty))
        .collect()
}

#[track_caller]
fn assert_finds(answer: &Explanation, phrase: &str) {
    assert!(answer.findings.iter().any(|it| it.text.contains(phrase)), "no {phrase:?}");
}

#[test]
fn a_crash_leads_to_the_restart_and_suspects_the_config_map() {
    let mut shop = Shop::new();
    shop.set("cm/settings", "/data/LEVEL", "warn");
    shop.restart();
    for _ in 0..2 {
        let revision = shop.cluster.start_pod(&shop.newest_pod());
        shop.settle(revision);
    }
    let edit = shop.set("cm/settings", "/data/MODE", "fast");
    shop.set("cm/unused", "/data/a", "2");
    let restart = shop.restart();
    shop.crash();

    let pod = format!("pod/{}", shop.newest_pod().name);
    let answer = shop.assert_undo(&[&pod, "deploy/web", "svc/web", "ingress/front"], edit);
    assert_finds(&answer, "has restarted 1 time: container web exits with 1");
    let expected = [
        ("replica_set controller created pod", Certainty::Recorded),
        ("deployment controller created replicaset", Certainty::Proved),
        ("alice changed deployment", Certainty::Proved),
    ];
    assert_eq!(chain(&answer), expected);
    assert_eq!(answer.causes[2].change.revision, restart);
    let [suspect] = &answer.suspects[..] else { panic!("only one change is a suspect") };
    assert_eq!(suspect.change.fields, ["data.MODE: good -> fast"]);
    assert_eq!(answer.verdict, Verdict::Likely, "being the only change is no proof");

    shop.set("cm/settings", "/data/MODE", "good");
    let answer = shop.assert_repair(&["deploy/web"], &[&format!("kubectl delete -n shop {pod}")]);
    assert_eq!((answer.suspects[0].change.revision, &*answer.suspects[0].command), (edit, ""));
    let text = answer.repair.expect("a repair").text;
    assert!(text.contains(&format!("configmap/settings (revision {edit}) was taken back")));
}

#[test]
fn a_later_pod_of_a_rollout_leads_to_the_person_and_not_to_a_node() {
    let mut shop = Shop::new();
    let edit = shop.set("cm/settings", "/data/MODE", "fast");
    let restart = shop.restart();
    // Without a probe, a pod is ready until it crashes, so the rollout removes all good pods.
    for _ in 0..2 {
        let revision = shop.cluster.start_pod(&shop.newest_pod());
        shop.settle(revision);
    }
    for pod in shop.pods("web") {
        shop.cluster.crash_pod(&pod.key, 1);
    }
    shop.cluster.settle();

    for pod in shop.pods("web") {
        let answer = shop.assert_undo(&[&format!("pod/{}", pod.key.name)], edit);
        let root = answer.causes.last().expect("a chain");
        assert_eq!((root.change.revision, root.certainty), (restart, Certainty::Proved));
        assert!(answer.last_good.is_some_and(|good| good.revision < edit));
    }
}

#[test]
fn the_last_good_pod_is_found_while_it_terminates() {
    let mut shop = Shop::new();
    let old = shop.pods("web");
    for pod in &old {
        shop.cluster.overwrite("alice", "kubectl", &pod.key, |pod| {
            pod["metadata"]["finalizers"] = json!(["example.com/keep"]);
        });
    }
    let edit = shop.set("cm/settings", "/data/MODE", "fast");
    shop.restart();
    for _ in 0..2 {
        let revision = shop.cluster.start_pod(&shop.newest_pod());
        shop.settle(revision);
    }
    for pod in shop.pods("web") {
        assert_eq!(pod.facet.deleting.is_some(), old.iter().any(|old| old.uid == pod.uid));
        shop.cluster.crash_pod(&pod.key, 1);
    }
    shop.cluster.settle();

    let answer = shop.why(&format!("pod/{}", shop.newest_pod().name));
    assert!(answer.last_good.is_some_and(|good| good.revision < edit));
}

#[test]
fn the_output_chooses_among_suspects_and_the_first_change_of_a_field_is_undone() {
    let mut shop = Shop::new();
    let first = shop.set("cm/settings", "/data/MODE", "fast");
    shop.set("cm/settings", "/data/MODE", "faster");
    let password = shop.set("secret/login", "/data/password", "bmV3");
    shop.restart();
    shop.crash();

    let undos = [password.to_string(), format!("{first} --force")];
    let undos = undos.map(|words| format!("rutter undo -n shop {words}"));
    let answer = shop.assert_repair(&["deploy/web"], &[&undos[0], &undos[1]]);
    assert_eq!(answer.verdict, Verdict::Tie);
    assert!(!serde_json::to_string(&answer).expect("JSON").contains("b2xk"));
    let with_output = |output: &str| {
        let answer = shop.ask(&Question { output: Some(output.into()), ..Question::default() });
        answer.repair.expect("a repair").commands
    };
    assert_eq!(with_output("bad MODE"), [format!("rutter undo -n shop {first} --force")]);
    // The order must not confirm a guess of a Secret's value.
    assert_eq!(with_output("bad MODE bmV3"), with_output("bad MODE other"));
}

#[test]
fn a_bad_image_is_found_behind_a_restart_and_a_newer_good_pod() {
    let mut shop = Shop::new();
    shop.set("deploy/web", &format!("{CONTAINER}/image"), "web:2");
    shop.cluster.set_pods_start(false);
    let edit = shop.set("deploy/web", &format!("{CONTAINER}/image"), "web:typo");
    let old = shop.pods("web").remove(0);
    shop.delete(&format!("pod/{}", old.key.name));
    let revision = shop.cluster.start_pod(&shop.newest_pod());
    shop.settle(revision);
    shop.restart();
    shop.wait("ErrImagePull", "web:typo is not found");

    let answer = shop.assert_undo(&["deploy/web"], edit);
    assert!(answer.last_good.is_some_and(|good| good.revision > edit));
}

#[test]
fn a_crash_suspects_what_the_pod_needs_without_referring_to_it() {
    let policy = json!({"spec": {"podSelector": {}, "policyTypes": ["Egress"]}});
    let policy = object("networking.k8s.io/v1", "NetworkPolicy", "closed", policy);
    let undo = |revision| format!("rutter undo -n shop {revision}");
    let restore = |shop: &mut Shop, object: &str| {
        shop.delete(object);
        format!("rutter restore -n shop {object}")
    };
    let incidents: [&dyn Fn(&mut Shop) -> String; 4] = [
        &|shop| undo(shop.create("bob", policy.clone())),
        &|shop| undo(shop.set("deploy/db", "/spec/replicas", 0)),
        &|shop| restore(shop, "service/db"),
        &|shop| restore(shop, "rolebinding/reads"),
    ];
    for incident in incidents {
        let mut shop = Shop::new();
        let command = incident(&mut shop);
        shop.set("cm/unused", "/data/a", "2");
        shop.set("deploy/web", "/metadata/labels", json!({"team": "red"}));
        shop.crash();
        shop.assert_repair(&["deploy/web"], &[&command]);
    }
}

#[test]
fn a_missing_secret_is_restored_and_a_replaced_config_map_is_set_back() {
    let mut shop = Shop::new();
    shop.delete("secret/login");
    shop.restart();
    shop.wait("CreateContainerConfigError", "secret \"login\" not found");
    let answer = shop.assert_repair(&["deploy/web"], &["rutter restore -n shop secret/login"]);
    assert_finds(&answer, "secret/login does not exist");
    assert_eq!(chain(&answer), [("erin deleted secret", Certainty::Recorded)]);

    let mut shop = Shop::new();
    let before = shop.cluster.view().revision();
    shop.delete("cm/settings");
    shop.create("bob", object("v1", "ConfigMap", "settings", json!({"data": {"MODE": "fast"}})));
    shop.crash();
    let answer = shop.why("deploy/web");
    let command = &answer.repair.expect("a repair").commands[0];
    let at = command.strip_prefix("rutter restore -n shop configmap/settings --at ");
    let at = Revision(at.expect("a restore").parse().expect("a revision"));
    let object = |at| shop.cluster.past().object_at(&shop.key("cm/settings"), at).expect("is kept");
    assert_eq!(object(at), object(before));
    assert!(answer.suspects[0].change.fields.contains(&"data.MODE: good -> fast".into()));
}

#[test]
fn a_pending_pod_leads_to_the_change_without_which_it_would_fit() {
    let taint = json!([{"key": "repair", "effect": "NoSchedule"}]);
    for (pointer, value) in [("/spec/unschedulable", json!(true)), ("/spec/taints", taint)] {
        let mut shop = Shop::new();
        let edit = shop.set("node/n2", pointer, value);
        shop.set("node/n1", "/metadata/labels/rack", "7");
        shop.set("deploy/web", "/spec/replicas", 7);
        let answer = shop.assert_repair(&["deploy/web"], &[&format!("rutter undo {edit}")]);
        let confirmed: Vec<_> = answer.suspects.iter().map(|it| it.confirmed).collect();
        assert_eq!(confirmed, [true, false], "the node and the scaling, but not the label");
        assert_eq!(answer.scheduling.expect("nodes").placement.nodes.len(), 2);
        assert_eq!(shop.why("node/n2").repair, answer.repair);
    }

    let mut shop = Shop::new();
    let edit = shop.set("deploy/web", &format!("{CONTAINER}/resources/requests/cpu"), "40");
    assert!(shop.assert_undo(&["deploy/web"], edit).suspects[0].confirmed);
}

#[test]
fn a_preempted_pod_leads_to_the_author_of_the_preemptor() {
    let mut shop = Shop::new();
    let class = object("scheduling.k8s.io/v1", "PriorityClass", "high", json!({"value": 9}));
    shop.create("dave", class);
    let victim = shop.newest_pod();
    let mut train = objects::deployment("default", "train", 2);
    train["spec"]["template"]["spec"]["priorityClassName"] = "high".into();
    train["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "3500m"}});
    let created = shop.create("dave", train);

    let answer = shop.why(&format!("pod/{}", victim.name));
    assert_finds(&answer, "PreemptionByScheduler");
    assert_eq!(answer.causes.last().expect("a chain").change.revision, created);
    assert_eq!(answer.repair.expect("a repair").commands, ["rutter why -n shop deployment/web"]);
    shop.assert_repair(&["deploy/web"], &[&format!("rutter undo -n default {created}")]);
}

#[test]
fn an_eviction_by_a_timer_leads_to_the_taint() {
    let mut shop = Shop::new();
    let toleration = json!([{"key": "repair", "operator": "Exists", "tolerationSeconds": 600}]);
    shop.set("deploy/web", "/spec/template/spec/tolerations", toleration);
    let pod = shop.pods("web").remove(0);
    let node = format!("node/{}", pod.facet.field("spec.nodeName").expect("it is bound"));
    let now = shop.cluster.now().rfc3339();
    let taint = json!([{"key": "repair", "effect": "NoExecute", "timeAdded": now}]);
    shop.set(&node, "/spec/taints", taint);
    shop.set(&node, "/spec/unschedulable", true);
    shop.cluster.advance(Duration::from_mins(11));

    let expected = [
        ("node_lifecycle controller deleted pod", Certainty::Recorded),
        ("bob changed node", Certainty::Proved),
    ];
    assert_eq!(chain(&shop.why(&format!("pod/{}", pod.key.name))), expected);
}

#[test]
fn a_refused_pod_leads_to_the_quota_or_the_missing_account() {
    let quota = object("v1", "ResourceQuota", "small", json!({"spec": {"hard": {"pods": "3"}}}));
    let mut shop = Shop::new();
    let created = shop.create("bob", quota);
    shop.set("deploy/web", &format!("{CONTAINER}/image"), "web:2");
    let answer = shop.assert_undo(&["deploy/web"], created);
    assert_finds(&answer, "exceeded quota: small");
    assert_eq!(answer.suspects[0].change.fields, ["spec.hard: {pods: 3}"]);
    assert!(answer.suspects[0].confirmed);

    let mut shop = Shop::new();
    shop.delete("sa/clerk");
    shop.set("deploy/web", "/spec/replicas", 3);
    shop.assert_repair(&["deploy/web"], &["rutter restore -n shop serviceaccount/clerk"]);
}

#[test]
fn a_refusal_by_a_webhook_leads_to_its_stopped_server() {
    let mut shop = Shop::new();
    let service = json!({"service": {"namespace": "shop", "name": "db"}});
    let webhooks = json!({"webhooks": [{"name": "check.example.com", "clientConfig": service}]});
    let kind = "ValidatingWebhookConfiguration";
    let created =
        shop.create("bob", object("admissionregistration.k8s.io/v1", kind, "checks", webhooks));
    // No webhook is called in this cluster, so the refusal is written here.
    let refuse = |shop: &mut Shop| {
        let message = "failed calling webhook \"check.example.com\": no endpoints available";
        let condition = json!({"type": "ReplicaFailure", "status": "True", "message": message});
        shop.cluster.overwrite(
            "system:controller:deployment",
            "",
            &shop.key("deploy/web"),
            |web| {
                web["status"] = json!({"conditions": [condition]});
            },
        );
        shop.why("deploy/web")
    };
    let answer = refuse(&mut shop);
    assert_eq!(answer.repair.expect("a repair").commands, [format!("rutter undo {created}")]);

    let stopped = shop.set("deploy/db", "/spec/replicas", 0);
    let repair = refuse(&mut shop).repair.expect("a repair");
    assert_eq!(repair.commands, [format!("rutter undo -n shop {stopped}")]);
}

#[test]
fn requests_that_reach_no_pod_lead_to_a_confirmed_change() {
    let closed = json!({"spec": {"podSelector": {}, "policyTypes": ["Ingress"]}});
    let closed = object("networking.k8s.io/v1", "NetworkPolicy", "closed", closed);
    let incidents: [&dyn Fn(&mut Shop) -> Revision; 7] = [
        &|shop| shop.set("svc/web", "/spec/selector/app", "wbe"),
        &|shop| shop.set("svc/web", "/spec/ports/0/targetPort", 81),
        &|shop| shop.set("svc/web", "/spec/ports/0/targetPort", "http"),
        &|shop| shop.set("svc/web", "/spec/ports/0/port", 81),
        &|shop| shop.set("ingress/front", "/spec/defaultBackend/service/name", "wbe"),
        &|shop| shop.set("deploy/web", "/spec/replicas", 0),
        &|shop| shop.create("bob", closed.clone()),
    ];
    for incident in incidents {
        let mut shop = Shop::new();
        let revision = incident(&mut shop);
        shop.set("svc/web", "/metadata/labels", json!({"team": "red"}));
        assert!(shop.assert_undo(&["ingress/front"], revision).suspects[0].confirmed);
    }

    for object in ["deployment/web", "service/web"] {
        let mut shop = Shop::new();
        shop.delete(object);
        shop.assert_repair(
            &["ingress/front", object],
            &[&format!("rutter restore -n shop {object}")],
        );
    }
}

#[test]
fn a_pause_is_blamed_and_not_the_rollout_that_it_stops() {
    let mut shop = Shop::new();
    let paused = shop.set("deploy/web", "/spec/paused", true);
    shop.set("deploy/web", &format!("{CONTAINER}/image"), "web:2");
    assert_finds(&shop.assert_undo(&["deploy/web"], paused), "its rollout is paused");
}

#[test]
fn a_claim_leads_to_its_deleted_class() {
    let mut shop = Shop::new();
    let class = json!({"provisioner": "example.com/disk"});
    shop.create("alice", object("storage.k8s.io/v1", "StorageClass", "fast", class));
    shop.delete("sc/fast");
    let spec = json!({
        "storageClassName": "fast", "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    });
    shop.create("alice", object("v1", "PersistentVolumeClaim", "data", json!({"spec": spec})));
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    shop.set("deploy/web", "/spec/template/spec/volumes", volumes);
    let restore = "rutter restore storageclass/fast";
    assert_eq!(shop.why("pvc/data").repair.expect("a repair").commands, [restore]);
    shop.assert_repair(&["deploy/web"], &[restore]);
}

#[test]
fn a_namespace_that_stays_leads_to_the_program_of_the_finalizer() {
    let mut shop = Shop::new();
    let mut cleaner = objects::deployment("ops", "cleaner", 1);
    cleaner["spec"]["template"]["spec"]["serviceAccountName"] = "cleaner".into();
    let mut account = object("v1", "ServiceAccount", "cleaner", json!({}));
    account["metadata"]["namespace"] = "ops".into();
    for object in [objects::namespace("ops"), account, cleaner] {
        shop.create("alice", object);
    }
    let user = "system:serviceaccount:ops:cleaner";
    shop.cluster.edit(user, "cleaner", &shop.key("cm/unused"), |map| {
        map["metadata"]["finalizers"] = json!(["example.com/cleanup"]);
    });
    shop.delete("ns/shop");
    assert_eq!(shop.why("ns/shop").verdict, Verdict::Progressing);
    shop.cluster.advance(Duration::from_mins(1));
    let patch = r#"--type=merge -p '{"metadata":{"finalizers":[]}}'"#;
    shop.assert_repair(&["ns/shop"], &[&format!("kubectl patch -n shop configmap/unused {patch}")]);

    shop.cluster.delete("erin", "kubectl", &Key::new("deployments.apps", "ops", "cleaner"));
    shop.cluster.advance(Duration::from_hours(49));
    let answer = shop.assert_repair(&["ns/shop"], &["rutter restore -n ops deployment/cleaner"]);
    assert_finds(&answer, "namespace/shop has been terminating for 2d");
    assert_finds(&answer, "from service account ops/cleaner");
    assert_eq!(chain(&answer), [("erin deleted namespace", Certainty::Recorded)]);

    shop.set("cm/unused", "/metadata/finalizers", json!([]));
    let restore = ["rutter restore namespace/shop"];
    let answer = shop.assert_repair(&["deploy/web", "cm/settings", "ns/shop"], &restore);
    assert_eq!(chain(&answer)[1], ("erin deleted namespace", Certainty::Proved));
}

#[test]
fn a_deleted_node_needs_a_token_and_no_restore() {
    let mut shop = Shop::new();
    shop.delete("node/n2");
    let repair = shop.why("node/n2").repair.expect("a repair");
    assert_eq!(repair.commands, ["rutter token --role node"]);
}

#[test]
fn a_lost_node_is_named_and_no_change_is_blamed() {
    let mut shop = Shop::new();
    let pod = shop.pods("web").remove(0);
    let node = format!("node/{}", pod.facet.field("spec.nodeName").expect("it is bound"));
    shop.set(&node, "/metadata/labels/rack", "7");
    shop.lose_node(&shop.key(&node).name);
    let answer = shop.assert_repair(&["deploy/web", &node], &["systemctl restart rutter-node"]);
    assert_finds(&answer, "has Ready=Unknown");
}

#[test]
fn a_container_with_an_old_input_gets_a_warning() {
    let mut shop = Shop::new();
    let answer = shop.why("deploy/web");
    assert!(answer.healthy && answer.suspects.is_empty() && answer.repair.is_none());

    shop.set("cm/settings", "/data/MODE", "fast");
    let answer = shop.why("deploy/web");
    assert!(answer.healthy && answer.suspects.is_empty());
    assert!(answer.warnings[0].contains("an old value of data.MODE of configmap/settings"));
    shop.set("cm/settings", "/data/MODE", "good");
    assert!(shop.why("deploy/web").repair.is_none());
}

#[test]
fn a_default_from_admission_is_undone_and_the_pod_is_replaced() {
    let mut shop = Shop::new();
    let limits =
        json!({"spec": {"limits": [{"type": "Container", "default": {"memory": "512Ki"}}]}});
    let created = shop.create("bob", object("v1", "LimitRange", "defaults", limits));
    shop.restart();
    shop.set("cm/unused", "/data/a", "2");
    shop.set("deploy/web", "/metadata/labels", json!({"team": "red"}));
    shop.crash();

    let undo = format!("rutter undo -n shop {created}");
    let delete = format!("kubectl delete -n shop pod/{}", shop.newest_pod().name);
    let answer = shop.assert_repair(&["svc/web"], &[&undo, &delete]);
    let [suspect] = &answer.suspects[..] else { panic!("only the LimitRange is a suspect") };
    assert!(suspect.change.fields[0].contains("memory: 512Ki"));
    let change = shop.ask(&Question { revision: Some(created), ..Question::default() });
    assert_eq!(change.causes[0].change.fields, suspect.change.fields);

    shop.delete("limitrange/defaults");
    assert!(shop.assert_repair(&["svc/web"], &[&delete]).suspects[0].command.is_empty());
}

#[test]
fn neither_a_harmless_change_nor_an_undo_is_reversed() {
    let mut shop = Shop::new();
    let quota = json!({"spec": {"hard": {"pods": "30"}}});
    shop.create("bob", object("v1", "ResourceQuota", "large", quota));
    let view = shop.cluster.view();
    let writes = vec![remove(view.get_key(&shop.key("resourcequota/large")).expect("it exists"))];
    let note = RequestNote { transaction: Some("undo 1".into()), ..RequestNote::default() };
    let note = Note::Request(note).encode().into();
    let read = view.revision();
    let undo = Command { actor: "erin".into(), note, read, writes, ..Command::default() };
    shop.cluster.submit(undo);
    shop.set("cm/unused", "/data/a", "2");
    shop.set("deploy/web", "/metadata/labels", json!({"team": "red"}));
    for answer in [shop.why("svc/web"), shop.ask(&Question::default())] {
        assert!(answer.healthy && answer.repair.is_none());
    }

    shop.crash();
    assert!(shop.why("svc/web").repair.expect("advice").commands[0].starts_with("kubectl logs"));
}

#[test]
fn a_target_port_that_no_policy_admits_is_a_problem() {
    let mut shop = Shop::new();
    let spec = json!({
        "podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"],
        "ingress": [{"ports": [{"port": 80, "protocol": "TCP"}]}],
    });
    let policy = object("networking.k8s.io/v1", "NetworkPolicy", "allow", json!({"spec": spec}));
    shop.create("alice", policy);
    assert!(shop.why("svc/web").healthy);

    let edit = shop.set("networkpolicy/allow", "/spec/ingress/0/ports/0/port", 81);
    let answer = shop.assert_undo(&["svc/web"], edit);
    assert_finds(&answer, "no ingress rule admits the target port 80");
    assert!(answer.suspects[0].confirmed);
    assert!(answer.repair.expect("a repair").text.contains("security control"));
}

#[test]
fn a_drain_leads_to_the_cordons_and_not_to_the_eviction() {
    let mut shop = Shop::new();
    shop.set("node/n1", "/spec/unschedulable", true);
    let cordon = shop.set("node/n2", "/spec/unschedulable", true);
    let pod = shop.pods("db").remove(0);
    let eviction = shop.delete(&format!("pod/{}", pod.key.name));

    let answer = shop.why("deploy/db");
    assert!(answer.suspects.iter().all(|it| it.change.object.starts_with("node/")));
    assert_eq!(answer.repair.expect("a repair").commands, [format!("rutter undo {cordon}")]);
    let answer = shop.ask(&Question { revision: Some(eviction), ..Question::default() });
    assert_eq!(answer.repair.expect("a repair").commands, ["rutter why -n shop deployment/db"]);
}

/// Makes changes that cause no problem.
fn add_noise(shop: &mut Shop) {
    shop.set("deploy/db", "/spec/replicas", 2);
    shop.set("node/n1", "/spec/unschedulable", true);
    shop.set("node/n1", "/spec/unschedulable", false);
    shop.set("node/n2", "/spec/unschedulable", true);
    shop.delete("cm/unused");
}

#[test]
fn a_pod_that_fits_no_node_has_no_unrelated_suspect() {
    let mut shop = Shop::new();
    add_noise(&mut shop);
    let container = json!({"name": "c", "image": "c:1", "resources": {"requests": {"cpu": "99"}}});
    shop.create("dave", object("v1", "Pod", "big", json!({"spec": {"containers": [container]}})));
    assert!(shop.why("pod/big").suspects.is_empty());
}

#[test]
fn a_mistyped_class_and_an_eviction_by_a_node_lead_to_their_authors() {
    let mut shop = Shop::new();
    let spec = json!({
        "storageClassName": "fsat", "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    });
    shop.create("dave", object("v1", "PersistentVolumeClaim", "data", json!({"spec": spec})));
    let pod = shop.newest_pod();
    let revision = shop.cluster.overwrite("system:node:n1", "", &pod, |pod| {
        pod["status"] = json!({"phase": "Failed", "reason": "Evicted", "message": "It is full."});
    });
    shop.settle(revision);
    add_noise(&mut shop);

    for (object, user) in [("pvc/data".into(), "dave"), (format!("pod/{}", pod.name), "alice")] {
        let answer = shop.why(&object);
        assert!(answer.suspects.is_empty() && answer.causes[0].change.fields.is_empty());
        assert_eq!(answer.causes.last().expect("a chain").change.user, user);
    }
}

#[test]
fn a_namespace_that_stays_leads_to_an_aggregated_server() {
    let mut shop = Shop::new();
    let spec =
        json!({"group": "a.io", "version": "v1", "service": {"namespace": "a", "name": "a"}});
    let server = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "spec": spec,
        "metadata": {"name": "v1.a.io"},
    });
    let created = shop.create("bob", server);
    shop.cluster.overwrite("system:rutter:control", "", &shop.key("apiservice/v1.a.io"), |it| {
        it["status"] = json!({"conditions": [{"type": "Available", "status": "False"}]});
    });
    shop.delete("ns/shop");
    shop.cluster.advance(Duration::from_mins(5));
    shop.assert_repair(&["ns/shop", "apiservice/v1.a.io"], &[&format!("rutter undo {created}")]);
}

#[test]
fn repeated_evictions_lead_to_the_limit() {
    let mut shop = Shop::new();
    let limits = json!({"memory": "1Mi"});
    let limited = shop.set("deploy/web", &format!("{CONTAINER}/resources/limits"), limits);
    for _ in 0..2 {
        shop.cluster.advance(Duration::from_secs(10));
        assert!(shop.why("deploy/web").healthy);
        shop.cluster.overwrite("system:node:n1", "", &shop.newest_pod(), |pod| {
            pod["status"] = json!({"phase": "Failed", "reason": "Evicted", "message": "Too much."});
        });
    }
    shop.cluster.advance(Duration::from_secs(1));
    assert_finds(&shop.assert_undo(&["deploy/web"], limited), "was terminated (Evicted)");
}

#[test]
fn a_workload_that_waits_to_replace_a_rejected_pod_has_failed() {
    let mut shop = Shop::new();
    // The controller's delay doubles, until it is longer than these pauses.
    for _ in 0..6 {
        shop.cluster.overwrite("system:node:n1", "", &shop.newest_pod(), |pod| {
            pod["status"] = json!({"phase": "Failed", "reason": "NodeAffinity"});
        });
        shop.cluster.advance(Duration::from_secs(1));
    }
    assert_finds(&shop.why("deploy/web"), "was terminated (NodeAffinity)");
}

#[test]
fn the_repair_of_a_taint_keeps_a_later_one() {
    let mut shop = Shop::new();
    let first = json!({"key": "repair", "effect": "NoSchedule"});
    shop.set("node/n1", "/spec/taints", json!([first]));
    let both = json!([first, {"key": "gpu", "effect": "PreferNoSchedule"}]);
    shop.set("node/n1", "/spec/taints", both);
    let answer = shop.why("node/n1");
    assert_eq!(
        answer.repair.expect("a repair").commands,
        ["kubectl taint node n1 repair:NoSchedule-"]
    );
}
