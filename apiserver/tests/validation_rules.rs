//! The rules of custom kinds (`x-kubernetes-validations`): their limits, and stored rules that do
//! not compile. `tools/compat/cel` compares their results and messages with kube-apiserver's.

use crate::serve::{Reply, ask, standalone};
use api::kinds::custom;
use apiserver::server::ApiServer;
use serde_json::{Value, json};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/rutter.dev/v1/widgets";
const MERGE: &str = "Content-Type: application/merge-patch+json";

/// A definition with `rules` on `spec`, and `item_rules` on each item of `spec.numbers`.
fn definition(rules: &[&str], item_rules: &[&str]) -> Value {
    let listed = |rules: &[&str]| Value::from_iter(rules.iter().map(|rule| json!({"rule": rule})));
    let items = json!({"type": "integer", "x-kubernetes-validations": listed(item_rules)});
    let most = if item_rules.is_empty() { 700 } else { 30 };
    let spec = json!({
        "type": "object", "x-kubernetes-validations": listed(rules),
        "properties": {"numbers": {"type": "array", "maxItems": most, "items": items}},
    });
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.rutter.dev"},
        "spec": {
            "group": "rutter.dev", "scope": "Cluster",
            "names": {
                "plural": "widgets", "singular": "widget",
                "kind": "Widget", "listKind": "WidgetList",
            },
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    })
}

async fn serving(definition: &Value) -> ApiServer {
    let server = standalone().await;
    let defined = ask(&server, "POST", DEFINITIONS, &[], definition.to_string()).await;
    assert_eq!(defined.code, 201, "{}", defined.body);
    server
}

fn widget(numbers: usize) -> Value {
    json!({"metadata": {"name": "w"}, "spec": {"numbers": Vec::from_iter(0..numbers)}})
}

async fn create(server: &ApiServer, numbers: usize) -> Reply {
    ask(server, "POST", WIDGETS, &[], widget(numbers).to_string()).await
}

#[track_caller]
fn assert_refused(reply: &Reply, message: &str) {
    let found = reply.json()["message"].as_str().unwrap_or_default().to_owned();
    assert!(reply.code == 422 && found.contains(message), "{} {found}", reply.code);
}

#[tokio::test]
async fn a_costly_rule_runs_to_its_end_or_to_its_limit() {
    let rule = "self.numbers.all(a, self.numbers.all(b, a + b != 2 * 299))";
    let server = serving(&definition(&[rule], &[])).await;
    assert_refused(
        &create(&server, 300).await,
        &format!("spec: Invalid value: failed rule: {rule}"),
    );
    assert_eq!(create(&server, 299).await.code, 201);

    let patch = json!({"spec": {"numbers": vec![0; 700]}}).to_string();
    let patched = ask(&server, "PATCH", &format!("{WIDGETS}/w"), &[MERGE], patch).await;
    assert_refused(&patched, &format!("call cost exceeds limit for rule: {rule}"));
}

#[tokio::test]
async fn the_rules_of_an_object_share_a_budget() {
    let server = serving(&definition(
        &[],
        &["lists.range(250000).size() > self", "lists.range(250000).size() >= self", "self != 3"],
    ))
    .await;
    let refused = create(&server, 30).await;
    assert_refused(&refused, "spec.numbers[3]: Invalid value: 3: failed rule: self != 3");
    assert_refused(
        &refused,
        "spec.numbers[19]: Invalid value: \"integer\": validation failed due to running out of \
         cost budget, no further validation rules will be run]",
    );
}

#[tokio::test]
async fn a_definition_whose_rules_are_too_large_is_refused() {
    let rules = Vec::from_iter((0..30).map(|at| format!("'{}' != '{at}'", "a".repeat(10_000))));
    let definition = definition(&Vec::from_iter(rules.iter().map(String::as_str)), &[]);
    let refused = ask(&standalone().await, "POST", DEFINITIONS, &[], definition.to_string()).await;
    assert_refused(&refused, "x-kubernetes-validations[24].rule: Forbidden: the rules of this");
}

#[test]
fn a_stored_rule_that_does_not_compile_fails_only_writes_of_its_kind() {
    let mut stored = definition(&["self = 1"], &[]);
    stored["status"] = json!({"storedVersions": ["v1"]});
    let kinds = custom::from_crd(&stored);
    let refused = api::validation::create(&kinds[0], &widget(1)).expect_err("the rule cannot run");
    assert!(refused.message.contains("spec: Invalid value: \"object\": rule compile error"));

    let builtin = api::kinds::builtin();
    let kind =
        builtin.iter().find(|kind| &*kind.kind == "CustomResourceDefinition").expect("a kind");
    let mut changed = stored.clone();
    changed["spec"]["names"]["shortNames"] = json!(["w"]);
    assert_eq!(api::validation::update(kind, &stored, &changed, ""), Ok(()));
    let refused = api::validation::create(kind, &changed).expect_err("the rule is new");
    assert!(refused.message.contains("x-kubernetes-validations[0].rule"), "{}", refused.message);
    assert!(refused.message.contains("Syntax error"), "{}", refused.message);
}

#[test]
fn the_deepest_expressions_fit_half_of_the_stack() {
    let run = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().thread_stack_size(cel::limits::STACK_BYTES / 2).build();
        runtime.expect("a runtime").block_on(Box::pin(deepest()));
    };
    let thread = std::thread::Builder::new().stack_size(cel::limits::STACK_BYTES / 2).spawn(run);
    thread.expect("a thread").join().expect("it succeeds");
}

async fn deepest() {
    let nested = |depth: usize| {
        [
            ("(", ")"),
            ("bool(", ")"),
            ("[1].all(n, ", ")"),
            ("false ? false : ", ""),
            ("(true && true && true && true && true && ", ")"),
        ]
        .map(|(before, after)| format!("{}true{}", before.repeat(depth), after.repeat(depth)))
    };
    let server = serving(&definition(&nested(95).each_ref().map(String::as_str), &[])).await;
    // The first request compiles on another thread, and the second evaluates inline.
    assert_eq!(create(&server, 1).await.code, 201);
    assert_eq!(create(&server, 1).await.code, 409);

    let operators = format!("{}1{}", "[1 || 1 && 1 < 1 + 1 * -".repeat(95), "]".repeat(95));
    for rule in nested(300).iter().chain([&operators]) {
        let refused =
            ask(&server, "POST", DEFINITIONS, &[], definition(&[rule], &[]).to_string()).await;
        assert_refused(&refused, "Recursion limit");
    }
}
