//! The questions of controllers to admission webhooks and policies, and decisions with answers.
use crate::cluster::{Cluster, all, daemon_set, deployment, jobs, replica_set, stateful_set};
use api::admission::question::{Question, Review};
use controllers::framework::admission::{Admission, OpenQuestion, record};
use model::answers::{Action, Answers};
use model::command::{Change, Command};
use model::decision::Decision;
use model::object::key::Key;
use proptest::prelude::*;
use serde_json::{Value, json};
use store::context::Context;

const SETS: &str = "replicasets.apps";

/// A cluster with a webhook for these operations on all resources.
fn cluster(operations: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(3);
    add_webhook(&mut cluster, "all", operations, json!({}));
    cluster
}

fn add_webhook(cluster: &mut Cluster, name: &str, operations: &[&str], selector: Value) {
    let rule = json!({
        "operations": operations, "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"],
    });
    let webhook = json!({"name": "a.example.com", "rules": [rule], "objectSelector": selector});
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": name}, "webhooks": [webhook],
    });
    cluster.create("mutatingwebhookconfigurations.admissionregistration.k8s.io", configuration);
}

/// One key of one controller, with its answers.
struct Reconciliation {
    controller: &'static str,
    key: Key,
    answers: Answers,
}

impl Reconciliation {
    fn new(controller: &'static str, resource: &str, namespace: &str, name: &str) -> Self {
        Self { controller, key: Key::new(resource, namespace, name), answers: Answers::default() }
    }

    fn decide(&self, cluster: &Cluster) -> (Decision, Vec<OpenQuestion>) {
        let view = cluster.view();
        let controller = all().iter().find(|one| one.name == self.controller).expect("a name");
        let context = Context { answers: &self.answers, ..Context::at(&view, cluster.now()) };
        controller.decision_with(&Admission::of(&view), context, &self.key)
    }

    /// Answers all questions of one round.
    fn ask(&mut self, cluster: &Cluster, answer: impl Fn(&Question) -> Result<Review, String>) {
        let questions = self.decide(cluster).1;
        assert!(!questions.is_empty(), "{} has no question", self.key);
        let reviews = questions.into_iter().map(|open| (answer(&open.question), open));
        let reviews = reviews.map(|(review, open)| (open, review)).collect();
        record(&mut self.answers, &cluster.view(), reviews);
    }

    /// Submits the decision, after a check that its notes are enough to repeat it.
    fn submit(&self, cluster: &mut Cluster) {
        let (decision, questions) = self.decide(cluster);
        assert!(questions.is_empty(), "{questions:?}");
        for proposed in &decision.commands {
            let command = store::testing::command(1, proposed.writes.clone());
            let command = Command { note: proposed.note.as_str().into(), ..command };
            let (answers, _) = Answers::of_command(&command).expect("the note has the answers");
            let replay = Self { answers, key: self.key.clone(), ..*self }.decide(cluster).0;
            assert!(
                replay.commands.iter().any(|again| again.writes == proposed.writes),
                "{proposed:?} is not in {replay:?}"
            );
        }
        for proposed in decision.commands {
            cluster.submit(proposed.writes, &proposed.note);
        }
    }
}

fn changed(question: &Question, change: impl FnOnce(&mut Value)) -> Result<Review, String> {
    let mut object = question.new_value();
    change(&mut object);
    Ok(Review { object: Some(object), changed_by: vec!["a.example.com".into()] })
}

fn failure(cluster: &Cluster) -> String {
    let set = cluster.get(SETS, "default", "web").expect("the set");
    set["status"]["conditions"][0]["message"].as_str().unwrap_or_default().to_owned()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_later_view_of_the_same_objects_needs_no_new_answer(
        kind in 0..5_usize, replicas in 1..6_u64, seconds in 1..40_u64,
    ) {
        let mut job = jobs::job(json!({"parallelism": replicas}));
        job["metadata"]["name"] = "web".into();
        let (controller, resource, object) = [
            ("replica_set", SETS, replica_set("web", replicas)),
            ("deployment", "deployments.apps", deployment("web", replicas)),
            ("stateful_set", "statefulsets.apps", stateful_set("web", replicas)),
            ("daemon_set", "daemonsets.apps", daemon_set("web")),
            ("job", "jobs.batch", job),
        ][kind].clone();
        let mut cluster = cluster(&["*"]);
        cluster.create(resource, object);
        // A Job first gets its selector, which is no question.
        cluster.run_only(|name| name == "job");
        let mut sync = Reconciliation::new(controller, resource, "default", "web");
        prop_assert_eq!(sync.decide(&cluster).0.commands, []);
        sync.ask(&cluster, |_| Ok(Review::default()));

        cluster.pass(seconds);
        let unrelated = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "m", "namespace": "default"},
        });
        cluster.create("configmaps", unrelated);
        sync.submit(&mut cluster);
        prop_assert!(cluster.list("pods", "").len() + cluster.list(SETS, "").len() > 0);
    }
}

#[test]
fn an_answer_does_not_hold_for_another_template_namespace_or_configuration() {
    let changes: [fn(&mut Cluster); 3] = [
        |cluster| {
            cluster.update(SETS, "default", "web", |set| {
                set["spec"]["template"]["spec"]["hostPID"] = true.into();
            });
        },
        |cluster| {
            cluster.update("namespaces", "", "default", |namespace| {
                namespace["metadata"]["labels"] = json!({"inject": "yes"});
            });
        },
        |cluster| add_webhook(cluster, "second", &["CREATE"], json!({})),
    ];
    for change in changes {
        let mut cluster = cluster(&["CREATE"]);
        cluster.create(SETS, replica_set("web", 2));
        let mut sync = Reconciliation::new("replica_set", SETS, "default", "web");
        sync.ask(&cluster, |_| Ok(Review::default()));
        change(&mut cluster);
        let (decision, questions) = sync.decide(&cluster);
        assert_eq!((decision.commands.len(), questions.len()), (0, 2));
    }
}

#[test]
fn a_label_that_the_controller_adds_is_matched_too() {
    let mut cluster = Cluster::new(1);
    let selector = json!({"matchLabels": {"apps.kubernetes.io/pod-index": "0"}});
    add_webhook(&mut cluster, "first", &["CREATE"], selector);
    cluster.create("statefulsets.apps", stateful_set("web", 1));
    let sync = Reconciliation::new("stateful_set", "statefulsets.apps", "default", "web");
    let [open] = &sync.decide(&cluster).1[..] else { panic!("the pod is the only question") };
    let account = "system:serviceaccount:kube-system:statefulset-controller";
    assert_eq!((&*open.question.user.name, open.question.is_unfinished), (account, true));
}

#[test]
fn a_change_that_hides_a_pod_from_its_controller_is_refused() {
    let cases: [(&str, fn(&mut Value)); 3] = [
        ("the owner reference", |pod| pod["metadata"]["ownerReferences"] = json!([])),
        ("the labels that replicasets.apps/default/web selects", |pod| {
            pod["metadata"]["labels"]["app"] = "other".into();
        }),
        ("the finalizer example.com/count", |pod| pod["metadata"]["finalizers"] = json!([])),
    ];
    for (part, change) in cases {
        let mut cluster = cluster(&["CREATE"]);
        let mut set = replica_set("web", 2);
        set["spec"]["template"]["metadata"]["finalizers"] = json!(["example.com/count"]);
        cluster.create(SETS, set);
        let mut sync = Reconciliation::new("replica_set", SETS, "default", "web");
        sync.ask(&cluster, |question| changed(question, change));
        sync.submit(&mut cluster);

        let message = format!("has changed {part}, which the controller depends on");
        assert_eq!(failure(&cluster), format!("admission by a.example.com {message}"));
        assert!(cluster.list("pods", "").is_empty());
    }
}

#[test]
fn a_webhook_may_change_a_label_that_only_the_template_has() {
    let mut cluster = cluster(&["CREATE"]);
    let mut set = replica_set("web", 1);
    set["spec"]["template"]["metadata"]["labels"]["team"] = "a".into();
    cluster.create(SETS, set);
    let mut sync = Reconciliation::new("replica_set", SETS, "default", "web");
    sync.ask(&cluster, |one| changed(one, |pod| pod["metadata"]["labels"]["team"] = "b".into()));
    sync.submit(&mut cluster);
    assert_eq!(cluster.list("pods", "")[0]["metadata"]["labels"]["team"], "b");
}

#[test]
fn a_deployment_reports_a_replica_set_whose_template_a_webhook_changes() {
    let mut cluster = cluster(&["CREATE"]);
    cluster.create("deployments.apps", deployment("web", 1));
    let mut sync = Reconciliation::new("deployment", "deployments.apps", "default", "web");
    let change = |set: &mut Value| set["spec"]["template"]["spec"]["hostPID"] = true.into();
    sync.ask(&cluster, |question| changed(question, change));
    sync.submit(&mut cluster);

    let web = cluster.get("deployments.apps", "default", "web").expect("the Deployment");
    assert_eq!(crate::cluster::condition(&web, "Progressing"), ("False", "ReplicaSetCreateError"));
    assert!(web["status"].to_string().contains("a.example.com has changed spec.template"));
    assert!(cluster.list(SETS, "").is_empty());
    assert_eq!(sync.decide(&cluster).0.commands, [], "the refusal is reported once");
}

#[test]
fn a_status_is_no_question_and_an_admitted_update_keeps_the_newest_one() {
    let mut cluster = cluster(&["UPDATE"]);
    cluster.create("deployments.apps", deployment("web", 1));
    cluster.settle();
    assert_eq!(cluster.active("default").len(), 1, "a rollout updates only statuses");

    cluster.update("deployments.apps", "default", "web", |web| web["spec"]["replicas"] = 2.into());
    let mut sync = Reconciliation::new("deployment", "deployments.apps", "default", "web");
    let change = |set: &mut Value| set["metadata"]["annotations"]["seen"] = "yes".into();
    sync.ask(&cluster, |question| changed(question, change));
    let name = jobs::name(&cluster.list(SETS, "")[0]);
    cluster.update(SETS, "default", &name, |set| {
        set["status"]["readyReplicas"] = 0.into();
        set["status"]["availableReplicas"] = 0.into();
    });
    sync.submit(&mut cluster);

    let set = &cluster.list(SETS, "")[0];
    let fields = ["/spec/replicas", "/metadata/annotations/seen", "/status/readyReplicas"];
    assert_eq!(json!(fields.map(|field| set.pointer(field))), json!([2, "yes", 0]));
}

#[test]
fn a_refused_deletion_keeps_only_its_own_object_in_a_namespace() {
    let mut cluster = Cluster::new(0);
    cluster.create("namespaces", crate::cluster::namespace("old"));
    for name in ["a", "kept", "z"] {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": "old"},
        });
        cluster.create("secrets", secret);
    }
    add_webhook(&mut cluster, "all", &["DELETE"], json!({}));
    cluster.delete("namespaces", "", "old", "");

    let mut sync = Reconciliation::new("namespace", "namespaces", "", "old");
    sync.ask(&cluster, |question| {
        assert_eq!((question.action, &question.new), (Action::Delete, &None));
        if &*question.key.name == "kept" { Err("no".into()) } else { Ok(Review::default()) }
    });
    let (decision, _) = sync.decide(&cluster);
    let writes = decision.commands.iter().flat_map(|command| &command.writes);
    assert_eq!(writes.filter(|write| write.change == Change::Delete).count(), 2);
    sync.submit(&mut cluster);

    assert_eq!(cluster.list("secrets", "old").iter().map(jobs::name).collect::<Vec<_>>(), ["kept"]);
    assert_eq!(cluster.list("events", "default")[0]["message"], "Error deleting secrets: no");
    sync.answers = Answers::default();
    assert_eq!(sync.decide(&cluster).0.commands, [], "the condition stays for the next attempt");
    let old = cluster.get("namespaces", "", "old").expect("the namespace");
    let failure = crate::cluster::condition(&old, "NamespaceDeletionContentFailure");
    assert_eq!(failure, ("True", "ContentDeletionFailed"));
}

#[test]
fn a_namespace_stops_reporting_a_refusal_when_the_blocked_deletion_has_begun() {
    let mut cluster = Cluster::new(0);
    cluster.create("namespaces", crate::cluster::namespace("old"));
    let metadata = json!({"name": "kept", "namespace": "old", "finalizers": ["example.com/keep"]});
    cluster.create("secrets", json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
    add_webhook(&mut cluster, "all", &["DELETE"], json!({}));
    cluster.delete("namespaces", "", "old", "");
    let mut sync = Reconciliation::new("namespace", "namespaces", "", "old");
    sync.ask(&cluster, |_| Err("no".into()));
    sync.submit(&mut cluster);
    let failure = |cluster: &Cluster| {
        let old = cluster.get("namespaces", "", "old").expect("the namespace");
        crate::cluster::condition(&old, "NamespaceDeletionContentFailure").0.to_owned()
    };
    cluster.run_only(|_| false);
    assert_eq!(failure(&cluster), "True");

    cluster.delete("secrets", "old", "kept", "");
    cluster.run_only(|controller| controller == "namespace");
    assert_eq!(failure(&cluster), "False");
}

#[test]
fn a_status_follows_the_pods_while_their_deletion_is_refused() {
    let mut job = jobs::job(json!({"parallelism": 3}));
    job["metadata"]["name"] = "web".into();
    let mut parallel_set = stateful_set("web", 3);
    parallel_set["spec"]["podManagementPolicy"] = "Parallel".into();
    for (controller, resource, object, ready) in [
        ("replica_set", SETS, replica_set("web", 3), "readyReplicas"),
        ("stateful_set", "statefulsets.apps", parallel_set, "readyReplicas"),
        ("daemon_set", "daemonsets.apps", daemon_set("web"), "numberReady"),
        ("job", "jobs.batch", job, "ready"),
    ] {
        let mut cluster = cluster(&["DELETE"]);
        cluster.create(resource, object);
        cluster.settle();
        cluster.update(resource, "default", "web", |web| match controller {
            "job" => web["spec"]["parallelism"] = 1.into(),
            "daemon_set" => web["spec"]["template"]["spec"]["containers"][0]["image"] = "b".into(),
            _ => web["spec"]["replicas"] = 1.into(),
        });
        let failing = jobs::name(&cluster.active("default")[0]);
        cluster.update("pods", "default", &failing, |pod| pod["status"]["conditions"] = json!([]));

        let mut sync = Reconciliation::new(controller, resource, "default", "web");
        for _ in 0..3 {
            while !sync.decide(&cluster).1.is_empty() {
                sync.ask(&cluster, |_| Err("this pod must stay".into()));
            }
            sync.submit(&mut cluster);
        }
        assert!(!sync.answers.refused.is_empty(), "{controller} has tried no deletion");
        assert_eq!(cluster.active("default").len(), 3, "{controller}");
        let web = cluster.get(resource, "default", "web").expect("the workload exists");
        assert_eq!(web["status"][ready], 2, "{controller}");
    }
}

#[test]
fn pods_that_no_longer_fit_into_the_quota_are_asked_about_again() {
    let mut cluster = cluster(&["CREATE"]);
    cluster.create(SETS, replica_set("web", 3));
    let mut sync = Reconciliation::new("replica_set", SETS, "default", "web");
    sync.ask(&cluster, |_| Ok(Review::default()));
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "q", "namespace": "default"}, "spec": {"hard": {"pods": "2"}},
    });
    cluster.create("resourcequotas", quota);
    sync.ask(&cluster, |_| Ok(Review::default()));
    sync.submit(&mut cluster);

    assert_eq!(cluster.list("pods", "").len(), 2);
    let usage = "requested: pods=1, used: pods=2, limited: pods=2";
    assert_eq!(
        failure(&cluster),
        format!("pods \"web-\" is forbidden: exceeded quota: q, {usage}")
    );
}

#[test]
fn a_replica_set_is_scaled_although_a_webhook_changes_its_template() {
    let mut cluster = cluster(&["UPDATE"]);
    cluster.create("deployments.apps", deployment("web", 1));
    cluster.settle();
    cluster.update("deployments.apps", "default", "web", |web| web["spec"]["replicas"] = 0.into());
    let mut sync = Reconciliation::new("deployment", "deployments.apps", "default", "web");
    let change = |set: &mut Value| set["spec"]["template"]["spec"]["hostPID"] = true.into();
    sync.ask(&cluster, |question| changed(question, change));
    sync.submit(&mut cluster);

    let spec = &cluster.list(SETS, "")[0]["spec"];
    assert_eq!(json!([spec["replicas"], spec["template"]["spec"]["hostPID"]]), json!([0, null]));
}

#[test]
fn a_rollout_ends_although_its_history_may_not_be_deleted() {
    let mut cluster = cluster(&["DELETE"]);
    let mut web = deployment("web", 0);
    web["spec"]["revisionHistoryLimit"] = 0.into();
    cluster.create("deployments.apps", web);
    cluster.settle();
    cluster.update("deployments.apps", "default", "web", |web| {
        web["spec"]["template"]["spec"]["containers"][0]["image"] = "two".into();
    });
    cluster.settle();

    let web = cluster.get("deployments.apps", "default", "web").expect("the Deployment");
    assert_eq!(crate::cluster::condition(&web, "Progressing"), ("True", "NewReplicaSetAvailable"));
    assert_eq!(cluster.list(SETS, "").len(), 2);
}

#[test]
fn an_endpoint_slice_keeps_the_annotations_of_others() {
    let mut cluster = Cluster::new(1);
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "default"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
    });
    cluster.create("services", service);
    cluster.settle();
    let slices = "endpointslices.discovery.k8s.io";
    let name = jobs::name(&cluster.list(slices, "default")[0]);
    cluster
        .update(slices, "default", &name, |one| one["metadata"]["annotations"]["a"] = "b".into());
    cluster.settle();
    assert_eq!(cluster.list(slices, "default")[0]["metadata"]["annotations"]["a"], "b");
}
