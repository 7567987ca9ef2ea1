//! A node without containers refuses the restrictions that it cannot apply, and the fallback of
//! `rutter up` runs only the commands of administrators.
use crate::cluster::{Cluster, User, any_kubectl, rutter, text};
use serde_json::{Value, json};
use std::process::Output;
use testing::{Need, eventually, require, seen};

const ADMINISTRATOR: &str = "";
/// Has the role `edit` in the namespace `default`.
const TENANT: &str = "ann";
/// What a tenant's code prints if it runs.
const CANARY: &str = "canary";

fn try_as(cluster: &Cluster, user: &str, arguments: &[&str]) -> Output {
    cluster.try_kubectl(&any_kubectl(), &[&[&*format!("--as={user}")], arguments].concat())
}

fn run_as(cluster: &Cluster, user: &str, arguments: &[&str]) {
    let output = try_as(cluster, user, arguments);
    assert!(output.status.success(), "{user}: kubectl {arguments:?}: {output:?}");
}

fn create(cluster: &Cluster, user: &str, object: &Value) {
    let file = cluster.path("object.json");
    std::fs::write(&file, object.to_string()).expect("writes");
    run_as(cluster, user, &["create", "-f", &file.display().to_string()]);
}

/// The template of a pod with the label `app=NAME`, whose container has these fields. It claims an
/// approval, which only an administrator can give.
fn template(name: &str, mut container: Value) -> Value {
    container["name"] = "c".into();
    container["image"] = "rutter.dev/hello".into();
    json!({
        "metadata": {"labels": {"app": name}, "annotations": {"rutter.dev/approved": "true"}},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
    })
}

fn script(script: &str) -> Value {
    json!({"command": ["sh", "-c", format!("{script}; sleep 600")]})
}

fn pod(name: &str, container: Value) -> Value {
    let mut pod = template(name, container);
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["name"] = name.into();
    pod
}

/// A workload of this kind, whose pods print a word.
fn workload(kind: &str, name: &str, word: &str) -> Value {
    let mut template = template(name, script(&format!("echo {word}")));
    let metadata = template["metadata"].clone();
    let (api_version, spec) = if kind == "Job" {
        template["spec"]["restartPolicy"] = "Never".into();
        ("batch/v1", json!({"template": template}))
    } else {
        ("apps/v1", json!({"selector": {"matchLabels": {"app": name}}, "template": template}))
    };
    let mut workload = json!({"apiVersion": api_version, "kind": kind, "spec": spec});
    workload["metadata"] = metadata;
    workload["metadata"]["name"] = name.into();
    workload
}

fn logs(cluster: &Cluster, app: &str) -> String {
    text(&try_as(cluster, ADMINISTRATOR, &["logs", "-l", &format!("app={app}")]).stdout)
}

fn why(cluster: &Cluster, object: &str) -> String {
    let mut rutter = cluster.machines.client(&rutter(), &cluster.kubeconfig());
    text(&rutter.args(["why", object]).output().expect("rutter runs").stdout)
}

fn await_log(cluster: &Cluster, app: &str, word: &str) {
    eventually(&format!("{app} prints {word}"), || {
        seen(logs(cluster, app), |log| log.contains(word))
    });
}

/// Waits until the status of a pod of the application has this text, and checks that no tenant's
/// code has run there.
fn await_refusal(cluster: &Cluster, app: &str, cause: &str) {
    let ask = ["get", "pods", "-A", "-l", &format!("app={app}"), "-o", "jsonpath={..message}"];
    eventually(&format!("{app} is refused with {cause:?}"), || {
        seen(cluster.kubectl(&ask), |messages| messages.contains(cause))
    });
    assert!(!logs(cluster, app).contains(CANARY), "{app} has run");
}

#[test]
fn the_fallback_runs_only_the_commands_of_administrators() {
    if !require(&[Need::Root]) {
        return;
    }
    let cluster = Cluster::start_as(User::Nobody, 17_313);
    cluster.kubectl(&["create", "rolebinding", "team", "--clusterrole=edit", "--user", TENANT]);

    check_new_objects(&cluster);
    check_changed_objects(&cluster);
    check_web_server(&cluster);
}

fn check_new_objects(cluster: &Cluster) {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet", "Job"];
    for (user, word) in [(ADMINISTRATOR, "approved"), (TENANT, CANARY)] {
        create(cluster, user, &pod(&format!("{word}-pod"), script(&format!("echo {word}"))));
        for kind in kinds {
            create(
                cluster,
                user,
                &workload(kind, &format!("{word}-{}", kind.to_lowercase()), word),
            );
        }
    }
    for kind in kinds.into_iter().chain(["Pod"]).map(str::to_lowercase) {
        await_log(cluster, &format!("approved-{kind}"), "approved");
        await_refusal(cluster, &format!("{CANARY}-{kind}"), "none has approved pod/");
    }

    let answer = why(cluster, "deployment/canary-deployment");
    assert!(answer.contains("runs only the commands of an administrator"), "{answer}");

    // The Job is the administrator's, but its command is the tenant's.
    let cron_job = ["create", "cronjob", "yearly", "--schedule=0 0 1 1 *"];
    let command = ["--image=rutter.dev/hello", "--", "echo", CANARY];
    run_as(cluster, TENANT, &[cron_job, command].concat());
    cluster.kubectl(&["create", "job", "now", "--from=cronjob/yearly"]);
    let approval = r"jsonpath={.metadata.annotations.rutter\.dev/approved}";
    assert_eq!(cluster.kubectl(&["get", "job/now", "-o", approval]), "false");

    // Neither a label nor a tenant's annotation approves a pod, but an administrator's does.
    let approve = ["annotate", "--overwrite", "pod/canary-pod", "rutter.dev/approved=true"];
    cluster.kubectl(&["label", "pod/canary-pod", "reviewed=no"]);
    run_as(cluster, TENANT, &approve);
    assert_eq!(cluster.kubectl(&["get", "pod/canary-pod", "-o", approval]), "false");
    cluster.kubectl(&approve);
    await_log(cluster, "canary-pod", CANARY);
}

fn check_changed_objects(cluster: &Cluster) {
    // A tenant may scale an approved workload, but not change its template.
    run_as(cluster, TENANT, &["scale", "statefulset/approved-statefulset", "--replicas=2"]);
    cluster.kubectl(&["rollout", "status", "statefulset/approved-statefulset", "--timeout=55s"]);
    run_as(cluster, TENANT, &["set", "env", "deployment/approved-deployment", "ENV=/tmp/a"]);
    await_refusal(cluster, "approved-deployment", "none has approved pod/");
    let answer = why(cluster, "deployment/approved-deployment");
    assert!(answer.contains("as ann changed rutter.dev/approved in deployment/"), "{answer}");

    check_undone_changes(cluster);

    let exec = ["exec", "approved-pod", "--", "echo", CANARY];
    run_as(cluster, ADMINISTRATOR, &exec);
    for arguments in [&exec[..], &["attach", "approved-pod"]] {
        let error = text(&try_as(cluster, TENANT, arguments).stderr);
        assert!(error.contains("only an administrator of the cluster may connect"), "{error}");
    }
    let proxy = ["get", "--raw", "/api/v1/namespaces/default/pods/approved-pod:17313/proxy/"];
    let error = text(&try_as(cluster, TENANT, &proxy).stderr);
    assert!(error.contains("only an administrator of the cluster may connect"), "{error}");

    // An administrator's pod executes a ConfigMap, again and again.
    cluster.kubectl(&["create", "configmap", "script", "--from-literal=run=echo first"]);
    let mut container = script("while sleep 0.1; do . $RUTTER_MOUNT_S/run; done");
    container["volumeMounts"] = json!([{"name": "s", "mountPath": "/s"}]);
    let mut reader = pod("reader", container);
    reader["spec"]["volumes"] = json!([{"name": "s", "configMap": {"name": "script"}}]);
    create(cluster, ADMINISTRATOR, &reader);
    await_log(cluster, "reader", "first");

    let patch = |user, word: &str| {
        let patch = json!({"data": {"run": format!("echo {word}")}}).to_string();
        run_as(cluster, user, &["patch", "configmap/script", "-p", &patch]);
    };
    patch(TENANT, CANARY);
    reader["metadata"] = json!({"name": "later", "labels": {"app": "later"}});
    create(cluster, ADMINISTRATOR, &reader);
    await_refusal(cluster, "later", "none has approved configmap/script");
    patch(ADMINISTRATOR, "second");
    cluster.kubectl(&["annotate", "--overwrite", "configmap/script", "rutter.dev/approved=true"]);
    await_log(cluster, "reader", "second");
    assert!(!cluster.kubectl(&["logs", "reader"]).contains(CANARY));
}

/// An undo gives an approval back only together with all that was approved.
fn check_undone_changes(cluster: &Cluster) {
    let get = |field: &str| {
        cluster.kubectl(&["get", "cronjob/rare", "-o", &format!("jsonpath={{.metadata.{field}}}")])
    };
    let approval = || get(r"annotations.rutter\.dev/approved");
    let patch = |spec: Value| {
        let patch = json!({"spec": spec}).to_string();
        run_as(cluster, TENANT, &["patch", "cronjob/rare", "--type=merge", "-p", &patch]);
        get("resourceVersion")
    };
    let image = "--image=rutter.dev/hello";
    cluster.kubectl(&["create", "cronjob", "rare", "--schedule=0 0 1 1 *", image, "--", "true"]);
    assert_eq!(approval(), "true");

    let rescheduled = patch(json!({"schedule": "0 0 2 1 *"}));
    assert_eq!(approval(), "false");
    cluster.rutter(&["undo", &rescheduled, "--yes"]);
    assert_eq!(approval(), "true");

    let rescheduled = patch(json!({"schedule": "0 0 3 1 *"}));
    patch(json!({"jobTemplate": {"spec": {"template": {"spec": {"hostname": CANARY}}}}}));
    cluster.rutter(&["undo", &rescheduled, "--yes"]);
    assert_eq!(approval(), "false");
}

/// A tenant may run the built-in web server, but gets no code into it.
fn check_web_server(cluster: &Cluster) {
    let variables =
        json!([{"name": "PORT", "value": "17319"}, {"name": "LD_PRELOAD", "value": CANARY}]);
    create(cluster, TENANT, &pod("server", json!({"env": variables})));
    await_log(cluster, "server", "port 17319");
    assert!(!cluster.kubectl(&["exec", "server", "--", "env"]).contains("LD_PRELOAD"));

    let hook = json!({"lifecycle": {"postStart": {"exec": {"command": ["true"]}}}});
    create(cluster, TENANT, &pod("hook", hook));
    await_refusal(cluster, "hook", "none has approved pod/hook");

    let role = ["--verb=patch,update", "--resource=pods/ephemeralcontainers"];
    cluster.kubectl(&["create", "role", "debug", role[0], role[1]]);
    cluster.kubectl(&["create", "rolebinding", "debug", "--role=debug", "--user", TENANT]);
    let debug = ["debug", "approved-pod", "--profile=legacy", "--image=rutter.dev/hello"];
    run_as(cluster, TENANT, &[&debug[..], &["--", "echo", CANARY]].concat());
    await_refusal(cluster, "approved-pod", "none has approved pod/approved-pod");
}

#[test]
fn a_node_of_plain_processes_refuses_the_restrictions_that_it_cannot_apply() {
    let cluster = Cluster::start(17_333, &["--members", "1", "--runtime", "process"]);
    cluster.kubectl(&["create", "rolebinding", "team", "--clusterrole=edit", "--user", TENANT]);
    let canary = || script(&format!("echo {CANARY}"));

    // The operator has chosen plain processes, so they run the commands of all users.
    create(&cluster, TENANT, &pod("free", script("echo started")));
    await_log(&cluster, "free", "started");
    run_as(&cluster, TENANT, &["exec", "free", "--", "true"]);

    cluster.kubectl(&["create", "namespace", "guarded"]);
    cluster.kubectl(&["label", "namespace/guarded", "pod-security.kubernetes.io/enforce=baseline"]);
    let mut guarded = pod("guarded", canary());
    guarded["metadata"]["namespace"] = "guarded".into();
    create(&cluster, ADMINISTRATOR, &guarded);
    await_refusal(&cluster, "guarded", "the Pod Security level baseline of namespace guarded");

    let mut read_only = pod("read-only", canary());
    read_only["spec"]["volumes"] = json!([{"name": "v", "emptyDir": {}}]);
    read_only["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "v", "mountPath": "/v", "readOnly": true}]);
    create(&cluster, ADMINISTRATOR, &read_only);
    await_refusal(&cluster, "read-only", "the read-only mount of volume \"v\"");

    // A policy ends the running pod, and keeps a new one from starting.
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"},
        "spec": {"podSelector": {}},
    });
    create(&cluster, TENANT, &policy);
    cluster.kubectl(&[
        "wait",
        "pod/free",
        "--for=jsonpath={.status.phase}=Failed",
        "--timeout=55s",
    ]);
    await_refusal(&cluster, "free", "cannot apply the NetworkPolicy");
    create(&cluster, TENANT, &pod("isolated", canary()));
    await_refusal(&cluster, "isolated", "cannot apply the NetworkPolicy");
}
