//! Parses and evaluates an audit policy (audit.k8s.io/v1 `Policy`). The API server writes the audit
//! log.
use crate::authorization::AuthorizationAttributes;
use crate::codec::yaml;
use serde_json::Value;

/// How much of a request is logged. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    #[default]
    None,
    Metadata,
    /// Adds the request body.
    Request,
    /// Adds the response body.
    RequestResponse,
}

/// The stage of a request at which an audit event is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    RequestReceived,
    /// The response headers of a watch or stream were sent.
    ResponseStarted,
    ResponseComplete,
    Panic,
}

/// The user and the request that rules are matched against.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditAttributes<'a> {
    pub user: &'a str,
    pub groups: &'a [Box<str>],
    pub request: AuthorizationAttributes<'a>,
}

/// Pod subresources that give access to a running pod and leave no entry in the Raft log.
const ALWAYS_AUDITED: [&str; 3] = ["exec", "attach", "portforward"];
/// This URL gives the keys of the CA and of Secrets.
const BACKUP_KEYS: &str = "/rutter/v1/backup/keys";

/// The first matching rule decides. Unmatched requests are not logged, except exec, attach,
/// port-forward and the keys of a backup.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    rules: Vec<AuditRule>,
    omit_stages: Vec<Stage>,
}

#[derive(Clone, Debug, Default)]
struct AuditRule {
    level: Level,
    users: Vec<String>,
    groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    paths: Vec<String>,
    omit_stages: Vec<Stage>,
}

#[derive(Clone, Debug)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    names: Vec<String>,
}

impl Level {
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::None => "None",
            Self::Metadata => "Metadata",
            Self::Request => "Request",
            Self::RequestResponse => "RequestResponse",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        [Self::None, Self::Metadata, Self::Request, Self::RequestResponse]
            .into_iter()
            .find(|level| level.text() == text)
    }
}

impl Stage {
    const ALL: [Self; 4] =
        [Self::RequestReceived, Self::ResponseStarted, Self::ResponseComplete, Self::Panic];

    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::RequestReceived => "RequestReceived",
            Self::ResponseStarted => "ResponseStarted",
            Self::ResponseComplete => "ResponseComplete",
            Self::Panic => "Panic",
        }
    }
}

impl Policy {
    /// Parses a policy in YAML or JSON.
    ///
    /// # Errors
    /// A message that names the invalid part.
    pub fn parse(text: &str) -> Result<Self, String> {
        let value = yaml::parse_file(text).map_err(|error| error.to_string())?.value;
        if value["apiVersion"] != "audit.k8s.io/v1" || value["kind"] != "Policy" {
            return Err("the policy must have apiVersion: audit.k8s.io/v1 and kind: Policy".into());
        }
        let rules =
            value["rules"].as_array().filter(|rules| !rules.is_empty()).ok_or("it has no rules")?;
        let read = |(at, rule): (usize, &Value)| {
            AuditRule::read(rule).map_err(|error| format!("rules[{at}]: {error}"))
        };
        let rules = rules.iter().enumerate().map(read).collect::<Result<_, _>>()?;
        Ok(Self { rules, omit_stages: stages(&value["omitStages"])? })
    }

    /// Returns the level of a request at `stage`. Exec, attach and port-forward are logged
    /// regardless of the rules.
    #[must_use]
    pub fn level(&self, attributes: &AuditAttributes<'_>, stage: Stage) -> Level {
        let request = &attributes.request;
        let within = request.group.is_empty()
            && request.resource == "pods"
            && ALWAYS_AUDITED.contains(&request.subresource)
            || request.path.contains(BACKUP_KEYS);
        let least =
            if within && stage != Stage::RequestReceived { Level::Metadata } else { Level::None };
        self.level_by_rules(attributes, stage).max(least)
    }

    /// Returns the level that the operator's rules give a request at `stage`.
    #[must_use]
    pub fn level_by_rules(&self, attributes: &AuditAttributes<'_>, stage: Stage) -> Level {
        match self.rules.iter().find(|rule| rule.matches(attributes)) {
            Some(rule)
                if !self.omit_stages.contains(&stage) && !rule.omit_stages.contains(&stage) =>
            {
                rule.level
            }
            _ => Level::None,
        }
    }
}

impl AuditRule {
    fn read(value: &Value) -> Result<Self, String> {
        let level = value["level"].as_str().and_then(Level::parse);
        let resources = value["resources"].as_array().into_iter().flatten().map(|one| {
            let group = one["group"].as_str().unwrap_or_default().to_owned();
            Ok(GroupResources {
                group,
                resources: texts(&one["resources"])?,
                names: texts(&one["resourceNames"])?,
            })
        });
        let rule = Self {
            level: level.ok_or("level must be None, Metadata, Request or RequestResponse")?,
            users: texts(&value["users"])?,
            groups: texts(&value["userGroups"])?,
            verbs: texts(&value["verbs"])?,
            resources: resources.collect::<Result<_, String>>()?,
            namespaces: texts(&value["namespaces"])?,
            paths: texts(&value["nonResourceURLs"])?,
            omit_stages: stages(&value["omitStages"])?,
        };
        let has_resources = !rule.resources.is_empty() || !rule.namespaces.is_empty();
        if has_resources && !rule.paths.is_empty() {
            return Err("a rule may have resources or nonResourceURLs, but not both".into());
        }
        Ok(rule)
    }

    fn matches(&self, attributes: &AuditAttributes<'_>) -> bool {
        let request = &attributes.request;
        let among =
            |list: &[String], one: &str| list.is_empty() || list.iter().any(|known| known == one);
        let in_group = || {
            self.groups.is_empty()
                || self
                    .groups
                    .iter()
                    .any(|group| attributes.groups.iter().any(|have| **have == **group))
        };
        if !(among(&self.users, attributes.user) && in_group() && among(&self.verbs, request.verb))
        {
            return false;
        }
        if !request.path.is_empty() {
            let listed = self.paths.iter().any(|path| path_matches(path, request.path));
            return listed
                || self.paths.is_empty()
                    && self.resources.is_empty()
                    && self.namespaces.is_empty();
        }
        let of_resource = || {
            self.resources.is_empty()
                || self.resources.iter().any(|resources| resources.matches(request))
        };
        self.paths.is_empty() && among(&self.namespaces, request.namespace) && of_resource()
    }
}

impl GroupResources {
    fn matches(&self, request: &AuthorizationAttributes<'_>) -> bool {
        if self.group != request.group {
            return false;
        }
        let named = self.names.is_empty() || self.names.iter().any(|name| name == request.name);
        let full = if request.subresource.is_empty() {
            request.resource.to_owned()
        } else {
            format!("{}/{}", request.resource, request.subresource)
        };
        let resource = |pattern: &String| {
            *pattern == full
                || pattern == "*"
                || pattern
                    .strip_suffix("/*")
                    .is_some_and(|of| of == request.resource && !request.subresource.is_empty())
                || pattern
                    .strip_prefix("*/")
                    .is_some_and(|of| of == request.subresource && !of.is_empty())
        };
        named && (self.resources.is_empty() || self.resources.iter().any(resource))
    }
}

/// A trailing `*` matches any suffix.
fn path_matches(pattern: &str, path: &str) -> bool {
    pattern == path || pattern.strip_suffix('*').is_some_and(|head| path.starts_with(head))
}

fn texts(value: &Value) -> Result<Vec<String>, String> {
    let Some(list) = value.as_array() else {
        return if value.is_null() {
            Ok(Vec::new())
        } else {
            Err(format!("{value} must be a list of strings"))
        };
    };
    list.iter()
        .map(|text| {
            text.as_str().map(str::to_owned).ok_or_else(|| format!("{text} must be a string"))
        })
        .collect()
}

fn stages(value: &Value) -> Result<Vec<Stage>, String> {
    let known = |text: String| {
        let found = Stage::ALL.into_iter().find(|stage| stage.text() == text);
        found.ok_or_else(|| {
            format!(
                "{text:?} is not a stage; use RequestReceived, ResponseStarted, \
                ResponseComplete or Panic"
            )
        })
    };
    texts(value)?.into_iter().map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &str = r#"
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users: ["system:kube-proxy"]
  verbs: [watch]
- level: RequestResponse
  resources: [{group: "", resources: ["pods", "pods/exec"]}]
- level: Metadata
  resources: [{group: "", resources: ["secrets"], resourceNames: ["a"]}, {group: apps}]
  namespaces: [kube-system, ""]
- level: Request
  resources: [{group: "", resources: ["*/status"]}]
- level: Metadata
  nonResourceURLs: ["/api*", "/version"]
- level: None
  userGroups: ["system:authenticated"]
  nonResourceURLs: ["/healthz"]
- level: Metadata
  userGroups: [auditors]
"#;

    /// `text` is `user verb group resource subresource namespace name` or `user verb path`; `-`
    /// means empty.
    fn level(policy: &Policy, text: &str) -> Level {
        let words: Vec<&str> =
            text.split(' ').map(|word| if word == "-" { "" } else { word }).collect();
        let groups = [Box::from("auditors")];
        let groups = if words[0] == "ann" { &groups[..] } else { &[] };
        let attributes = match words[..] {
            [user, verb, path] => AuditAttributes {
                user,
                groups,
                request: AuthorizationAttributes {
                    verb,
                    path,
                    ..AuthorizationAttributes::default()
                },
            },
            [user, verb, group, resource, subresource, namespace, name] => {
                let request = AuthorizationAttributes {
                    verb,
                    group,
                    resource,
                    subresource,
                    namespace,
                    name,
                    ..AuthorizationAttributes::default()
                };
                AuditAttributes { user, groups, request }
            }
            _ => panic!("{text}"),
        };
        policy.level(&attributes, Stage::ResponseComplete)
    }

    #[test]
    fn the_first_rule_that_matches_decides() {
        let policy = Policy::parse(POLICY).expect("a policy");
        let table = [
            ("system:kube-proxy watch - pods - - -", Level::None),
            ("system:kube-proxy list - pods - - -", Level::RequestResponse),
            ("bob create - pods exec a p", Level::RequestResponse),
            ("bob get - pods log a p", Level::None),
            ("system:kube-proxy watch - pods attach a p", Level::Metadata),
            ("bob create - pods portforward a p", Level::Metadata),
            ("bob get - secrets - kube-system a", Level::Metadata),
            ("bob get - secrets - kube-system b", Level::None),
            ("bob get - secrets - default a", Level::None),
            ("bob list apps deployments - - -", Level::Metadata),
            ("bob patch - nodes status - n", Level::Request),
            ("bob get /apis", Level::Metadata),
            ("bob get /version", Level::Metadata),
            ("bob get /livez", Level::None),
            ("ann get /livez", Level::Metadata),
            ("ann get batch jobs - x y", Level::Metadata),
        ];
        for (text, want) in table {
            assert_eq!(level(&policy, text), want, "{text}");
        }
        let attributes = AuditAttributes {
            user: "bob",
            request: AuthorizationAttributes {
                verb: "get",
                path: "/apis",
                ..AuthorizationAttributes::default()
            },
            groups: &[],
        };
        assert_eq!(
            policy.level(&attributes, Stage::RequestReceived),
            Level::None,
            "the stage is left out"
        );
    }

    #[test]
    fn an_invalid_policy_names_the_error_and_its_rule() {
        let head = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";
        let table = [
            ("kind: Policy", "the policy must have apiVersion"),
            (head, "it has no rules"),
            (&format!("{head}rules: [{{level: Meta}}]"), "rules[0]: level must be"),
            (
                &format!("{head}rules: [{{level: None, verbs: get}}]"),
                "rules[0]: \"get\" must be a list",
            ),
            (
                &format!("{head}rules: [{{level: None, omitStages: [Early]}}]"),
                "rules[0]: \"Early\" is not a stage",
            ),
            (
                &format!("{head}rules: [{{level: None, namespaces: [a], nonResourceURLs: [/b]}}]"),
                "but not both",
            ),
            ("{", ""),
        ];
        for (text, want) in table {
            let error = Policy::parse(text).err().unwrap_or_else(|| panic!("{text} is a policy"));
            assert!(error.contains(want), "{text}: {error}");
        }
    }
}
