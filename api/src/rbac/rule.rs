//! A PolicyRule: matching it against a request, and comparing rules for the escalation check.
use model::limits::{MISSING_RULES_BYTES_MAX, RULE_COMPARISONS_MAX, RULE_PARTS_MAX};
use serde_json::{Value, json};

/// Allows verbs on resources or on non-resource URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    pub verbs: Vec<Box<str>>,
    pub groups: Vec<Box<str>>,
    pub resources: Vec<Box<str>>,
    /// An empty list allows every name.
    pub names: Vec<Box<str>>,
    pub paths: Vec<Box<str>>,
}

const ALL: &str = "*";

fn has(list: &[Box<str>], text: &str) -> bool {
    list.iter().any(|known| &**known == text)
}

fn has_or_all(list: &[Box<str>], text: &str) -> bool {
    list.iter().any(|known| &**known == ALL || &**known == text)
}

fn has_resource(list: &[Box<str>], text: &str) -> bool {
    let has_all = |sub| list.iter().any(|known| known.strip_prefix("*/") == Some(sub));
    has_or_all(list, text) || text.split_once('/').is_some_and(|(_, sub)| has_all(sub))
}

impl Rule {
    /// Parses one item of a role's `rules`.
    #[must_use]
    pub fn of(value: &Value) -> Self {
        let list = |field: &str| {
            let list = value.get(field).and_then(Value::as_array).into_iter().flatten();
            list.filter_map(Value::as_str).map(Into::into).collect()
        };
        Self {
            verbs: list("verbs"),
            groups: list("apiGroups"),
            resources: list("resources"),
            names: list("resourceNames"),
            paths: list("nonResourceURLs"),
        }
    }

    /// The rules of a Role or ClusterRole.
    #[must_use]
    pub fn all_of(role: &Value) -> Vec<Self> {
        role.get("rules").and_then(Value::as_array).into_iter().flatten().map(Self::of).collect()
    }

    /// Returns the rule as an item of a role's `rules`.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let mut value = json!({ "verbs": self.verbs });
        let fields = [
            ("apiGroups", &self.groups),
            ("resources", &self.resources),
            ("resourceNames", &self.names),
            ("nonResourceURLs", &self.paths),
        ];
        for (field, list) in fields.into_iter().filter(|(_, list)| !list.is_empty()) {
            value[field] = json!(list);
        }
        value
    }

    /// Whether the rule allows `verb` on a resource. `subresource` and `name` may be empty.
    #[must_use]
    pub fn allows(
        &self,
        verb: &str,
        group: &str,
        resource: &str,
        subresource: &str,
        name: &str,
    ) -> bool {
        has_or_all(&self.verbs, verb)
            && has_or_all(&self.groups, group)
            && self.resources.iter().any(|known| matches(known, resource, subresource))
            && (self.names.is_empty() || has(&self.names, name))
    }

    /// Whether the rule allows `verb` on a non-resource URL.
    #[must_use]
    pub fn allows_path(&self, verb: &str, path: &str) -> bool {
        has_or_all(&self.verbs, verb) && self.paths.iter().any(|known| path_covers(known, path))
    }

    /// Whether this rule alone allows everything that `other` allows.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let all = |mine: &[Box<str>], theirs: &[Box<str>]| {
            has(mine, ALL) || theirs.iter().all(|text| has(mine, text))
        };
        let names = match other.names.is_empty() {
            true => self.names.is_empty(),
            false => self.names.is_empty() || other.names.iter().all(|name| has(&self.names, name)),
        };
        all(&self.verbs, &other.verbs)
            && all(&self.groups, &other.groups)
            && names
            && other.resources.iter().all(|text| has_resource(&self.resources, text))
            && other
                .paths
                .iter()
                .all(|path| self.paths.iter().any(|known| path_covers(known, path)))
    }

    fn strings(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.verbs, &self.groups, &self.resources, &self.names, &self.paths];
        lists.into_iter().flatten().map(|text| &**text)
    }

    /// The number of its combinations of verb, group, resource and name, or verb and path.
    fn part_count(&self) -> usize {
        let targets = self.groups.len().saturating_mul(self.resources.len());
        let targets =
            targets.saturating_mul(self.names.len().max(1)).saturating_add(self.paths.len());
        targets.saturating_mul(self.verbs.len())
    }

    /// Formats the rule as Kubernetes' escalation error does.
    #[must_use]
    pub fn describe(&self) -> String {
        let lists = [
            ("APIGroups", &self.groups),
            ("Resources", &self.resources),
            ("NonResourceURLs", &self.paths),
            ("ResourceNames", &self.names),
            ("Verbs", &self.verbs),
        ];
        let shown = lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(name, list)| {
            let quoted: Vec<String> = list.iter().map(|text| format!("{text:?}")).collect();
            format!("{name}:[{}]", quoted.join(" "))
        });
        format!("{{{}}}", shown.collect::<Vec<_>>().join(", "))
    }

    /// Returns group, resource and name if the rule has one group, one resource, at most one name
    /// and no paths.
    fn simple(&self) -> Option<(&str, &str, Option<&str>)> {
        match (&self.groups[..], &self.resources[..], &self.names[..], self.paths.is_empty()) {
            ([group], [resource], [], true) => Some((group, resource, None)),
            ([group], [resource], [name], true) => Some((group, resource, Some(name))),
            _ => None,
        }
    }
}

/// Whether a pattern (`*`, `pods`, `pods/log`, `*/scale`) matches the resource and subresource.
fn matches(known: &str, resource: &str, subresource: &str) -> bool {
    if known == ALL {
        return true;
    }
    if subresource.is_empty() {
        return known == resource;
    }
    known
        .split_once('/')
        .is_some_and(|(of, sub)| sub == subresource && (of == ALL || of == resource))
}

/// Whether a rule's path, which may end with `*`, matches `path`.
fn path_covers(known: &str, path: &str) -> bool {
    known == ALL
        || known == path
        || known.ends_with('*') && path.starts_with(known.trim_end_matches('*'))
}

/// Returns the parts of `wanted` that no rule in `have` covers, up to `MISSING_RULES_BYTES_MAX`. A
/// part has one verb, group, resource and name, or one verb and path. A rule with more than
/// `RULE_PARTS_MAX` parts is compared whole. `None` after `RULE_COMPARISONS_MAX` comparisons.
#[must_use]
pub fn missing(have: &[Rule], wanted: &[Rule]) -> Option<Vec<Rule>> {
    let have: Vec<&Rule> = have.iter().collect();
    let mut search = Search::default();
    let is_complete = wanted.iter().try_for_each(|rule| search.add(&have, rule)).is_some();
    (is_complete || !search.missing.is_empty()).then_some(search.missing)
}

/// Its methods return `None` at a limit.
#[derive(Default)]
struct Search {
    missing: Vec<Rule>,
    missing_bytes: usize,
    comparisons: usize,
}

/// A long string counts as several comparisons.
fn weight(text: &str) -> usize {
    1 + text.len() / 64
}

impl Search {
    fn add(&mut self, have: &[&Rule], rule: &Rule) -> Option<()> {
        if rule.part_count() > RULE_PARTS_MAX {
            let own: usize = rule.strings().map(weight).sum();
            for held in have {
                self.charge(own.saturating_mul(held.strings().map(weight).sum()))?;
                if held.covers(rule) {
                    return Some(());
                }
            }
            return self.record(rule.clone());
        }

        for group in &rule.groups {
            let have = self.narrow(have, group, |held| &held.groups, has_or_all)?;
            for resource in &rule.resources {
                let have = self.narrow(&have, resource, |held| &held.resources, has_resource)?;
                for verb in &rule.verbs {
                    let have = self.narrow(&have, verb, |held| &held.verbs, has_or_all)?;
                    self.add_names(&have, [verb, group, resource], &rule.names)?;
                }
            }
        }
        for path in &rule.paths {
            let covers =
                |list: &[Box<str>], path: &str| list.iter().any(|one| path_covers(one, path));
            let have = self.narrow(have, path, |held| &held.paths, covers)?;
            for verb in &rule.verbs {
                let have = self.narrow(&have, verb, |held| &held.verbs, has_or_all)?;
                if !have.iter().any(|held| held.names.is_empty()) {
                    self.record(Rule {
                        verbs: vec![verb.clone()],
                        paths: vec![path.clone()],
                        ..Rule::default()
                    })?;
                }
            }
        }
        Some(())
    }

    /// `have` has the rules that allow the verb, group and resource of `part`.
    fn add_names(&mut self, have: &[&Rule], part: [&str; 3], names: &[Box<str>]) -> Option<()> {
        if have.iter().any(|held| held.names.is_empty()) {
            return Some(());
        }
        let with = |names| {
            let [verbs, groups, resources] = part.map(|text| vec![text.into()]);
            Rule { verbs, groups, resources, names, paths: Vec::new() }
        };
        for name in names {
            if self.narrow(have, name, |held| &held.names, has)?.is_empty() {
                self.record(with(vec![name.clone()]))?;
            }
        }
        if names.is_empty() { self.record(with(Vec::new())) } else { Some(()) }
    }

    /// Keeps the rules whose `list` allows `text`.
    fn narrow<'a>(
        &mut self,
        have: &[&'a Rule],
        text: &str,
        list: fn(&Rule) -> &[Box<str>],
        allows: fn(&[Box<str>], &str) -> bool,
    ) -> Option<Vec<&'a Rule>> {
        let strings: usize = have.iter().map(|held| 1 + list(held).len()).sum();
        self.charge((1 + strings).saturating_mul(weight(text)))?;
        Some(have.iter().copied().filter(|held| allows(list(held), text)).collect())
    }

    fn charge(&mut self, comparisons: usize) -> Option<()> {
        self.comparisons = self.comparisons.saturating_add(comparisons);
        (self.comparisons <= RULE_COMPARISONS_MAX).then_some(())
    }

    fn record(&mut self, part: Rule) -> Option<()> {
        self.missing_bytes += size_of::<Rule>() + part.strings().map(str::len).sum::<usize>();
        self.missing.push(part);
        (self.missing_bytes <= MISSING_RULES_BYTES_MAX).then_some(())
    }
}

/// Merges the verbs of rules that have the same group, resource and name.
#[must_use]
pub fn compact(rules: &[Rule]) -> Vec<Rule> {
    let mut compacted: Vec<Rule> = Vec::new();
    for rule in rules {
        let known = rule
            .simple()
            .and_then(|of| compacted.iter_mut().find(|known| known.simple() == Some(of)));
        let Some(known) = known else {
            compacted.push(rule.clone());
            continue;
        };
        for verb in &rule.verbs {
            if !has(&known.verbs, verb) {
                known.verbs.push(verb.clone());
            }
        }
    }
    compacted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(text: &str) -> Rule {
        let lists: Vec<Vec<Box<str>>> = text
            .split(' ')
            .map(|list| {
                if list == "." {
                    Vec::new()
                } else {
                    list.split(',').map(|w| w.trim_matches('-').into()).collect()
                }
            })
            .collect();
        let list = |at: usize| lists.get(at).cloned().unwrap_or_default();
        Rule { verbs: list(0), groups: list(1), resources: list(2), names: list(3), paths: list(4) }
    }

    #[test]
    fn a_rule_allows_matching_requests() {
        let table = [
            ("get - pods", "get  pods  x", true),
            ("get - pods", "get  pods log x", false),
            ("get - pods", "list  pods  ", false),
            ("get apps pods", "get  pods  x", false),
            ("get - pods/log", "get  pods log x", true),
            ("get - pods/log", "get  pods  x", false),
            ("get - */scale", "get  pods scale x", true),
            ("get - */scale", "get  pods  x", false),
            ("get - *", "get  pods log x", true),
            ("* * *", "bind rbac clusterroles  x", true),
            ("get - pods a,b", "get  pods  b", true),
            ("get - pods a,b", "get  pods  c", false),
            ("list - pods a", "list  pods  ", false),
        ];
        for (of, requested, may) in table {
            let words: Vec<&str> = requested.split(' ').collect();
            assert_eq!(
                rule(of).allows(words[0], words[1], words[2], words[3], words[4]),
                may,
                "{of}: {requested}"
            );
        }
        let paths = rule("get . . . /api/*,/version");
        assert!(paths.allows_path("get", "/api/v1") && paths.allows_path("get", "/version"));
        assert!(!paths.allows_path("get", "/version/x") && !paths.allows_path("post", "/version"));
        assert!(
            rule("get . . . *").allows_path("get", "/x")
                && !rule("get * *").allows_path("get", "/x")
        );
    }

    #[test]
    fn missing_permissions_are_split_and_printed_compactly() {
        let have = [
            rule("get,list - pods"),
            rule("* - */scale"),
            rule("get - secrets a"),
            rule("get . . . /a/*"),
        ];
        let wanted = [
            rule("get,list,watch,delete - pods"),
            rule("update - things/scale,things/status"),
            rule("get - secrets a,b"),
            rule("get - secrets"),
            rule("get . . . /a/b,/c"),
        ];
        let left = compact(&missing(&have, &wanted).expect("few rules"));
        let shown: Vec<String> = left.iter().map(Rule::describe).collect();
        let want = [
            r#"{APIGroups:[""], Resources:["pods"], Verbs:["watch" "delete"]}"#,
            r#"{APIGroups:[""], Resources:["things/status"], Verbs:["update"]}"#,
            r#"{APIGroups:[""], Resources:["secrets"], ResourceNames:["b"], Verbs:["get"]}"#,
            r#"{APIGroups:[""], Resources:["secrets"], Verbs:["get"]}"#,
            r#"{NonResourceURLs:["/c"], Verbs:["get"]}"#,
        ];
        assert_eq!(shown, want);
    }

    #[test]
    fn a_rule_with_too_many_combinations_is_not_split() {
        let many =
            |what: &str| (0..100).map(|n| format!("{what}{n}").into()).collect::<Vec<Box<str>>>();
        let rule = Rule {
            verbs: many("v"),
            groups: many("g"),
            resources: many("r"),
            names: many("n"),
            ..Rule::default()
        };
        assert!(rule.part_count() > RULE_PARTS_MAX);
        assert_eq!(missing(&[self::rule("* * *")], &vec![rule.clone(); 5_000]), None);
        assert!(
            missing(&[self::rule("* * *")], std::slice::from_ref(&rule))
                .expect("one rule")
                .is_empty()
        );
        assert_eq!(
            missing(&[self::rule("* * r1")], std::slice::from_ref(&rule)).expect("one rule").len(),
            1
        );
    }
}
