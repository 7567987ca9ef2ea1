//! The right objects are those that kubectl 1.35 reads.
use super::{Budget, Exceeded, Limit, Lists, Manifests};
use serde_json::json;

fn parse(text: &str) -> Manifests {
    let mut manifests = Manifests::default();
    manifests.add_text("f", text);
    manifests
}

fn yaml(kind: &str) -> String {
    format!("apiVersion: v1\nkind: {kind}\n")
}

fn json(kind: &str) -> String {
    format!("{{\n\t\"apiVersion\": \"v1\",\n\t\"kind\": \"{kind}\"\n}}\n")
}

/// Returns the kinds of the objects, and the lines of the errors.
fn outline(manifests: &Manifests) -> (String, Vec<usize>) {
    let kinds = manifests.objects.iter().filter_map(|object| object.value["kind"].as_str());
    (kinds.collect(), manifests.malformed.iter().map(|malformed| malformed.line).collect())
}

#[test]
fn a_stream_yields_its_objects_and_the_items_of_its_lists() {
    let list = "{kind: List, items: [{apiVersion: v1, kind: C}]}";
    let typed_list = "apiVersion: v1\nkind: DList\nitems:\n- {}\n- a: 1\n  b: 2";
    let first = yaml("A");
    let second = yaml("B");
    let manifests = parse(&format!(
        "# head\n---\n{first}---\n# empty\n---\n---\n{second}...\n--- # last\n{list}\n---\n\
         {typed_list}\n---\nkind: List\nitems:\n---\n"
    ));
    assert_eq!(outline(&manifests), ("ABCDD".into(), vec![]));
    assert_eq!(manifests.objects[1].line("kind"), 10);
    assert_eq!(manifests.objects[4].line("b"), 20);
}

#[test]
fn documents_end_where_kubectl_ends_them() {
    for text in [
        format!("{}---# text\n{}", yaml("A"), yaml("B")),
        format!("\u{feff}{}---\n\u{feff}{}", yaml("A"), yaml("B")),
        format!("{}---\n{}", yaml("A"), yaml("B")).replace('\n', "\r\n"),
        format!("{}{}", json("A"), json("B")),
        format!("{}{}", json("A"), json("B")).replace('\n', ""),
        format!("{}---\n{}", json("A"), yaml("B")),
        format!("{}---\n{}", yaml("A"), json("B")),
    ] {
        assert_eq!(outline(&parse(&text)), ("AB".into(), vec![]), "{text}");
    }
    assert_eq!(parse(&(json("A") + &json("B"))).objects[1].line("kind"), 7);
}

#[test]
fn a_file_has_a_final_newline_and_whole_numbers() {
    let block = parse(&format!("{}v: |\n  text", yaml("A")));
    assert_eq!(block.objects[0].value["v"], "text\n");
    let numbers = parse(r#"{"apiVersion": "v1", "kind": "A", "v": [2.0, 1.0e+09, "a\/b"]}"#);
    assert_eq!(numbers.objects[0].value["v"], json!([2, 1_000_000_000, "a/b"]));
}

#[test]
fn a_malformed_document_has_its_line_in_the_file_and_hides_no_other() {
    let manifests = parse(&format!(
        "{}---\nkind: B\n---\na: 1\nb: c: d\n---\n7\n--- {{a: 1}}\n---\n\
         kind: List\nitems:\n- items: []\n---\n{}",
        yaml("A"),
        yaml("C")
    ));
    assert_eq!(outline(&manifests), ("AC".into(), vec![4, 7, 9, 10, 14]));
    assert_eq!(manifests.malformed[0].to_string(), "f:4: this document has no apiVersion");

    let broken = json("X").replace(',', "");
    let first = [broken.clone(), json("A"), broken.clone(), json("B")].concat();
    assert_eq!(outline(&parse(&first)), ("AB".into(), vec![1, 11]));
    let third = [json("A"), json("B"), broken, json("C")].concat();
    assert_eq!(outline(&parse(&third)), ("ABC".into(), vec![11]));
}

#[test]
fn windows_lines_and_an_escaped_quote_give_kubectls_values() {
    let text = format!("{}a: \"x\\'\n  y\"\nb: |\n  x\\'\r\n  y", yaml("A")).replace('\n', "\r\n");
    let value = &parse(&text).objects[0].value;
    assert_eq!((&value["a"], &value["b"]), (&json!("x' y"), &json!("x\\'\ny\n")));

    let many = parse(&format!("{}a: \"{}\"\n", yaml("A"), r"\'".repeat(1_000_001)));
    assert_eq!(outline(&many), (String::new(), vec![3]));
    assert!(many.malformed[0].message.contains("1000000 rare forms"));
}

#[test]
fn only_a_comment_may_have_invalid_bytes() {
    let mut manifests = Manifests::default();
    let first = yaml("A");
    let second = yaml("B");
    let bytes = [first.as_bytes(), b"# \xe9\n---\n", second.as_bytes(), b"v: \xe9\n"].concat();
    manifests.add_bytes("f", &bytes);
    assert_eq!(outline(&manifests), ("A".into(), vec![7]));
}

#[test]
fn files_share_a_budget_in_which_aliases_count() {
    let budget = Budget { json_bytes: 1_000, memory_bytes: usize::MAX };
    let large = format!("{}a: &a {}\nb: [*a, *a]\n", yaml("B"), "x".repeat(250));
    for mut manifests in [Manifests::within(budget), Manifests::counting(budget)] {
        manifests.add_text("first", &large);
        assert_eq!(manifests.exceeded, None);
        manifests.add_text("second", &format!("{}---\n{large}", yaml("A")));
        let exceeded = Exceeded { file: "second".into(), line: 6, limit: Limit::JsonBytes };
        assert_eq!(manifests.exceeded.take(), Some(exceeded));

        manifests.add_text("third", &json("C"));
        assert_eq!(manifests.exceeded, None);
        let kinds = if manifests.only_counts { "" } else { "BC" };
        assert_eq!(outline(&manifests), (kinds.into(), vec![]));
    }

    let mut manifests = Manifests::within(Budget { json_bytes: usize::MAX, memory_bytes: 5_000 });
    manifests.add_text("f", &json("A").repeat(10));
    assert_eq!(manifests.exceeded.map(|exceeded| exceeded.limit), Some(Limit::MemoryBytes));
}

#[test]
fn the_documents_of_a_request_share_the_limits_of_one_body() {
    let document = format!("{}a: &a x\nb: [{}]\n---\n", yaml("A"), "*a,".repeat(6_000));
    assert_eq!(outline(&parse(&document.repeat(3))), ("AAA".into(), vec![]));
    let request = Manifests::of_request(&document.repeat(3), Lists::Expand);
    assert_eq!(outline(&request), ("A".into(), vec![9]));

    let kept = Manifests::of_request(&format!("{}items: [1]", yaml("A")), Lists::Keep);
    assert_eq!(kept.objects[0].value["items"], json!([1]));
}

#[test]
fn an_oversized_value_object_or_file_is_refused_and_a_long_list_is_not() {
    let text = "x".repeat(1 << 20);
    let with = |rest: String| format!("{}{rest}\n---\n{}", yaml("A"), yaml("B"));
    let json = json!({"apiVersion": "v1", "kind": "A", "a": text.repeat(4)});
    for (file, kinds, line, limit) in [
        (with(format!("a: {}", text.repeat(7))), "B", 3, "limit of 6 MiB"),
        (with(format!("a: &a {text}\nb: [*a, *a, *a]")), "B", 1, "limit of 3 MiB"),
        (format!("\n{json}"), "", 2, "limit of 3 MiB"),
        ("---\n".repeat(300_000), "", 250_002, "250000 documents"),
    ] {
        let manifests = parse(&file);
        assert_eq!(outline(&manifests), (kinds.into(), vec![line]));
        assert!(manifests.malformed[0].message.contains(limit));
    }

    let items = format!("- a: {text}\n").repeat(7);
    assert_eq!(outline(&parse(&format!("{}items:\n{items}", yaml("AList")))).0, "A".repeat(7));
}
