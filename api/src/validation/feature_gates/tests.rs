//! Runs each line of the table, in each kind and with each of its alternatives.
use super::pattern::PatternStep;
use super::*;
use crate::schema::structure::{Message, message};
use serde_json::json;

fn kind(resource: &str) -> &'static Kind {
    let known = kinds::builtin().iter().find(|kind| &*kind.resource == resource);
    known.unwrap_or_else(|| panic!("no built-in kind is stored as {resource}"))
}

/// Returns an object for each path and value of a pattern. It panics if the schema lacks a field,
/// because a misspelled line would never apply.
fn examples(steps: &[PatternStep], values: &[&str], of: Option<&'static Message>) -> Vec<Value> {
    let Some((step, rest)) = steps.split_first() else {
        let example = |value: &&str| match of {
            Some(of) => json!({of.field(value).expect("a field of the schema").name: "a"}),
            None => json!(value),
        };
        let any = vec![json!(false)];
        return if values.is_empty() { any } else { values.iter().map(example).collect() };
    };
    let wrap = |of, wrap: &dyn Fn(Value) -> Value| -> Vec<Value> {
        examples(rest, values, of).into_iter().map(wrap).collect()
    };
    match step {
        PatternStep::ListItems => wrap(of, &|item| json!([{}, item])),
        PatternStep::MapValues => wrap(of, &|entry| json!({"other": {}, "key": entry})),
        PatternStep::Fields(names) => {
            let with_field = |name: &&'static str| {
                let field = of.and_then(|of| of.field(name));
                let field = field.unwrap_or_else(|| panic!("the schema has no field {name}"));
                wrap(field.message(), &|value| json!({*name: value, "sibling": 1}))
            };
            names.iter().flat_map(with_field).collect()
        }
    }
}

fn each_example(action: GateAction, test: impl Fn(&Kind, &GatedField, &Value)) {
    let mut count = 0;
    for (resource, fields) in FIELDS.iter() {
        let kind = kind(resource);
        for field in fields.iter().filter(|field| field.action == action) {
            let Pattern { steps, values } = &field.pattern;
            for object in examples(steps, values, kind.message().and_then(message)) {
                test(kind, field, &object);
                count += 1;
            }
        }
    }
    assert!(count > 20, "{count} examples");
}

fn errors(kind: &Kind, old: Option<&Value>, new: &Value) -> Vec<String> {
    let mut errors = FieldErrors::default();
    validate(kind, old, new, &mut errors);
    errors.causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect()
}

#[test]
fn a_dropped_field_gets_a_warning_and_stays_only_where_it_is_stored() {
    each_example(GateAction::Drop, |kind, field, object| {
        for old in [None, Some(&json!({}))] {
            let mut new = object.clone();
            let warnings = drop_disabled(kind, old, &mut new, RuleSet::Rutter);
            let wanted = format!(": dropped, because the feature gate {} is off", field.gate);
            assert!(warnings.len() == 1 && warnings[0].contains(&wanted), "{warnings:?}");
            assert!(field.pattern.uses(&new).is_empty(), "{new}");
            let siblings = |object: &Value| object.to_string().matches("sibling").count();
            assert_eq!(siblings(&new), siblings(object), "{new}");
        }

        let mut new = object.clone();
        let warnings = drop_disabled(kind, Some(object), &mut new, RuleSet::Rutter);
        assert!(warnings.len() == 1 && warnings[0].contains(": has no effect"), "{warnings:?}");
        assert_eq!(&new, object);
    });
}

#[test]
fn a_refused_value_is_accepted_only_where_it_is_stored() {
    each_example(GateAction::Refuse, |kind, _, object| {
        assert_eq!(errors(kind, None, object).len(), 1, "{object}");
        assert_eq!(errors(kind, Some(&json!({})), object).len(), 1, "{object}");
        assert_eq!(errors(kind, Some(object), object), [""; 0]);
    });
}

#[test]
fn an_implemented_feature_stays_and_only_a_check_warns_of_it() {
    each_example(GateAction::On, |kind, _, object| {
        for (rules, count) in [(RuleSet::Rutter, 0), (RuleSet::Kubernetes, 1)] {
            let mut new = object.clone();
            assert_eq!(drop_disabled(kind, None, &mut new, rules).len(), count);
            assert_eq!(&new, object);
        }
    });
}

#[test]
fn other_values_of_a_gated_field_pass() {
    let tolerations = json!([{"operator": "Exists"}, {"operator": "Gt"}]);
    let template = json!({"spec": {"tolerations": tolerations}});
    let cron_job = json!({"spec": {"jobTemplate": {"spec": {"template": template}}}});
    let found = errors(kind("cronjobs.batch"), None, &cron_job);
    let wanted = "spec.jobTemplate.spec.template.spec.tolerations[1].operator: Unsupported value: \
                  \"Gt\": supported values: \"Equal\", \"Exists\", \"Lt\", \"Gt\"";
    assert!(found.len() == 1 && found[0].starts_with(wanted), "{found:?}");

    for source in [json!({"name": "a"}), json!({"name": "a", "namespace": ""})] {
        let mut claim = json!({"spec": {"dataSourceRef": source}});
        let warnings =
            drop_disabled(kind("persistentvolumeclaims"), None, &mut claim, RuleSet::Rutter);
        assert!(warnings.is_empty() && claim["spec"]["dataSourceRef"] == source, "{claim}");
    }
}
