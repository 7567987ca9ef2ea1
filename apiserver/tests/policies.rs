//! Validating and mutating admission policies. `policies/cases.yaml` explains its format.
use crate::serve::{self, Reply, ask, ask_as};
use api::unstructured::elements;
use api::user::UserInfo;
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";

/// `base` with the fields of `more`.
fn with(mut base: Value, more: &Value) -> Value {
    for (field, value) in more.as_object().into_iter().flatten() {
        base[field] = value.clone();
    }
    base
}

fn everything() -> Value {
    json!({"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]})
}

async fn create(server: &ApiServer, path: &str, object: &Value) -> Reply {
    ask(server, "POST", path, &[], object.to_string()).await
}

async fn ask_as_bob(server: &ApiServer, method: &str, path: &str, body: &Value) -> Reply {
    let patch = ["Content-Type: application/merge-patch+json"];
    let headers = if method == "PATCH" { &patch[..] } else { &[] };
    ask_as(server, Some(UserInfo::new("bob", &[])), method, path, headers, body.to_string()).await
}

fn mutation(short: &Value) -> Value {
    match short.get("apply") {
        Some(source) => {
            json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": source}})
        }
        None => json!({"patchType": "JSONPatch", "jsonPatch": {"expression": short["patch"]}}),
    }
}

/// Creates the policies and bindings of a case.
pub async fn configure(server: &ApiServer, case: &Value) -> Result<(), Reply> {
    for (index, spec) in elements(&case["policies"]).iter().enumerate() {
        let name = format!("{}-{index}", case["name"].as_str().expect("a name"));
        let mut spec = spec.clone();
        let rule = spec.as_object_mut().expect("a spec").remove("rule").unwrap_or_default();
        spec["matchConstraints"] = json!({
            "resourceRules": [with(everything(), &rule)],
            "objectSelector": {"matchLabels": {"case": case["name"]}},
        });

        let mut pass = "validating";
        let mut binding = json!({"validationActions": ["Deny"]});
        if spec["mutations"].is_array() {
            pass = "mutating";
            binding = json!({});
            spec["mutations"] = elements(&spec["mutations"]).iter().map(mutation).collect();
            spec = with(json!({"reinvocationPolicy": "Never"}), &spec);
        }
        binding["policyName"] = name.as_str().into();

        for (end, spec) in [("policies", spec), ("policybindings", with(binding, &case["binding"]))]
        {
            let object = json!({"metadata": {"name": name}, "spec": spec});
            let reply = create(server, &format!("{GROUP}/{pass}admission{end}"), &object).await;
            if reply.code != 201 {
                return Err(reply);
            }
        }
    }
    Ok(())
}

async fn request(server: &ApiServer, case: &Value) -> Reply {
    let name = case["name"].as_str().expect("a name");
    let path = case["path"].as_str().unwrap_or("/api/v1/namespaces/shop/configmaps");
    let object =
        with(json!({"metadata": {"name": name, "labels": {"case": name}}}), &case["object"]);
    let reply = ask_as_bob(server, "POST", path, &object).await;
    match case["then"]["method"].as_str() {
        Some(method) if reply.code == 201 => {
            ask_as_bob(server, method, &format!("{path}/{name}"), &case["then"]["body"]).await
        }
        _ => reply,
    }
}

fn is_expected(case: &Value, reply: &Reply) -> bool {
    let body = reply.json();
    let message = body["message"].as_str().unwrap_or_default();
    let warnings = reply.headers.get_all("warning").iter().map(|value| value.as_bytes().to_vec());
    let wanted =
        elements(&case["warnings"]).iter().map(|text| format!("299 - {text}").into_bytes());
    let mut fields = case["fields"].as_object().into_iter().flatten();
    case["code"] == reply.code
        && case.get("reason").is_none_or(|reason| *reason == body["reason"])
        && message.contains(case["message"].as_str().unwrap_or_default())
        && warnings.eq(wanted)
        && fields.all(|(pointer, value)| body.pointer(pointer) == Some(value))
}

/// Creates the fixtures, and returns the cases.
async fn prepare(server: &ApiServer) -> Vec<Value> {
    let table = api::codec::yaml::parse(include_bytes!("policies/cases.yaml")).expect("YAML").value;
    for fixture in elements(&table["fixtures"]) {
        let path = fixture["path"].as_str().expect("a path");
        assert_eq!(create(server, path, &fixture["object"]).await.code, 201, "{fixture}");
    }
    elements(&table["cases"]).to_vec()
}

#[tokio::test]
async fn policies_answer_as_in_kubernetes() {
    let server = serve::standalone().await;
    let mut unexpected = Vec::new();
    for case in prepare(&server).await {
        let reply = match configure(&server, &case).await {
            Ok(()) => request(&server, &case).await,
            Err(refusal) => refusal,
        };
        if !is_expected(&case, &reply) {
            unexpected.push(format!("{}: {:?} {}", case["name"], reply.headers, reply.body));
        }
    }
    assert!(unexpected.is_empty(), "{}", unexpected.join("\n"));
}

#[tokio::test]
async fn a_policy_that_denies_everything_can_be_deleted() {
    let server = serve::standalone().await;
    let spec = json!({
        "matchConstraints": {"resourceRules": [everything()]},
        "validations": [{"expression": "false"}],
    });
    let policies = format!("{GROUP}/validatingadmissionpolicies");
    create(&server, &policies, &json!({"metadata": {"name": "p"}, "spec": spec})).await;
    let spec = json!({"policyName": "p", "validationActions": ["Deny"]});
    let bindings = format!("{GROUP}/validatingadmissionpolicybindings");
    create(&server, &bindings, &json!({"metadata": {"name": "b"}, "spec": spec})).await;

    let namespace = json!({"metadata": {"name": "a"}});
    assert_eq!(create(&server, "/api/v1/namespaces", &namespace).await.code, 422);
    assert_eq!(ask(&server, "DELETE", &format!("{policies}/p"), &[], "").await.code, 200);
    assert_eq!(create(&server, "/api/v1/namespaces", &namespace).await.code, 201);
}

#[tokio::test]
async fn the_author_of_a_policy_must_be_allowed_to_read_its_parameters() {
    let server = serve::standalone().await;
    prepare(&server).await;
    let rules = json!({"rules": [
        {"apiGroups": ["admissionregistration.k8s.io"], "resources": ["*"], "verbs": ["create"]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]},
    ]});
    let role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/bob";
    let patch = ["Content-Type: application/merge-patch+json"];
    assert_eq!(ask(&server, "PATCH", role, &patch, rules.to_string()).await.code, 200);

    let policy = |kind: &str| {
        json!({
            "paramKind": {"apiVersion": "v1", "kind": kind},
            "matchConstraints": {
                "resourceRules": [with(everything(), &json!({"resources": ["configmaps"]}))],
            },
            "validations": [{"expression": "true"}],
        })
    };
    let binding = |policy: &str, reference: Value| {
        let reference = with(reference, &json!({"parameterNotFoundAction": "Allow"}));
        json!({"policyName": policy, "validationActions": ["Deny"], "paramRef": reference})
    };
    for (end, spec, refusal) in [
        ("policies", policy("Secret"), Some("must have \"get\" permission on all objects")),
        ("policies", policy("ConfigMap"), None),
        ("policybindings", binding("p", json!({"selector": {}})), Some("have \"list\" permission")),
        ("policybindings", binding("other", json!({"name": "a"})), Some("for all groups")),
        ("policybindings", binding("p", json!({"name": "a"})), None),
    ] {
        let object = json!({"metadata": {"name": "p"}, "spec": spec});
        let path = format!("{GROUP}/validatingadmission{end}");
        let reply = ask_as_bob(&server, "POST", &path, &object).await;
        let code = if refusal.is_some() { 422 } else { 201 };
        assert!(is_expected(&json!({"code": code, "message": refusal}), &reply), "{}", reply.body);
    }
}

#[tokio::test]
async fn match_conditions_decide_whether_a_webhook_is_called() {
    let server = serve::standalone().await;
    let configurations = format!("{GROUP}/validatingwebhookconfigurations");
    for (expression, failure_policy, code, message) in [
        ("object.metadata.name == 'b'", "Fail", 201, ""),
        (
            "authorizer.requestResource.check('get').allowed()",
            "Fail",
            500,
            "failed calling webhook",
        ),
        ("object.a == 1", "Fail", 403, "no such key: a (matchConditions of webhook \"a.b.c\")"),
        ("object.a == 1", "Ignore", 201, ""),
        ("params == null", "Fail", 422, "webhooks[0].matchConditions[0].expression: Invalid value"),
    ] {
        let configuration = json!({"metadata": {"name": "c"}, "webhooks": [{
            "name": "a.b.c", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"service": {"namespace": "default", "name": "missing"}},
            "rules": [everything()], "failurePolicy": failure_policy,
            "matchConditions": [{"name": "a", "expression": expression}],
        }]});
        let mut reply = create(&server, &configurations, &configuration).await;
        if reply.code == 201 {
            let namespace = json!({"metadata": {"name": "a"}});
            reply = create(&server, "/api/v1/namespaces?dryRun=All", &namespace).await;
            ask(&server, "DELETE", &format!("{configurations}/c"), &[], "").await;
        }
        let wanted = json!({"code": code, "message": message});
        assert!(is_expected(&wanted, &reply), "{expression}: {}", reply.body);
    }
}
