//! The right values are those that kubectl 1.35 and kube-apiserver 1.34 read.
use super::{Content, YamlCause, decode, duplicate_keys, parse, parse_file, parse_texts, print};
use proptest::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn read(text: &str) -> Value {
    parse(text.as_bytes()).expect(text).value
}

#[test]
fn only_the_first_document_is_read() {
    for many in [
        "a: 1\n---\nb: 2\n",
        "# x\n---\na: 1\n...\n[broken",
        "--- {a: 1}\n--- {b: 2}",
        "\n---\na: 1\r\n---\r\nb: 2",
        "%YAML 1.1\n---\na: 1\n---",
    ] {
        assert_eq!(read(many), json!({"a": 1}), "{many}");
    }
    assert_eq!(read("a: |\n  x\n  ---\n  y\n"), json!({"a": "x\n---\ny\n"}));
    assert_eq!(read("# nothing"), Value::Null);
}

#[test]
fn scalars_have_gos_types() {
    for (text, right) in [
        ("0644, -0644, 0o644, 00, 0x1F, 0b101, 089", json!([420, -420, 420, 0, 31, 5, 89])),
        ("1_000, 1_, 1__0, 1_0.5, .5_5, ._5", json!([1000, 1, 10, 10.5, 0.55, "._5"])),
        ("2.0, 1.00076e+09, -0.0, 1e-7", json!([2, 1_000_760_000, 0, 1e-7])),
        ("1.2345678901234567e18", json!([1_234_567_890_123_456_800_i64])),
        ("9223372036854775807", json!([i64::MAX])),
        ("9223372036854775808", json!([9_223_372_036_854_776_000_u64])),
        ("123456789012345678901234567890", json!([1.234_567_890_123_456_8e29])),
        ("12e4567, 1:30, 2001-12-14, -inf", json!(["12e4567", "1:30", "2001-12-14", "-inf"])),
        ("y, No, on, yEs, ~, nULL", json!([true, false, true, "yEs", null, "nULL"])),
        ("!!str 08, !own 12, !!int '3', !!float 1", json!(["08", "12", 3, 1])),
        ("!!binary aGn/", json!(["hi\u{fffd}"])),
    ] {
        assert_eq!(read(&format!("[{text}]")), right, "{text}");
    }
    assert_eq!(read(r#"{"a": [2.0, 1e3, 0.5]}"#), json!({"a": [2, 1000, 0.5]}));
}

#[test]
fn keys_are_resolved_before_they_become_texts() {
    assert_eq!(
        read("{on: a, 'on': b, 0x10: c, 1.50: d, 1e6: e, 0.123456789: f, .inf: g}"),
        json!({"true": "a", "on": "b", "16": "c", "1.5": "d", "1e+06": "e", "0.12345679": "f",
            ".inf": "g"})
    );
}

#[test]
fn merges_take_effect_in_the_order_of_the_document() {
    let anchors = "a: &a {k: 1}\nb: &b {k: 2}\n";
    for (map, right) in [
        ("{<<: *a, <<: *b}", 2),
        ("{<<: [*a, *b]}", 1),
        ("{k: 3, <<: *a}", 1),
        ("{<<: *a, k: 3}", 3),
        ("{<<: {<<: *a, k: 4}}", 4),
    ] {
        let parsed = parse_file(&format!("{anchors}v: {map}")).expect(map);
        assert_eq!(parsed.value["v"], json!({"k": right}), "{map}");
        assert!(parsed.duplicates.is_empty(), "{map}");
    }
    assert_eq!(read("{'<<': {k: 1}}"), json!({"<<": {"k": 1}}));
}

#[test]
fn syntax_that_go_allows_is_read() {
    for (text, right) in [
        (r#"["it\'s", 'a\', "b\\", c\'d]"#, json!(["it's", "a\\", "b\\", "c\\'d"])),
        ("- \"b\"# c\n- [d,# e\n  f]# g\n- |# h\n  i\n", json!(["b", ["d", "f"], "i\n"])),
        ("[cat, -]", json!(["cat", "-"])),
        ("[--a:, {\"b\":[c:]}, hi!, 'd!', e]", json!(["--a:", {"b": ["c:"]}, "hi!", "d!", "e"])),
        ("a: &k b\n*k: c", json!({"a": "b", "b": "c"})),
        ("a:\n|\n b\n", json!({"a": "b\n"})),
        ("a: |\n  b", json!({"a": "b"})),
        ("a: |+\n  b\n  ", json!({"a": "b\n"})),
        ("[\u{10ffff}1, \"\\U0010ffff0\\'\"]", json!(["\u{10ffff}1", "\u{10ffff}0'"])),
    ] {
        assert_eq!(read(text), right, "{text}");
    }
}

#[test]
fn a_body_may_be_utf_16() {
    let body = Vec::from_iter("\u{feff}a: é".encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(parse(&body).expect("UTF-16").value, json!({"a": "é"}));
    assert_eq!(parse(b"a: \xe9").expect_err("Latin-1").code, 400);
}

#[test]
fn an_error_has_its_line_and_cause_and_repeats_nothing() {
    for (text, line, cause) in [
        ("hunter2: b: c", 2, "a colon"),
        ("b:\n\thunter2: 1", 3, "a tab"),
        ("b: \"hunter2\nc: 1\n", 2, "closing quote"),
        ("b: \"hunter2\\", 2, "closing quote"),
        ("hunter2\nc: 1", 2, "has no key"),
        ("b: [hunter2\nc: 1", 2, "lacks a comma"),
        ("b: [\n", 2, "not closed"),
        ("b: [hunter2?]", 2, "has a `?`"),
        ("b: \"hunter2\\/\"", 2, "no known escape"),
        ("b: *hunter2", 2, "has no anchor"),
        ("b: &hunter2 [*hunter2]", 2, "its own anchor"),
        ("b: [!hunter2, c]", 2, "begins a tag"),
        ("b: [!<hunter2>, c]", 2, "begins a tag"),
        ("b: !!int hunter2", 2, "its tag"),
        ("b: !!binary hunter2", 2, "not base64"),
        ("b: {{ hunter2 }}", 2, "a template"),
        ("<<: hunter2", 2, "merges only maps"),
        ("b: @hunter2", 2, "reserves"),
        ("b: 1\nc: hunter2\u{7}", 3, "control character"),
        ("b: .inf", 2, "infinity"),
        ("~: hunter2", 2, "null"),
    ] {
        let error = parse_file(&format!("a: 1\n{text}")).expect_err(text);
        assert_eq!((error.line, error.cause), (line, YamlCause::Syntax), "{text}: {error}");
        assert!(error.message.contains(cause), "{text}: {error}");
        assert!(!error.message.contains("hunter2"), "{text}: {error}");
    }
}

#[test]
fn a_refusal_names_the_limit_that_was_reached() {
    let list = |item: &str, count: usize| format!("[{}]", vec![item; count].join(","));
    let bomb: String = (1..20)
        .map(|level| format!("a{level}: &a{level} {}\n", list(&format!("*a{}", level - 1), 9)))
        .collect();
    for (text, limit) in [
        (format!("a0: &a0 x\n{bomb}"), "99 %"),
        (format!("[&a x, {}]", list("*a", 10_001)), "repeat 10000 keys"),
        (format!("[&a {}, {}]", "a".repeat(500_000), list("*a", 8)), "may have 3145728 bytes"),
        (list("0", 250_000), "may have 250000 keys"),
        ("[".repeat(2_000), "nest 128 levels"),
        (format!("- &a {}\n- {}*a", "[".repeat(99) + &"]".repeat(99), "- ".repeat(99)), "nest 128"),
        ("%TAG !a! b\n".repeat(101), "100 lines with `%TAG`"),
    ] {
        let status = parse(text.as_bytes()).map(drop).expect_err(limit);
        assert!(status.code == 400 && status.message.contains(limit), "{}", status.message);
    }

    let maps = format!("{{\"a\": {}}}", list("{\"a\":1}", 100_000));
    let error = parse_file(&maps).map(drop).expect_err("too many maps");
    assert!(error.cause == YamlCause::Limit && error.message.contains("64 MiB"), "{error}");
    let aliases = format!("- &a {}\n- {}", "a".repeat(2_000), list("*a", 100));
    assert_eq!(parse_file(&aliases).expect("a hundred aliases").value[1][99], "a".repeat(2_000));
}

#[test]
fn a_duplicate_key_is_reported_with_its_path_and_line() {
    let text = "text: |\n  a: 1\n  a: 2\nspec:\n  a.b: a\n  ports:\n  - name: x\n  - name: y\n    \
        name: z\n  a.b: b\n---\na: 1\na: 2\n";
    let parsed = parse(text.as_bytes()).expect("YAML");
    assert_eq!(parsed.duplicates, ["spec.ports[1].name", "spec.a.b"]);
    assert_eq!(parsed.value["spec"]["a.b"], "b");
    assert_eq!(duplicate_keys(text.as_bytes()), [(9, "name".into()), (10, "a.b".into())]);
    assert_eq!(duplicate_keys(b"{\"a\": 1,\n\"a\": 2}"), [(2, "a".into())]);
}

#[test]
fn texts_keep_their_spelling_and_their_order() {
    let root = parse_texts("z: 0123\n<<: {on: 1e3}\nz:\n  ~").expect("YAML");
    let Content::Map(entries) = root.content else { panic!("no map") };
    let entries = entries.into_iter().map(|(key, node)| (key, node.line, node.content));
    assert_eq!(
        Vec::from_iter(entries),
        [
            ("z".into(), 1, Content::Text("0123".into())),
            ("on".into(), 2, Content::Text("1e3".into())),
            ("z".into(), 3, Content::Null),
        ]
    );
}

#[test]
fn a_wrong_field_is_named_without_its_value_or_a_users_key() {
    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields)]
    struct User {
        token: String,
        port: Option<u16>,
    }
    #[derive(Debug, Deserialize, PartialEq)]
    struct File {
        users: BTreeMap<String, Vec<User>>,
    }
    let read = |user: &str| {
        let text = format!("users:\n  hunter2:\n  - {user}");
        decode::<File>(&text, &parse_file(&text).expect("YAML").value)
    };

    let user = User { token: "a".into(), port: Some(1) };
    assert_eq!(read("{token: a, port: 1}").expect("valid").users["hunter2"], [user]);
    for (user, message) in [
        ("token: 12", "3: `users.*[0].token` must be a text, but is a number; put it in quotes"),
        ("hunter2", "3: `users.*[0]` must be a map, but is a text; correct it"),
        ("port: 1", "3: `users.*[0]` has no `token`; add it"),
        (
            "token: a\n    hunter2:",
            "4: `users.*[0].*` is an unknown field; the fields here are token, port",
        ),
        ("port: 99999", "3: `users.*[0].port` must be a whole number within its range; correct it"),
    ] {
        assert_eq!(read(user).expect_err(user).to_string(), format!("line {message}"));
    }
}

#[test]
fn the_layout_is_kubectls() {
    let value = json!({"a": [{"b": "on", "c": "x\ny\n"}, [], "*"], "d": {}, "e": "12:30"});
    let right = "a:\n- b: \"on\"\n  c: |\n    x\n    y\n- []\n- '*'\nd: {}\ne: \"12:30\"\n";
    assert_eq!(print(&value).expect("a value"), right);
    assert_eq!(print(&json!({"a": "x\n\n"})).expect("a value"), "a: |+\n  x\n\n");
}

fn texts() -> impl Strategy<Value = String> {
    let hard = r"on|y|1e3|12:30|0644|<<|=|~|1_|\.inf|---|\.\.\.|[ \n\t\r:,!'\x22\\#|\[?0-]";
    let rare = r"[\x00-\x1f\x7f\x{85}\x{a0}\x{2028}\x{feff}\x{ffff}\x{10ffff}]";
    let pattern = format!("({hard}|{rare}){{0,5}}|[ -~\n]{{0,12}}|[a ]{{130}}");
    proptest::string::string_regex(&pattern).expect("a valid pattern")
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(|float| super::scalars::number(float).into()),
        texts().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            proptest::collection::btree_map(texts(), inner, 0..4)
                .prop_map(|fields| Value::Object(fields.into_iter().collect())),
        ]
    })
}

proptest! {
    #[test]
    fn printed_yaml_round_trips(value in values()) {
        let text = print(&value).expect("a value");
        prop_assert_eq!(read(&text), value, "{}", text);
        let is_unsafe = |character: char| character.is_control() && character != '\n';
        prop_assert!(!text.contains(is_unsafe) && !text.contains('\u{2028}'), "{:?}", text);
    }

    #[test]
    fn no_input_panics(
        bytes in proptest::collection::vec(any::<u8>(), 0..80),
        text in r"[\[\]{},:?!<>|&*a'\x22\\ \n%-]{0,12}",
    ) {
        let _ = parse(&bytes);
        let _ = parse(text.as_bytes());
    }
}
