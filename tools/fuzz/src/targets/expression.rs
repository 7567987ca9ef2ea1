//! Fuzzes CEL: compiling, and evaluating with and without a schema.
use api::schema::structural::node;
use api::validation::errors::FieldErrors;
use cel::{Bindings, Budget, Effort, Value};
use serde_json::json;

/// A tenth of an expression's limit, so that the fuzzer's limits of time and memory are strict.
const COST_MAX: u64 = cel::limits::EXPRESSION_COST_MAX / 10;

pub fn run(bytes: &[u8]) {
    let Ok(source) = std::str::from_utf8(bytes) else { return };
    let environment = api::expressions::environment(&["self", "object"]).with_mutation_types();
    let Ok(program) = environment.compile(source) else { return };

    let object = json!({
        "text": "é".repeat(1_000), "time": "2026-01-01T00:00:00Z", "set": [1, 2.5, null],
        "keyed": [{"name": "a"}, {"name": "b"}], "a-b": {"c": true},
    });
    let schema = json!({"type": "object", "properties": {
        "time": {"type": "string", "format": "date-time"},
        "set": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "number"}},
        "keyed": {
            "type": "array", "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["name"],
        },
    }});
    let schema = node::read(&schema, "", &mut FieldErrors::default());
    let bounds = api::schema::structural::cel_types::declare(&schema);
    let variables = bounds.iter().map(|root| ("self".into(), root.r#type.clone())).collect();
    // Only a panic matters here.
    let _ = program.check(source, &cel::Declarations { variables, bounds });

    let evaluate = || {
        let effort = Effort::unlimited();
        let mut budget = Budget::new(COST_MAX, &effort);
        let typed = budget.measure(|meter| Value::with_schema(&object, Some(&schema), meter));
        let bindings = Bindings::default()
            .with("self", typed.expect("an object has no format"))
            .with("object", Value::from_json(&object));
        (program.evaluate_json(&bindings, &mut budget), budget.spent())
    };
    let (result, cost) = evaluate();
    assert!(cost <= COST_MAX + 1, "the cost is {cost}");
    assert!((result, cost) == evaluate(), "a second evaluation differs");
}
