//! Matches a request against a FlowSchema. The caller tries the schemas in order of precedence.
use crate::authorization::AuthorizationAttributes;
use crate::unstructured::elements;
use serde_json::Value;

/// A parsed FlowSchema.
#[derive(Clone, Debug)]
pub struct FlowSchema {
    pub name: String,
    /// The lower value is tried first; ties are broken by name.
    pub precedence: i64,
    /// The priority level of matching requests.
    pub level: String,
    /// `None`: all matching requests are one flow.
    pub distinguisher: Option<Distinguisher>,
    rules: Vec<RulesWithSubjects>,
}

/// What the requests of one flow have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distinguisher {
    User,
    Namespace,
}

type Patterns = Vec<Box<str>>;

/// A PolicyRulesWithSubjects, parsed once so that matching only compares strings.
#[derive(Clone, Debug)]
struct RulesWithSubjects {
    subjects: Vec<Subject>,
    resources: Vec<ResourceRule>,
    /// Verbs and URLs of each non-resource rule.
    paths: Vec<(Patterns, Patterns)>,
}

#[derive(Clone, Debug)]
enum Subject {
    User(Box<str>),
    Group(Box<str>),
    ServiceAccount { namespace: Box<str>, name: Box<str> },
}

#[derive(Clone, Debug)]
struct ResourceRule {
    verbs: Patterns,
    groups: Patterns,
    resources: Patterns,
    namespaces: Patterns,
    cluster_scope: bool,
}

/// The user who sent the request.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    pub user: &'a str,
    pub groups: &'a [Box<str>],
}

impl FlowSchema {
    /// Parses a FlowSchema object.
    #[must_use]
    pub fn of(schema: &Value) -> Self {
        let meta = &schema["metadata"];
        let spec = &schema["spec"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Self {
            name: text(&meta["name"]),
            precedence: spec["matchingPrecedence"].as_i64().unwrap_or(i64::MAX),
            level: text(&spec["priorityLevelConfiguration"]["name"]),
            distinguisher: match spec["distinguisherMethod"]["type"].as_str() {
                Some("ByUser") => Some(Distinguisher::User),
                Some("ByNamespace") => Some(Distinguisher::Namespace),
                _ => None,
            },
            rules: elements(&spec["rules"]).iter().map(RulesWithSubjects::of).collect(),
        }
    }

    /// Whether any rule matches the user and the request.
    #[must_use]
    pub fn matches(
        &self,
        requester: Requester<'_>,
        attributes: &AuthorizationAttributes<'_>,
    ) -> bool {
        self.rules.iter().any(|rule| {
            rule.subjects.iter().any(|subject| subject.is(requester)) && rule.covers(attributes)
        })
    }
}

impl RulesWithSubjects {
    fn of(rule: &Value) -> Self {
        let path = |rule: &Value| (patterns(&rule["verbs"]), patterns(&rule["nonResourceURLs"]));
        Self {
            subjects: elements(&rule["subjects"]).iter().filter_map(Subject::of).collect(),
            resources: elements(&rule["resourceRules"]).iter().map(ResourceRule::of).collect(),
            paths: elements(&rule["nonResourceRules"]).iter().map(path).collect(),
        }
    }

    fn covers(&self, attributes: &AuthorizationAttributes<'_>) -> bool {
        if attributes.path.is_empty() {
            return self.resources.iter().any(|rule| rule.covers(attributes));
        }
        let below = |start: &str| start.ends_with('/') && attributes.path.starts_with(start);
        let covers =
            |url: &str| matches(url, attributes.path) || url.strip_suffix('*').is_some_and(below);
        self.paths
            .iter()
            .any(|(verbs, urls)| has(verbs, attributes.verb) && urls.iter().any(|url| covers(url)))
    }
}

impl Subject {
    fn of(subject: &Value) -> Option<Self> {
        let text =
            |field: &str, name: &str| subject[field][name].as_str().unwrap_or_default().into();
        match subject["kind"].as_str()? {
            "User" => Some(Self::User(text("user", "name"))),
            "Group" => Some(Self::Group(text("group", "name"))),
            "ServiceAccount" => Some(Self::ServiceAccount {
                namespace: text("serviceAccount", "namespace"),
                name: text("serviceAccount", "name"),
            }),
            _ => None,
        }
    }

    fn is(&self, requester: Requester<'_>) -> bool {
        match self {
            Self::User(name) => matches(name, requester.user),
            Self::Group(name) => &**name == "*" || requester.groups.contains(name),
            Self::ServiceAccount { namespace, name } => {
                let account = requester
                    .user
                    .strip_prefix("system:serviceaccount:")
                    .and_then(|rest| rest.split_once(':'));
                account.is_some_and(|account| account.0 == &**namespace && matches(name, account.1))
            }
        }
    }
}

impl ResourceRule {
    fn of(rule: &Value) -> Self {
        Self {
            verbs: patterns(&rule["verbs"]),
            groups: patterns(&rule["apiGroups"]),
            resources: patterns(&rule["resources"]),
            namespaces: patterns(&rule["namespaces"]),
            cluster_scope: rule["clusterScope"] == true,
        }
    }

    fn covers(&self, attributes: &AuthorizationAttributes<'_>) -> bool {
        let wanted = (attributes.resource, attributes.subresource);
        let names =
            |known: &str| known == "*" || known.split_once('/').unwrap_or((known, "")) == wanted;
        let placed = match attributes.namespace {
            "" => self.cluster_scope,
            namespace => has(&self.namespaces, namespace),
        };
        placed
            && has(&self.verbs, attributes.verb)
            && has(&self.groups, attributes.group)
            && self.resources.iter().any(|known| names(known))
    }
}

fn patterns(list: &Value) -> Patterns {
    elements(list).iter().filter_map(Value::as_str).map(Into::into).collect()
}

fn matches(pattern: &str, wanted: &str) -> bool {
    pattern == "*" || pattern == wanted
}

fn has(patterns: &[Box<str>], wanted: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, wanted))
}
