//! `rutter export` of a running cluster, a stopped one and a recording, and the exit codes of
//! `rutter record`.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use std::io::Read as _;
use std::process::Command;
use testing::eventually;

/// Each private value begins with this.
const MARK: &str = "CANARY";
const INCOMPLETE: i32 = 6;
const UNHEALTHY: i32 = 5;

fn run(cluster: &Cluster, line: &str) -> (i32, String) {
    let mut command = Command::new(rutter());
    command.args(line.split(' ')).current_dir(cluster.dir());
    command.env("KUBECONFIG", cluster.kubeconfig()).env("XDG_STATE_HOME", cluster.path("state"));
    let output = command.output().expect("rutter runs");
    (output.status.code().expect("it exits"), text(&output.stdout) + &text(&output.stderr))
}

fn expect(cluster: &Cluster, line: &str, code: i32, phrase: &str) -> String {
    let (exit, printed) = run(cluster, line);
    assert!(exit == code && printed.contains(phrase), "rutter {line}: {exit}\n{printed}");
    printed
}

fn apply(cluster: &Cluster, objects: &[Value]) {
    let path = cluster.path("objects.json");
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    std::fs::write(&path, list.to_string()).expect("writes");
    cluster.kubectl(&["apply", "--validate=false", "-f", &path.to_string_lossy()]);
}

fn define_databases(cluster: &Cluster) {
    let spec = json!({"type": "object", "properties": {"adminPassword": {"type": "string"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "databases.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"plural": "databases", "kind": "Database"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    apply(cluster, &[definition]);
    cluster.kubectl(&["wait", "crd/databases.example.com", "--for=condition=Established"]);
}

/// Starts a server whose port comes from a ConfigMap, among objects with passwords.
fn deploy(cluster: &Cluster) {
    let object = |version: &str, kind: &str, mut fields: Value| {
        fields["apiVersion"] = version.into();
        fields["kind"] = kind.into();
        fields["metadata"] = json!({"name": "web"});
        fields
    };
    let container = json!({
        "name": "web", "image": "rutter.dev/hello",
        "env": [{"name": "DB_PASSWORD", "value": "CANARYenv"}],
        "envFrom": [{"configMapRef": {"name": "web"}}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
    });
    let metadata = json!({"labels": {"app": "web"}});
    let template =
        |container: Value| json!({"metadata": metadata, "spec": {"containers": [container]}});
    let spec =
        json!({"selector": {"matchLabels": {"app": "web"}}, "template": template(container)});
    let tool = template(json!({"name": "tool", "image": "tool", "args": ["--password=CANARYarg"]}));
    let data = json!({"PORT": "8080", "URL": "postgres://app:CANARYurl@db/app"});
    let database = json!({"spec": {"adminPassword": "CANARYcustom"}});
    let event = json!({
        "involvedObject": {"kind": "Pod", "namespace": "default", "name": "web"},
        "reason": "Refused", "message": "tried CANARYsecret and CANARYurl",
    });
    apply(
        cluster,
        &[
            object("v1", "ConfigMap", json!({"data": data})),
            object("v1", "Secret", json!({"stringData": {"password": "CANARYsecret"}})),
            object("example.com/v1", "Database", database),
            object("apps/v1", "Deployment", json!({"spec": spec})),
            object("v1", "PodTemplate", json!({"template": tool})),
            object("v1", "Event", event),
        ],
    );
    cluster.kubectl(&["wait", "deployment/web", "--for=condition=Available", "--timeout=120s"]);
}

/// The bytes of an export, in which no file is compressed again.
fn unpacked(cluster: &Cluster, name: &str) -> String {
    let file = std::fs::File::open(cluster.path(name)).expect("the export exists");
    let mut bytes = Vec::new();
    GzDecoder::new(file).read_to_end(&mut bytes).expect("it is gzip");
    String::from_utf8_lossy(&bytes).into_owned()
}

fn objects_in(cluster: &Cluster, dir: &str) -> String {
    let kubectl = any_kubectl();
    let kinds = "deployments,replicasets,pods,podtemplates,configmaps,databases,events";
    let line = format!("asof now --dir {dir} -- {} get {kinds} -o yaml", kubectl.display());
    expect(cluster, &line, 0, "rutter.dev/hello")
}

#[test]
fn an_export_has_no_password_and_still_explains_a_changed_value() {
    let mut cluster = Cluster::start(18_563, &["--members", "1"]);
    define_databases(&cluster);
    deploy(&cluster);
    cluster.kubectl(&["patch", "configmap/web", "-p", r#"{"data": {"PORT": "CANARYport"}}"#]);
    cluster.kubectl(&["delete", "pods", "--selector=app=web"]);
    let cause = "changed PORT in configmap/web";
    eventually("the new pod fails", || run(&cluster, "why deployment/web").1.contains(cause));
    expect(&cluster, "record --container-logs --to recording --omit events -- true", 0, "");

    expect(&cluster, "export --to running.tar.gz", 0, "It conceals the values of");
    expect(&cluster, "record export --dir recording --to recorded.tar.gz", 0, "It conceals");
    expect(&cluster, "export --keep-values --to kept.tar.gz", 0, "It has the passwords");
    expect(&cluster, "backup --no-keys --to backup", 0, "up to revision");
    cluster.stop();
    expect(&cluster, "export --dir home --to stopped.tar.gz", 0, "It conceals");

    for name in ["running.tar.gz", "stopped.tar.gz", "recorded.tar.gz"] {
        assert!(!unpacked(&cluster, name).contains(MARK), "{name} has a password");
        assert!(!objects_in(&cluster, name).contains(MARK), "{name} serves a password");
    }
    for name in ["kept.tar.gz", "backup"] {
        let objects = objects_in(&cluster, name);
        for place in ["env", "arg", "url", "custom"] {
            assert!(objects.contains(&format!("{MARK}{place}")), "{name} lacks the {place}");
        }
    }

    expect(&cluster, "why deployment/web --dir running.tar.gz", UNHEALTHY, cause);
    let changes = expect(&cluster, "log configmap/web --dir running.tar.gz", 0, "data.PORT: ");
    assert!(!changes.contains("data.URL"), "{changes}");
    // An export has the revisions and the uids of its cluster.
    let pods = |dir: &str| {
        let fields = "jsonpath={..metadata.uid}{..metadata.resourceVersion}|";
        let kubectl = any_kubectl();
        let line = format!("asof now --dir {dir} -- {} get pods -o {fields}", kubectl.display());
        expect(&cluster, &line, 0, "|").split('|').next().map(String::from)
    };
    assert_eq!(pods("stopped.tar.gz"), pods("home"));

    expect(&cluster, "export --dir stopped.tar.gz --since 100 --to late.tar.gz", 0, "revision");
    assert!(!unpacked(&cluster, "late.tar.gz").contains(MARK));
    let line = "export --dir late.tar.gz --since 1 --to all.tar.gz";
    expect(&cluster, line, INCOMPLETE, "begins after --since");
}

#[test]
fn no_refusal_quotes_a_value_of_an_immutable_field() {
    let cluster = Cluster::start(18_587, &["--members", "1", "--nodes", "0"]);
    let object = |kind: &str, password: &str| {
        let container = json!({"name": "a", "image": "a", "args": [format!("{MARK}{password}")]});
        let pod = json!({"containers": [container], "restartPolicy": "Never"});
        let (version, spec) = if kind == "Pod" {
            ("v1", pod)
        } else {
            ("batch/v1", json!({"template": {"spec": pod}}))
        };
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec})
    };
    apply(&cluster, &[object("Pod", "old"), object("Job", "old")]);
    expect(&cluster, "export --keep-values --to old.tar.gz", 0, "revision");
    for (kind, field) in [("Pod", "containers: ***"), ("Job", "spec.template: Invalid value: ***")]
    {
        std::fs::write(cluster.path("new.json"), object(kind, "new").to_string()).expect("writes");
        for line in ["apply --yes --force -f new.json", "check --from old.tar.gz new.json"] {
            let (code, printed) = run(&cluster, line);
            assert!(code != 0 && printed.contains(field), "{line}: {printed}");
            assert!(!printed.contains(MARK), "{line}: {printed}");
        }
    }

    let config = cluster.kubectl(&["config", "view", "--raw", "-o", "json"]);
    let mut config: Value = serde_json::from_str(&config).expect("JSON");
    config["users"][0]["user"] = json!({"token": format!("{MARK}\nrest")});
    std::fs::write(cluster.path("broken"), config.to_string()).expect("writes");
    let printed = expect(&cluster, "log --kubeconfig broken", 1, "correct the token");
    assert!(!printed.contains(MARK), "{printed}");
}

#[test]
fn an_object_names_the_operation_that_is_taken_back() {
    let cluster = Cluster::start(18_589, &["--members", "1", "--nodes", "0"]);
    let map = |name| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
    let maps = format!("{}\n---\n{}", map("first"), map("second"));
    std::fs::write(cluster.path("maps.yaml"), maps).expect("writes");
    expect(&cluster, "apply --yes -f maps.yaml", 0, "second");
    expect(&cluster, "undo 1..now --operation --yes", 1, "a range is no operation");
    expect(&cluster, "undo configmap/first --operation --yes", 0, "second");
    let left = cluster.kubectl(&["get", "configmaps", "-o", "name"]);
    assert!(!left.contains("first") && !left.contains("second"), "{left}");
}

#[test]
fn the_recorder_refuses_a_misspelled_rule_and_reports_forbidden_kinds() {
    let cluster = Cluster::start(18_583, &["--members", "1", "--nodes", "0"]);
    define_databases(&cluster);
    cluster.kubectl(&["create", "configmap", "web", "--from-literal=login=a"]);
    let rules = "pods:env.vlaue cm:dat databases:spec.adminPasword deploymnts.apps:env *:env.valeu";
    for rule in rules.split(' ') {
        expect(&cluster, &format!("record --once --to wrong --conceal {rule}"), 1, "");
        assert!(!cluster.path("wrong").exists(), "{rule} has begun a recording");
    }
    let rules = "deploy:spec.template.spec.containers.args,cm:data.later,cm:login,\
        databases:adminPassword,boxes.example.com:later,*:env.value";
    expect(&cluster, &format!("record --once --to right --conceal {rules}"), 0, "Recording");
    cluster.kubectl(&["delete", "configmap", "web"]);
    expect(&cluster, &format!("record --once --to right --conceal {rules}"), 0, "Recording");

    cluster.kubectl(&["create", "serviceaccount", "viewer"]);
    let account = "--serviceaccount=default:viewer";
    cluster.kubectl(&["create", "clusterrolebinding", "viewer", "--clusterrole=view", account]);
    let config = cluster.kubectl(&["config", "view", "--raw", "-o", "json"]);
    let mut config: Value = serde_json::from_str(&config).expect("JSON");
    config["users"][0]["user"] =
        json!({"token": cluster.kubectl(&["create", "token", "viewer"]).trim()});
    std::fs::write(cluster.path("viewer"), config.to_string()).expect("writes");
    let line = "record --kubeconfig viewer --to viewed";
    expect(&cluster, &format!("{line} --once"), INCOMPLETE, "kinds that this user may not read");
    expect(&cluster, &format!("{line} -- true"), INCOMPLETE, "--omit-forbidden");
    expect(&cluster, &format!("{line} -- false"), 1, "The command failed");
    expect(&cluster, &format!("{line} --once --omit-forbidden"), 0, "Not recorded");
}
