//! Parses a structural schema from JSON into a tree of nodes.
pub mod rule;

use crate::validation::errors::{FieldErrors, PATTERNS_TOO_LARGE};
use cel::limits::SCHEMA_PATTERNS_COST_MAX;
use cel::pattern::Pattern;
use cel::{Budget, Effort};
use rule::{Expressions, ValidationRule};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// Deeper schemas are cut off here; Kubernetes' own limit comes from the size of a request.
const DEPTH_MAX: usize = 64;

/// The schema of one value.
#[derive(Clone, Debug, Default)]
pub struct SchemaNode {
    /// `object`, `array`, `string`, `integer`, `number`, `boolean`; empty: any.
    pub kind: Box<str>,
    pub nullable: bool,
    /// `x-kubernetes-preserve-unknown-fields`
    pub preserve: bool,
    /// `x-kubernetes-map-type: atomic`
    pub atomic: bool,
    /// `x-kubernetes-embedded-resource`
    pub embedded: bool,
    /// `x-kubernetes-int-or-string`
    pub int_or_string: bool,
    /// Whether this schema or one below it has `x-kubernetes-validations`.
    pub has_rules: bool,
    pub properties: BTreeMap<Box<str>, SchemaNode>,
    pub additional: AdditionalProperties,
    pub items: Option<Box<SchemaNode>>,
    pub default: Option<Value>,
    /// Boxed, because each map of properties reserves space for eleven nodes.
    pub limits: Box<Constraints>,
    /// `x-kubernetes-list-type: set`, or `map` with its keys.
    pub unique: Unique,
}

/// `additionalProperties`: the fields not listed in `properties`.
#[derive(Clone, Debug, Default)]
pub enum AdditionalProperties {
    #[default]
    None,
    Any,
    Of(Box<SchemaNode>),
}

#[derive(Clone, Debug, Default)]
pub enum Unique {
    #[default]
    No,
    Items,
    Keys(Vec<Box<str>>),
}

/// The constraints on a value, other than its type.
#[derive(Clone, Debug, Default)]
pub struct Constraints {
    pub required: Vec<Box<str>>,
    pub one_of_values: Vec<Value>,
    pub minimum: Option<(f64, bool)>,
    pub maximum: Option<(f64, bool)>,
    pub multiple_of: Option<f64>,
    pub length: (Option<u64>, Option<u64>),
    pub items: (Option<u64>, Option<u64>),
    pub property_count: (Option<u64>, Option<u64>),
    pub pattern: Option<Arc<SchemaPattern>>,
    pub format: Box<str>,
    pub all_of: Vec<SchemaNode>,
    pub any_of: Vec<SchemaNode>,
    pub one_of: Vec<SchemaNode>,
    pub not: Option<Box<SchemaNode>>,
    pub rules: Vec<ValidationRule>,
}

/// The `pattern` of a string.
#[derive(Debug)]
pub struct SchemaPattern {
    pub source: Box<str>,
    /// All patterns of the schema. They are compiled together, because they share one budget.
    all: Arc<SchemaPatterns>,
}

/// The distinct patterns of one schema. Compiling them can take seconds, so it waits for the first
/// match. Reading, pruning and defaulting an object then never pay for it.
#[derive(Debug, Default)]
struct SchemaPatterns {
    /// It is set when the whole schema has been read.
    sources: OnceLock<BTreeSet<Box<str>>>,
    compiled: OnceLock<BTreeMap<Box<str>, Result<Pattern, String>>>,
}

impl SchemaPattern {
    /// Returns the compiled pattern. A definition that an earlier version has stored may exceed
    /// today's limit. It then has the reason here, and accepts no new value.
    pub(super) fn compiled(&self) -> &Result<Pattern, String> {
        &self.all.compiled()[&self.source]
    }
}

impl SchemaPatterns {
    fn compiled(&self) -> &BTreeMap<Box<str>, Result<Pattern, String>> {
        self.compiled.get_or_init(|| self.compile())
    }

    fn compile(&self) -> BTreeMap<Box<str>, Result<Pattern, String>> {
        let effort = Effort::unlimited();
        let mut budget = Budget::new(SCHEMA_PATTERNS_COST_MAX, &effort);
        let mut compiled = BTreeMap::new();
        for source in self.sources.get().into_iter().flatten() {
            let pattern = Pattern::new(source, &mut budget).map_err(|error| {
                if error.is_cost() {
                    return PATTERNS_TOO_LARGE.into();
                }
                error.to_string()
            });
            compiled.insert(source.clone(), pattern);
        }
        compiled
    }
}

/// Parses the schema at `path` of a CRD. Only parse errors are reported; `lint` checks the rest.
#[must_use]
pub fn read(source: &Value, path: &str, errors: &mut FieldErrors) -> SchemaNode {
    let patterns = Arc::<SchemaPatterns>::default();
    let root = parse(source, path, errors, &patterns);
    if patterns.compiled().values().all(Result::is_ok) {
        return root;
    }
    // Only a second reading has the paths of the invalid patterns.
    let mut found = FieldErrors::default();
    parse(source, path, &mut found, &patterns);
    errors.causes.extend(found.causes.into_iter().filter(|one| one.field.ends_with(".pattern")));
    root
}

/// Parses a schema that `lint` has accepted, and compiles no pattern. Also says whether it has one.
pub(super) fn read_accepted(source: &Value) -> (SchemaNode, bool) {
    let patterns = Arc::<SchemaPatterns>::default();
    let root = parse(source, "", &mut FieldErrors::default(), &patterns);
    (root, patterns.sources.get().is_some_and(|sources| !sources.is_empty()))
}

/// Parses a schema, and tells `patterns` which it has.
fn parse(
    source: &Value,
    path: &str,
    errors: &mut FieldErrors,
    patterns: &Arc<SchemaPatterns>,
) -> SchemaNode {
    let expressions = Expressions::default();
    let mut parser = SchemaParser { errors, sources: BTreeSet::new(), patterns, expressions };
    let root = parse_node(source, path, &mut parser, 0);
    patterns.sources.get_or_init(|| parser.sources);
    root
}

struct SchemaParser<'a> {
    errors: &'a mut FieldErrors,
    /// Generated schemas repeat a few patterns hundreds of times, such as that of a quantity.
    sources: BTreeSet<Box<str>>,
    patterns: &'a Arc<SchemaPatterns>,
    expressions: Expressions,
}

impl SchemaParser<'_> {
    /// Records the pattern of the schema at `path`, and reports it if it is known to be invalid.
    fn pattern(&mut self, source: &str, path: &str) -> Arc<SchemaPattern> {
        self.sources.insert(source.into());
        if let Some(Err(reason)) = self.patterns.compiled.get().and_then(|all| all.get(source)) {
            let detail = format!("must be a valid regular expression, but isn't: {reason}");
            self.errors.invalid_text(format!("{path}.pattern"), source, &detail);
        }
        Arc::new(SchemaPattern { source: source.into(), all: self.patterns.clone() })
    }
}

fn parse_node(
    source: &Value,
    path: &str,
    parser: &mut SchemaParser<'_>,
    depth: usize,
) -> SchemaNode {
    let mut node = SchemaNode::default();
    if depth > DEPTH_MAX {
        parser
            .errors
            .forbidden(path, &format!("schemas may be nested at most {DEPTH_MAX} levels deep"));
        return node;
    }
    let flag = |name: &str| source[name].as_bool().unwrap_or(false);
    node.kind = source["type"].as_str().unwrap_or_default().into();
    node.nullable = flag("nullable");
    node.preserve = flag("x-kubernetes-preserve-unknown-fields");
    node.embedded = flag("x-kubernetes-embedded-resource");
    node.atomic = source["x-kubernetes-map-type"] == "atomic";
    node.int_or_string = flag("x-kubernetes-int-or-string");
    node.default = source.get("default").filter(|default| !default.is_null()).cloned();
    for (name, inner) in source["properties"].as_object().into_iter().flatten() {
        let inner = parse_node(inner, &format!("{path}.properties[{name}]"), parser, depth + 1);
        node.properties.insert(name.as_str().into(), inner);
    }
    node.additional = match &source["additionalProperties"] {
        Value::Bool(true) => AdditionalProperties::Any,
        inner @ Value::Object(_) => {
            let path = format!("{path}.additionalProperties");
            AdditionalProperties::Of(Box::new(parse_node(inner, &path, parser, depth + 1)))
        }
        _ => AdditionalProperties::None,
    };
    if source["items"].is_object() {
        let inner = parse_node(&source["items"], &format!("{path}.items"), parser, depth + 1);
        node.items = Some(Box::new(inner));
    }
    node.unique = match source["x-kubernetes-list-type"].as_str() {
        Some("set") => Unique::Items,
        Some("map") => Unique::Keys(strings(&source["x-kubernetes-list-map-keys"])),
        _ => Unique::No,
    };
    node.limits = Box::new(limits(source, path, parser, depth));
    node.has_rules = !node.limits.rules.is_empty()
        || node.properties.values().chain(node.items.as_deref()).any(|inner| inner.has_rules)
        || matches!(&node.additional, AdditionalProperties::Of(inner) if inner.has_rules);
    node
}

fn strings(value: &Value) -> Vec<Box<str>> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}

fn limits(source: &Value, path: &str, parser: &mut SchemaParser<'_>, depth: usize) -> Constraints {
    let bound = |name: &str, exclusive: &str| {
        source[name].as_f64().map(|bound| (bound, source[exclusive].as_bool().unwrap_or(false)))
    };
    let pair = |least: &str, most: &str| (source[least].as_u64(), source[most].as_u64());
    let pattern = source["pattern"].as_str().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|pattern| parser.pattern(pattern, path));
    let mut several = |name: &str| -> Vec<SchemaNode> {
        let list = source[name].as_array().into_iter().flatten().enumerate();
        list.map(|(at, inner)| {
            parse_node(inner, &format!("{path}.{name}[{at}]"), parser, depth + 1)
        })
        .collect()
    };
    let all_of = several("allOf");
    let any_of = several("anyOf");
    let one_of = several("oneOf");
    let not = source["not"].is_object();
    let not = not
        .then(|| Box::new(parse_node(&source["not"], &format!("{path}.not"), parser, depth + 1)));
    Constraints {
        required: strings(&source["required"]),
        one_of_values: source["enum"].as_array().cloned().unwrap_or_default(),
        minimum: bound("minimum", "exclusiveMinimum"),
        maximum: bound("maximum", "exclusiveMaximum"),
        multiple_of: source["multipleOf"].as_f64(),
        length: pair("minLength", "maxLength"),
        items: pair("minItems", "maxItems"),
        property_count: pair("minProperties", "maxProperties"),
        pattern,
        format: source["format"].as_str().unwrap_or_default().into(),
        all_of,
        any_of,
        one_of,
        not,
        rules: parser.expressions.read_rules(source),
    }
}
