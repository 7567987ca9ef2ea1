//! Each place in which users put a password, and what must stay beside it.
use super::*;
use model::answers::{Action, AdmissionNote, RefusedWrite};
use model::object::Uid;
use model::recording::CONCEALED;
use model::revision::{Millis, Revision};

/// Each private value has this, in one of its spellings.
const MARK: &str = "canary";
const BOXES: &str = "boxes.example.com";

fn object(resource: &str, mut value: Value) -> Object {
    value["apiVersion"] = "v1".into();
    value["kind"] = "Any".into();
    value["metadata"]["name"] = "web".into();
    let body = Body::new(&value, api::kinds::facet(resource, &value)).expect("an object");
    body.join(Key::new(resource, "shop", "web"), Uid(1), Millis(1), Revision(7))
}

fn concealer(objects: &[Object]) -> Concealer {
    let mut concealer = Concealer::new(ConcealedValues::All, b"key");
    for object in objects {
        concealer.collect(object);
        concealer.collect_opened(object);
    }
    concealer
}

fn decode(body: &Body) -> Value {
    model::json::value(&body.text).expect("JSON")
}

/// Returns the exported objects, and checks that neither they nor their facets have the mark.
fn exported(objects: &[Object]) -> Vec<Value> {
    let concealer = concealer(objects);
    let bodies = objects.iter().map(|object| concealer.object(object, None, &mut BTreeSet::new()));
    let bodies = Vec::from_iter(bodies);
    for body in &bodies {
        let text = format!("{} {:?}", decode(body), body.facet);
        assert!(!text.to_lowercase().contains(MARK), "{text}");
    }
    bodies.iter().map(decode).collect()
}

fn template() -> Value {
    let get = json!({
        "path": "/health?token=canary",
        "httpHeaders": [{"name": "X-Key", "value": "canary-header"}],
    });
    json!({
        "metadata": {
            "labels": {"app": "web", "db-password": "canary-label"},
            "annotations": {"team": "red", "checks": r#"{"pw": "canary"}"#, "a/token": "canary"},
        },
        "spec": {"containers": [{
            "name": "web", "image": "nginx:1.27",
            "command": ["sh", "-c", "mysql -pcanary"], "args": ["--login", "canaryarg"],
            "env": [{"name": "MODE", "value": "canaryenv"}, {"name": "EMPTY", "value": ""}],
            "readinessProbe": {"httpGet": get},
            "livenessProbe": {"httpGet": {"path": "/healthz"}},
            "lifecycle": {"preStop": {"exec": {"command": ["logout", "canary-hook"]}}},
        }]},
    })
}

#[test]
fn a_pod_loses_its_values_and_still_equals_its_templates() {
    let mut revision = json!({"data": {"spec": {"template": template()}}});
    revision["data"]["spec"]["template"]["$patch"] = "replace".into();
    let selector = json!({"matchLabels": template()["metadata"]["labels"]});
    let [pod, set, revision] = &exported(&[
        object("pods", template()),
        object("replicasets.apps", json!({"spec": {"template": template(), "selector": selector}})),
        object("controllerrevisions.apps", revision),
    ])[..] else {
        unreachable!("there are three objects");
    };

    for template in [&set["spec"]["template"], &revision["data"]["spec"]["template"]] {
        assert_eq!(template["spec"], pod["spec"]);
        assert_eq!(template["metadata"]["annotations"], pod["metadata"]["annotations"]);
    }
    assert_eq!(set["spec"]["selector"]["matchLabels"], pod["metadata"]["labels"]);
    let container = &pod["spec"]["containers"][0];
    assert_eq!(container["image"], "nginx:1.27");
    assert_eq!(container["env"][1], json!({"name": "EMPTY", "value": ""}));
    assert_eq!(container["livenessProbe"]["httpGet"]["path"], "/healthz");
    assert_eq!(pod["metadata"]["annotations"]["team"], "red");
}

#[test]
fn the_other_builtin_kinds_lose_their_credentials() {
    let schema = json!({"properties": {
        "env": {"type": "array"}, "password": {"type": "string", "default": "canary"},
    }});
    let versions = json!([{"schema": {"openAPIV3Schema": schema}}]);
    let [.., definition] = &exported(&[
        object("configmaps", json!({"data": {"a": "canary"}, "binaryData": {"b": "canary00"}})),
        object("storageclasses.storage.k8s.io", json!({"parameters": {"restuserkey": "canary"}})),
        object("persistentvolumes", json!({"spec": {"mountOptions": ["pw=canary"]}})),
        object("pods", json!({"spec": {"containers": [{"image": "ann:canary@a.test/web"}]}})),
        object("nodes", json!({"metadata": {"annotations": {"k3s.io/args": r#"["canary"]"#}}})),
        object("controllerrevisions.apps", json!({"data": {"spec": {"userData": "canary"}}})),
        object(
            "validatingwebhookconfigurations.admissionregistration.k8s.io",
            json!({"webhooks": [{"clientConfig": {"url": "https://a.test/canary0123456789AB"}}]}),
        ),
        object(crate::watcher::DEFINITIONS, json!({"spec": {"versions": versions}})),
    ])[..] else {
        unreachable!("there are objects");
    };
    let properties = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    assert_eq!(properties["env"]["type"], "array");
}

#[test]
fn a_token_is_concealed_as_a_key_and_a_variable_within_a_policy() {
    let token = "canary9Xk3Lq9Zt7Wm2";
    let managed = json!([{"fieldsV1": {"f:spec": {"f:tokens": {format!("f:{token}"): {}}}}}]);
    let custom = json!({
        "metadata": {"managedFields": managed},
        "spec": {"tokens": {token: "admin", "ci": "reader"}},
    });
    let expression =
        r#"[X.env{name: "A", value: "a\"canary"}, {"name": "B", "value": r'canary\'}]"#;
    let mutations = json!([{"applyConfiguration": {"expression": expression}}]);
    let policy = json!({"spec": {"mutations": mutations}});
    let [custom, policy] = &exported(&[
        object("widgets.example.com", custom),
        object("mutatingadmissionpolicies.admissionregistration.k8s.io", policy),
    ])[..] else {
        unreachable!("there are two objects");
    };

    let tokens = custom["spec"]["tokens"].as_object().expect("a map");
    assert!(tokens.len() == 2 && tokens.contains_key("ci"), "{tokens:?}");
    let expression = &policy["spec"]["mutations"][0]["applyConfiguration"]["expression"];
    let expression = expression.as_str().expect("a text");
    assert!(expression.starts_with(r#"[X.env{name: "A", value: "notrecorded/"#), "{expression}");
    assert!(expression.ends_with("'}]"), "{expression}");
}

#[test]
fn a_custom_object_keeps_only_harmless_fields() {
    let harmless = json!({
        "replicas": 3, "size": "small", "schedule": "0 3 * * *", "url": "https://db.shop:5432/app",
        "image": "db@sha256:0123456789abcdef0123", "secretName": "login", "tls": true,
        "passwordSecretRef": {"name": "login", "key": "password"},
        "tolerations": [{"key": "gpu", "operator": "Exists"}],
    });
    let private = json!({
        "adminPassword": "canary", "pin": 1234, "auth": {"user": "ann", "word": "canary"},
        "address": "postgres://ann:canary@db", "jdbc": "jdbc:mysql://db?pw=canary",
        "values": "db:\n  login: canary", "init": "CREATE USER a IDENTIFIED BY 'canary'",
        "extraArgs": ["canary"], "extraEnv": {"A": "canary"}, "key": "canary",
        "params": [{"name": "a", "value": "canary"}], "hook": "https://a.test/canary0123456789AB",
        "triggers": [{"metadata": {"connectionString": "canary"}}],
    });
    let fields = json!({"f:spec": {
        "f:extraArgs": {r#"v:"canary""#: {}}, "f:users": {r#"k:{"token":"canary"}"#: {".": {}}},
    }});
    let condition = json!({"type": "Ready", "message": "login with canary was refused"});
    let copy = &exported(&[object(
        BOXES,
        json!({
            "metadata": {"managedFields": [{"fieldsV1": fields}]},
            "spec": private, "harmless": harmless, "status": {"conditions": [condition]},
        }),
    )])[0];

    assert_eq!(copy["harmless"], harmless);
    assert!(copy["spec"]["pin"].is_string());
    let message = copy["status"]["conditions"][0]["message"].as_str().expect("a message");
    assert!(message.starts_with("login with ") && message.ends_with(" was refused"), "{message}");
}

#[test]
fn logins_and_uuids_are_concealed_but_addresses_and_uids_stay() {
    const UUID: &str = "3f2504e0-4f89-41d3-9a0c-0305e82c3301";
    let harmless = json!({
        "hosts": ["db:5432", "a:80,b:80", "fd00::1", "[fd00::1]:80", "nfs:/data", ":8080"],
        "base": "nginx:1.27", "helperImage": "redis:alpine", "since": "2026-01-02T03:04:05Z",
        "group": "system:masters", "ownerUID": UUID.replace('3', "4"), "bypass": "cache",
    });
    let private = json!({
        "requirepass": "canary", "sharedkey": "canary", "basic": "admin:Canary-17",
        "header": "X-Origin-Verify:canary", "users": {"ann": "canary"},
        "hec": UUID, "ping": format!("https://a.test/{UUID}"),
    });
    let handle = "srv/share#password=canary1";
    let [custom, volume, node, ..] = &exported(&[
        object(BOXES, json!({"spec": private, "harmless": harmless})),
        object("persistentvolumes", json!({"spec": {"csi": {"volumeHandle": handle}}})),
        object("nodes", json!({"status": {"volumesInUse": [format!("a^{handle}")]}})),
        object("persistentvolumes", json!({"spec": {"csi": {"volumeHandle": "a://:canary2@b"}}})),
        object("pods", json!({"metadata": {"annotations": {"rutter.dev/x": "pw=canary3"}}})),
    ])[..] else {
        unreachable!("there are objects");
    };

    assert_eq!(custom["harmless"], harmless);
    assert!(!custom.to_string().contains(UUID), "{custom}");
    let handle = volume["spec"]["csi"]["volumeHandle"].as_str().expect("a handle");
    assert_eq!(node["status"]["volumesInUse"][0], format!("a^{handle}"));
}

#[test]
fn messages_and_notes_lose_quoted_values_and_the_output_of_containers() {
    let ended = json!({"state": {"terminated": {"exitCode": 1, "message": "canary-words"}}});
    let objects = [
        object("events", json!({"message": "bad MODE canaryenv; canarysecret"})),
        object("events", json!({"message": "Readiness probe failed: canary-output"})),
        object("events", json!({"reason": "FailedPreStopHook", "message": "canary-output"})),
        object("pods", json!({"status": {"containerStatuses": [ended]}})),
        object(container_logs::RESOURCE, json!({"time": 5, "lines": "canary-output"})),
        object(BOXES, json!({"status": {"applied": "canaryenv"}})),
        object("secrets", json!({"data": {"a": api::format::base64::encode(b"canarysecret")}})),
        object("pods", template()),
    ];
    exported(&objects);

    let refusal = RefusedWrite {
        action: Action::Create,
        resource: "pods".into(),
        namespace: "shop".into(),
        name: "web".into(),
        message: "the policy denies canaryarg".into(),
    };
    let refused = vec![refusal];
    let note = AdmissionNote { note: String::new(), began: 1, time: 2, admitted: vec![], refused };
    let mut command = Command { note: Note::Admission(note).encode().into(), ..Command::default() };
    concealer(&objects).note(&mut command);
    assert!(command.note.contains(&format!("the policy denies {CONCEALED}")), "{}", command.note);
}

#[test]
fn a_stand_in_reveals_no_equal_value_of_another_field() {
    let map = object("configmaps", json!({"data": {"user": "app", "password": "app"}}));
    let elsewhere = Object { key: Key::new("configmaps", "other", "web"), ..map.clone() };
    let copies = exported(&[map, elsewhere]);
    assert_ne!(copies[0]["data"]["user"], copies[0]["data"]["password"]);
    assert_ne!(copies[0]["data"]["user"], copies[1]["data"]["user"]);
}

#[test]
fn a_new_encryption_key_makes_a_revision_but_changes_no_value() {
    let secret = |key, a, b| object("secrets", json!({SEALED_WITH: key, "data": {"a": a, "b": b}}));
    let versions = [secret("old", "1", "2"), secret("new", "3", "4"), secret("new", "3", "5")];
    let concealer = concealer(&[]);
    let mut copies = vec![concealer.object(&versions[0], None, &mut BTreeSet::new())];
    for (at, version) in versions[1..].iter().enumerate() {
        let command = &Command::default();
        let update = CopiedUpdate { command, original: &versions[at], copy: &copies[at] };
        let copy = concealer.object(version, Some(update), &mut BTreeSet::new());
        assert_ne!(copy.text, copies[at].text);
        copies.push(copy);
    }

    let data = Vec::from_iter(copies.iter().map(|copy| decode(copy)["data"].take()));
    assert_eq!(data[0], data[1]);
    assert_eq!(data[1]["a"], data[2]["a"]);
    assert_ne!(data[1]["b"], data[2]["b"]);
}

#[test]
fn an_object_that_grows_too_large_is_reported() {
    let data = serde_json::Map::from_iter((0..90_000).map(|key| (key.to_string(), "x".into())));
    let map = object("configmaps", json!({"data": data}));
    let mut emptied = BTreeSet::new();
    let copy = decode(&concealer(&[]).object(&map, None, &mut emptied));
    assert_eq!(copy["metadata"], json!({"name": "web", "namespace": "shop"}));
    assert_eq!(emptied, BTreeSet::from([map.key]));
}
