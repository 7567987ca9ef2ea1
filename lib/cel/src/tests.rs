//! Costs, limits and what only policies use. `tools/compat/cel` tests the language itself.
use crate::limits::{EXPRESSION_COST_MAX, OBJECT_COST_MAX, STACK_BYTES};
use crate::{Bindings, Budget, Effort, Environment, Error, Program, Value};
use serde_json::{Value as Json, json};
use std::assert_matches;

fn object() -> Json {
    let numbers = Vec::from_iter(0..1_000);
    json!({"text": "a".repeat(100_000), "numbers": numbers, "map": {"b": 2, "a": 1}})
}

fn compile(source: &str) -> Result<Program, String> {
    let environment = Environment::new(&["self"]).with_mutation_types();
    environment.compile(source).map_err(|error| error.to_string())
}

/// The result of `source`, and its cost.
fn run(source: &str) -> (Result<Json, Error>, u64) {
    let object = object();
    let effort = Effort::unlimited();
    let bindings = Bindings::default().with("self", Value::from_json(&object));
    let mut budget = Budget::new(OBJECT_COST_MAX, &effort);
    let result = compile(source).expect(source).evaluate(&bindings, &mut budget);
    let json = result.and_then(|value| value.to_json(&mut Budget::new(OBJECT_COST_MAX, &effort)));
    (json, budget.spent())
}

/// Evaluates each of `sources` with one budget, after declaring `variables.v0` and so on.
fn run_with_variables(variables: &[String], sources: &[&str]) -> (Vec<Result<bool, Error>>, u64) {
    let mut environment = Environment::new(&[]);
    let mut programs = Vec::new();
    for (at, source) in variables.iter().enumerate() {
        programs.push((format!("v{at}"), environment.compile(source).expect(source)));
        environment.declare_lazy_variable(&format!("v{at}"));
    }

    let effort = Effort::unlimited();
    let mut budget = Budget::new(OBJECT_COST_MAX, &effort);
    let programs = programs.iter().map(|(name, program)| (name.as_str(), program));
    let bindings = Bindings::default().with_lazy_variables(programs);
    let evaluate = |source: &&str| {
        environment.compile(source).expect(source).evaluate_bool(&bindings, &mut budget)
    };
    (sources.iter().map(evaluate).collect(), budget.spent())
}

/// A change of a cost can refuse objects that an earlier version accepted.
#[test]
fn results_and_costs_are_exact() {
    let mut wrong = Vec::new();
    for (source, result, cost) in [
        ("true", json!(true), 1),
        ("self.map.a < 2", json!(true), 4),
        ("has(self.missing) && self.missing", json!(false), 3),
        ("self.map.map(key, key)", json!(["a", "b"]), 11),
        ("{'b': 1, 2: 1, true: 1}.map(key, key)", json!([true, 2, "b"]), 25),
        ("self.numbers.all(n, n >= 0)", json!(true), 3_003),
        ("self.numbers == self.numbers", json!(true), 1_005),
        ("999 in self.numbers", json!(true), 1_003),
        ("self.text.size()", json!(100_000), 1_003),
        ("self.text.contains('b')", json!(false), 10_003),
        ("self.text.matches('^[a-z]+$')", json!(true), 40_004),
        ("self.text.matches('^b')", json!(false), 4),
        ("[3, 1, 3].distinct().sort().reverse()", json!([3, 1]), 28),
        ("[[3], [1, 2]].flatten().slice(1, 3).sortBy(n, -n)", json!([2, 1]), 42),
        ("lists.range(3).lastIndexOf(1)", json!(1), 9),
        ("Object{spec: Object.spec{a: b'a', ?b: self.?b}}", json!({"spec": {"a": "YQ=="}}), 18),
        ("JSONPatch{path: jsonpatch.escapeKey('~/')}", json!({"path": "~0~1"}), 9),
    ] {
        let found = run(source);
        if found != (Ok(result), cost) {
            wrong.push(format!("{source}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn hostile_expressions_stop_at_the_cost_limit() {
    let often = |body: &str| format!("self.numbers.all(a, self.numbers.all(b, {body}))");
    // 2^40 items, in the memory of 40.
    let huge = format!("[1]{}", ".map(x, [x, x])".repeat(40));
    for source in [
        often("true"),
        often("true") + " || true",
        format!("[1, 2].exists(n, n == 2 || {})", often("true")),
        often(&["true"; 1_000].join(" && ")),
        often("self.map[self.text] || true"),
        often("self.text.size() > 0"),
        often("self.text.split('') != []"),
        often("'%.100f'.format([1e308]) != ''"),
        often(r"!'a'.matches('' + r'(?i)[\x{0}-\x{10ffff}]b')"),
        often("'a'.matches('' + '((a{1000}){1000}){1000}') || true"),
        format!("{huge} == {huge}"),
        format!("'%s'.format({huge})"),
        format!("{huge}.flatten(99)"),
        format!("['ab']{}", ".map(x, x + x)".repeat(40)),
        format!("[[1]]{}", ".map(x, x + x)".repeat(40)),
        "self.text.replace('', self.text)".into(),
        "self.numbers.map(n, '').join(self.text)".into(),
        "self.text.indexOf(self.text.substring(50000) + 'b')".into(),
        "self.text.matches('(a{1000}){20}b')".into(),
        "self.text.findAll('a*b|a')".into(),
        "lists.range(9223372036854775807)".into(),
        "lists.range(400000).sort()".into(),
        "lists.range(100000).distinct()".into(),
        "sets.contains(lists.range(9000), lists.range(9000))".into(),
    ] {
        assert_eq!(run(&source), (Err(Error::CostLimit), EXPRESSION_COST_MAX + 1), "{source}");
    }
    assert_eq!(run(&huge), (Err(Error::CostLimit), 484), "the copy as JSON is charged");
}

#[test]
fn hostile_sources_do_not_compile() {
    for (source, message) in [
        (" ".repeat(20_000), "expression size exceeds limit"),
        ("(".repeat(16_000), "Recursion limit"),
        (format!("1{}", "+1".repeat(200)), "Recursion limit"),
        (format!("[{}]", "-1,".repeat(5_000)), "too many negative numbers"),
        (format!("'a'.matches(r'(?i){}')", r"[\D]".repeat(100)), "too large"),
        ("'a'.matches('(a{1000}){1000}')".into(), "invalid matches argument"),
        ("variables.a".into(), "undeclared reference to 'variables'"),
        ("JSONPatch{verb: 'add'}".into(), "undefined field 'verb'"),
    ] {
        let error = compile(&source).expect_err(message);
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn a_variable_is_evaluated_once_and_only_if_it_is_read() {
    let variables = ["lists.range(1000).size()".into(), "1 / 0".into()];
    let (results, cost) = run_with_variables(&variables, &["variables.v0 > 0"; 3]);
    assert_eq!((results, cost), (vec![Ok(true); 3], 1_010));

    let (results, _) = run_with_variables(&variables, &["variables.v1 > 0"]);
    let message = "composited variable \"v1\" fails to evaluate: division by zero";
    assert_eq!(results, [Err(Error::failed(message))]);
}

#[test]
fn a_duration_is_a_count_of_nanoseconds_in_64_bits() {
    let longest = "duration('9223372036854775807ns')";
    let shortest = "duration('-9223372036854775808ns')";
    assert_eq!(run(&format!("{shortest} + {longest} == duration('-1ns')")).0, Ok(json!(true)));
    for source in [
        format!("{longest} + duration('1ns')"),
        format!("{shortest} - duration('1ns')"),
        format!("[{longest}, {longest}].sum()"),
        "timestamp('2300-01-01T00:00:00Z') - timestamp('2000-01-01T00:00:00Z')".to_owned(),
    ] {
        assert_eq!(run(&source).0, Err(Error::failed("integer overflow")), "{source}");
    }
    let message = "type conversion error from 'string' to 'google.protobuf.Duration'";
    assert_eq!(run("duration('9223372036854775808' + 'ns')").0, Err(Error::failed(message)));
}

#[test]
fn variables_share_one_limit_of_memory() {
    let variables = vec!["lists.range(600000)".to_owned(); 2];
    let (results, _) =
        run_with_variables(&variables, &["variables.v0 != []", "variables.v1 != []"]);
    assert_eq!(results, [Ok(true), Err(Error::CostLimit)]);
}

#[test]
fn chains_of_variables_fit_half_of_the_stack() {
    let check = || {
        let chain = |link: &str| -> Vec<String> {
            let links = (0..600).map(|at| link.replace('V', &format!("variables.v{at}")));
            ["true".to_owned()].into_iter().chain(links).collect()
        };
        let (results, _) = run_with_variables(&chain("[1].all(n, V)"), &["variables.v600"]);
        assert_matches!(&results[0], Err(Error::Failed(_)), "{results:?}");
        let (results, _) = run_with_variables(&chain("[1].all(n, V)"), &["variables.v200"]);
        assert_eq!(results, [Ok(true)]);

        // Each of these evaluations is shallow, because the variables before it have their results.
        let sources = ["variables.v60 != null", "variables.v100 != null", "variables.v101 != null"];
        let (results, _) = run_with_variables(&chain("[V]"), &sources);
        assert_matches!(results[..], [Ok(true), Ok(true), Err(Error::Failed(_))], "{results:?}");
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES / 2).spawn(check);
    thread.expect("a thread").join().expect("the checks hold");
}

#[test]
fn a_budget_and_an_effort_span_several_evaluations() {
    let program = compile("lists.range(6000).size() > 0").expect("it compiles");
    let twice = |limit, effort| {
        let mut budget = Budget::new(limit, &effort);
        let results = [(); 2].map(|()| program.evaluate_bool(&Bindings::default(), &mut budget));
        (results, effort.is_exhausted())
    };
    assert_eq!(twice(20_000, Effort::unlimited()), ([Ok(true), Ok(true)], false));
    assert_eq!(twice(7_000, Effort::unlimited()), ([Ok(true), Err(Error::BudgetSpent)], false));
    assert_eq!(twice(20_000, Effort::inline()), ([Ok(true), Err(Error::BudgetSpent)], true));
}
