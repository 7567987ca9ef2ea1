//! Tests of selectors: tables of the grammar, bad input, and that no text panics.
use super::{FieldSelector, LabelSelector};
use model::object::facet::Facet;
use model::object::key::Key;
use proptest::prelude::*;
use serde_json::json;

fn facet() -> Facet {
    Facet {
        labels: vec![("a".into(), "1".into()), ("b".into(), "2".into()), ("n".into(), "7".into())]
            .into(),
        fields: [("spec.nodeName", "n1")].into_iter().collect(),
        ..Facet::default()
    }
}

#[test]
fn label_selectors_are_parsed() {
    let table = [
        ("", true),
        ("a=1", true),
        ("a==1,b!=3", true),
        ("a=2", false),
        ("a in (1, 2)", true),
        ("a in (2)", false),
        ("a notin (2),b", true),
        ("c notin (2)", true),
        ("c!=x", true),
        ("!c", true),
        ("!a", false),
        ("c", false),
        ("n>6,n<8", true),
        ("n>7", false),
        ("c=", false),
        ("x.y/z notin (q)", true),
    ];
    for (text, expected) in table {
        assert_eq!(LabelSelector::parse(text).expect(text).matches(&facet()), expected, "{text}");
    }
}

#[test]
fn bad_label_selectors_are_bad_requests() {
    for text in [
        "==", "a=b=c", "a in", "a in (", "a in (b", "a,,b", "a,", "!!a", "a b", "a>x", "-a=1",
        "a=?", "(a)",
    ] {
        let status = LabelSelector::parse(text).expect_err(text);
        assert_eq!((status.code, status.reason.as_str()), (400, "BadRequest"), "{text}");
    }
    let status = LabelSelector::parse("==").expect_err("no key");
    assert_eq!(status.message, "found '==', expected: !, identifier, or 'end of string'");
    let status = LabelSelector::parse("a in (").expect_err("no values");
    assert_eq!(
        status.message,
        "unable to parse requirement: found '', expected: ',', ')' or identifier"
    );
}

#[test]
fn selector_objects_are_converted() {
    let of = |value| LabelSelector::of(&value).map(|labels| labels.matches(&facet()));
    assert_eq!(of(json!(null)), Ok(false));
    assert_eq!(of(json!({})), Ok(true));
    assert_eq!(
        of(json!({
            "matchLabels": {"a": "1"},
            "matchExpressions": [{"key": "b", "operator": "In", "values": ["2"]}],
        })),
        Ok(true)
    );
    assert_eq!(
        of(json!({"matchExpressions": [{"key": "b", "operator": "DoesNotExist"}]})),
        Ok(false)
    );
    assert!(
        of(json!({"matchExpressions": [{"key": "b", "operator": "In", "values": []}]})).is_err()
    );
    assert!(of(json!({"matchExpressions": [{"key": "b", "operator": "Like"}]})).is_err());
    assert!(LabelSelector::of_map(&json!({"a": "1"})).matches_map(&json!({"a": "1", "z": "y"})));
}

#[test]
fn field_selectors_are_parsed_and_matched() {
    let key = Key::new("pods", "d", "x");
    let known = ["spec.nodeName", "status.phase"];
    let of = |text| FieldSelector::parse(text, &known).map(|fields| fields.matches(&key, &facet()));
    assert_eq!(of("metadata.name=x,spec.nodeName==n1"), Ok(true));
    assert_eq!(of("metadata.namespace!=d"), Ok(false));
    assert_eq!(of("status.phase!=Failed"), Ok(true));
    assert_eq!(of("status.phase="), Ok(true));
    assert_eq!(
        FieldSelector::parse("spec.nodeName=a\\,b", &known)
            .expect("escaped")
            .exact("spec.nodeName"),
        Some("a,b")
    );
    let status = FieldSelector::parse("data.k=v", &[]).expect_err("unknown path");
    assert_eq!(
        status.message,
        "\"data.k\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
    );
    for text in ["x", "a!b", "metadata.name=a=b", "metadata.name=\\q"] {
        assert!(of(text).is_err(), "{text}");
    }
}

#[test]
fn matching_looks_only_at_the_requirements_of_the_objects_labels() {
    let of_one_key = (0..1_000).map(|number| format!("a!=v{number},a,a>{number},a in (1000,v)"));
    let of_other_keys = (0..1_000).map(|number| format!("!k{number}"));
    let text = of_one_key.chain(of_other_keys).collect::<Vec<_>>().join(",");
    let mut selector = LabelSelector::parse(&text).expect("a selector");
    assert_eq!(selector.requirements().filter(|found| &*found.key == "a").count(), 4);
    assert!(!selector.matches_map(&json!({"a": "1000", "k7": ""})));

    // This requirement would fail if it were evaluated.
    selector.excluded.last_mut().expect("a requirement").operator = super::Operator::Exists;
    assert!(selector.matches_map(&json!({"a": "1000"})));
}

proptest! {
    #[test]
    fn arbitrary_text_does_not_panic(text in ".{0,60}", mixed in "[a-z=!,()<> /\\\\]{0,40}") {
        for text in [text, mixed] {
            let _ = LabelSelector::parse(&text).map(|labels| labels.matches(&facet()));
            let _ = FieldSelector::parse(&text, &["spec.nodeName"]);
        }
    }
}
