//! Fuzzes the parsers of short strings: quantities, names, times, URL paths and JSONPath, with
//! round trips where possible.
use api::jsonpath;
use api::quantity::Quantity;
use api::validation::names;
use apiserver::request::info;
use apiserver::request::options::Parameters;
use model::revision::Millis;
use serde_json::json;

pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    quantity(text);
    for check in [
        names::subdomain,
        names::label,
        names::label_1035,
        names::path_segment,
        names::qualified,
        names::label_value,
    ] {
        let _ = check(text);
    }
    let made = names::generate(text, 7);
    assert!(
        made.len() <= names::generate(&"x".repeat(300), 7).len(),
        "a generated name is too long: {made:?}"
    );
    let _ = names::config_key(text);
    if let Some(time) = Millis::parse(text) {
        assert_eq!(
            Millis::parse(&time.rfc3339_micro()).map(|again| again.0 / 1_000),
            Some(time.0 / 1_000)
        );
    }
    let _ = info::parse(text);
    let _ = info::split_as_of(text);
    let _ = Parameters::parse(Some(text)).map(|query| query.signed("limit"));
    let mut value = json!({"a": {"b": [1, {"c": "d"}]}, "spec": {}});
    if jsonpath::is_valid(text) {
        let _ = jsonpath::find(text, &value);
        let _ = jsonpath::set(text, &mut value, json!(1));
    }
}

fn quantity(text: &str) {
    let Ok(amount) = Quantity::parse(text) else { return };
    let printed = amount.canonical();
    let again = Quantity::parse(&printed).expect("the canonical form parses");
    assert_eq!(again.canonical(), printed);
    let twice = amount.plus(amount);
    assert_eq!((twice.canonical(), twice.minus(twice).is_zero()), (amount.by(2).canonical(), true));
    let _ = (amount.thousandths(), amount.times(&again), amount.is_whole());
}
