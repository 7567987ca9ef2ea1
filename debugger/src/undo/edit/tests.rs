//! Edits of pods, of Secrets and of objects without a schema, while others change them.
use super::*;
use api::codec::yaml;

fn kinds() -> KindRegistry {
    KindRegistry::new([])
}

/// A Pod with this spec, or another object with these fields.
fn object(head: &str, fields: &str) -> Value {
    let text = format!("{{{head}, {fields}}}");
    let mut object = yaml::parse(text.as_bytes()).expect("YAML").value;
    for (name, value) in [("name", "web"), ("uid", "1"), ("resourceVersion", "7")] {
        set(&mut object, &["metadata", name], value);
    }
    object
}

fn pod(container: &str) -> Value {
    object(
        "apiVersion: v1, kind: Pod",
        &format!("spec: {{containers: [{{name: a, {container}}}]}}"),
    )
}

/// An object of an aggregated API server.
fn thing(fields: &str) -> Value {
    object("apiVersion: example.com/v1, kind: Thing", fields)
}

fn printed(object: &Value) -> String {
    let printing = text::Printing { object: object.clone(), with_status: false, masked: false };
    printing.print(&kinds()).expect("it is small")
}

fn edit(opened: &Value, text: String, present: &Value) -> EditRequest {
    EditRequest { opened: opened.clone(), text, present: present.clone(), overwrite: None }
}

fn written(edit: &EditRequest) -> Value {
    match edit.merge(&kinds()).expect("the text is valid") {
        Merged::Object { json } => serde_json::from_str(&json).expect("JSON"),
        Merged::Conflicts(found) => panic!("{found:?}"),
    }
}

fn conflicts(edit: &EditRequest) -> EditConflicts {
    match edit.merge(&kinds()).expect("the text is valid") {
        Merged::Object { json } => panic!("no conflict: {json}"),
        Merged::Conflicts(found) => found,
    }
}

#[test]
fn changes_of_different_fields_are_merged() {
    // The opened, the typed, the present and the merged container.
    let cases = [
        ["image: a", "image: b", "image: a, tty: true", "image: b, tty: true"],
        ["image: a", "image: b", "image: b", "image: b"],
        ["image: a, tty: true", "image: a", "image: b, tty: true", "image: b"],
        [
            "env: [{name: A}, {name: B}]",
            "env: [{name: A}, {name: M}, {name: B, value: b}]",
            "env: [{name: T}, {name: A, value: a}, {name: B}]",
            "env: [{name: T}, {name: A, value: a}, {name: M}, {name: B, value: b}]",
        ],
        [
            "env: [{name: A}, {name: B}]",
            "env: [{name: B}, {name: A}]",
            "env: [{name: A, value: a}, {name: B}]",
            "env: [{name: B}, {name: A, value: a}]",
        ],
        [
            "env: [{name: A}, {name: B}]",
            "env: [{name: A, value: a}, {name: B}]",
            "env: [{name: B}, {name: A}]",
            "env: [{name: B}, {name: A, value: a}]",
        ],
        [
            "env: [{name: A}]",
            "image: a",
            "env: [{name: A}, {name: B}]",
            "image: a, env: [{name: B}]",
        ],
        [
            "image: a",
            "image: a, securityContext: {runAsUser: 1}",
            "image: a, securityContext: {runAsGroup: 2}",
            "image: a, securityContext: {runAsUser: 1, runAsGroup: 2}",
        ],
        [
            "ports: [{containerPort: 1, protocol: TCP}]",
            "ports: [{containerPort: 1, protocol: TCP}, {containerPort: 2}]",
            "ports: [{containerPort: 1, protocol: TCP, name: a}]",
            "ports: [{containerPort: 1, protocol: TCP, name: a}, \
             {containerPort: 2, protocol: TCP}]",
        ],
    ];
    for case in cases {
        let [opened, typed, present, merged] = case.map(pod);
        assert_eq!(written(&edit(&opened, printed(&typed), &present)), merged, "{case:?}");
    }
}

#[test]
fn an_added_item_stays_after_every_item_that_preceded_it() {
    // The opened, the typed, the present and the merged variables, with one letter for each.
    let cases = [
        ["AB", "BA", "ABC", "BAC"],
        ["AB", "BA", "CAB", "CBA"],
        ["AB", "BA", "ACB", "BAC"],
        ["AB", "BA", "ABCD", "BACD"],
        ["ABC", "CA", "ABCD", "CAD"],
        ["ABC", "BAC", "ABDC", "BADC"],
        ["AB", "ABC", "BA", "BAC"],
        ["A", "AB", "AC", "ABC"],
    ];
    for case in cases {
        let [opened, typed, present, merged] = case.map(|names| {
            let items = Vec::from_iter(names.chars().map(|name| format!("{{name: {name}}}")));
            pod(&format!("env: [{}]", items.join(", ")))
        });
        assert_eq!(written(&edit(&opened, printed(&typed), &present)), merged, "{case:?}");
    }
}

#[test]
fn a_field_that_both_have_changed_is_a_conflict_until_it_is_overwritten() {
    // The opened, the typed and the present container, and the field in conflict.
    let cases = [
        (["image: a", "image: b", "image: c"], "image"),
        (["args: [a]", "args: [a, b]", "args: [c, a]"], "args"),
        (["env: [{name: A}]", "env: [{name: A, value: a}]", "env: []"], "env[name=A]"),
        (["env: [{name: A}]", "env: []", "env: [{name: A, value: a}]"], "env[name=A]"),
        (
            [
                "image: a, livenessProbe: {periodSeconds: 1}",
                "image: a, livenessProbe: {periodSeconds: 1, timeoutSeconds: 2}",
                "image: a",
            ],
            "livenessProbe",
        ),
        (
            [
                "env: [{name: A}, {name: B}, {name: C}]",
                "env: [{name: B}, {name: A}, {name: C}]",
                "env: [{name: A}, {name: C}, {name: B}]",
            ],
            "env",
        ),
    ];
    for (case, field) in cases {
        let [opened, typed, present] = case.map(pod);
        let edit = edit(&opened, printed(&typed), &present);
        let found = conflicts(&edit);
        let paths = Vec::from_iter(found.conflicts.iter().map(|one| one.yours.path.to_string()));
        assert_eq!(paths, [format!("spec.containers[name=a].{field}")]);
        assert_eq!(
            written(&EditRequest { overwrite: Some(found.digest), ..edit }),
            typed,
            "{case:?}"
        );
    }
}

#[test]
fn overwriting_covers_only_the_values_that_were_shown() {
    let first = edit(&pod("image: a"), printed(&pod("image: b")), &pod("image: c"));
    let overwrite = Some(conflicts(&first).digest);
    let second = EditRequest { present: pod("image: d"), overwrite, ..first };
    assert_eq!(conflicts(&second).conflicts[0].theirs.new, Some(json!("d")));
}

#[test]
fn hidden_fields_keep_their_present_values() {
    let applied = "kubectl.kubernetes.io/last-applied-configuration";
    let opened = thing(&format!("metadata: {{annotations: {{a: b, {applied}: c}}}}, status: 1"));
    let mut present = opened.clone();
    present["status"] = 2.into();
    present["metadata"]["resourceVersion"] = "8".into();

    let mut merged = present.clone();
    merged["spec"] = 1.into();
    unset(&mut merged, &["metadata", "annotations", "a"]);
    assert_eq!(written(&edit(&opened, printed(&thing("spec: 1")), &present)), merged);
}

#[test]
fn untouched_numbers_keep_their_form_also_in_a_changed_list() {
    let mut opened = thing("name: old");
    opened["numbers"] = json!([2.0, 2, u64::MAX, 1e18, 1_234_567_890_123_456_789_i64, "old"]);
    let text = printed(&opened).replace("old", "new");
    assert_eq!(
        written(&edit(&opened, text, &opened)).to_string(),
        opened.to_string().replace("old", "new")
    );
}

#[test]
fn string_data_conflicts_with_a_changed_value_and_shows_neither() {
    let secret = |fields| object("apiVersion: v1, kind: Secret", fields);
    let typed = printed(&secret("data: {key: YQ==}, stringData: {key: c}"));
    let found = conflicts(&edit(&secret("data: {key: YQ==}"), typed, &secret("data: {key: Yg==}")));
    assert_eq!(found.conflicts[0].theirs.to_string(), "data.key: changed");
}

#[test]
fn a_text_that_cannot_take_effect_is_refused_with_its_line() {
    let opened = pod("image: a");
    let head = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web\n";
    let cases = [
        (format!("{head}spec:\n  priority: .inf\n"), "Line 6: "),
        (format!("{head}spec: {{}}\nspec: {{}}\n"), "Line 6: an earlier line has the same key"),
        (format!("{head}status: {{phase: Failed}}\n"), "Line 5: an edit cannot change the status"),
        (format!("{head}---\n{head}"), "Line 7: this is a second object"),
        (head.replace("web", "db"), "Line 4: an edit cannot change metadata.name"),
        (head.replace("v1", "1"), "Line 1: "),
        ("# nothing\n".into(), "the text has no object"),
    ];
    for (text, start) in cases {
        let error = edit(&opened, text, &opened).merge(&kinds()).expect_err(start);
        assert!(error.message.starts_with(start), "{}", error.message);
    }
}

#[test]
fn an_object_that_has_taken_the_name_is_not_edited() {
    let opened = pod("image: a");
    let mut present = opened.clone();
    present["metadata"]["uid"] = "2".into();
    let error = edit(&opened, printed(&opened), &present).merge(&kinds()).expect_err("replaced");
    assert_eq!(error.code, 410);
}

#[test]
fn an_object_is_not_printed_if_its_indentation_would_dwarf_it() {
    let wide = Value::from(vec![0; 200_000]);
    let object =
        (0..100).fold(wide, |inner, _| Value::Object([("a".into(), inner)].into_iter().collect()));
    let printing = text::Printing { object, with_status: false, masked: false };
    assert_eq!(printing.print(&kinds()).expect_err("too large").code, 413);
}
