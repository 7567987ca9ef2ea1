//! The ConfigMap `kube-system/parts`, which turns each interchangeable part on or off, or names
//! another implementation.
pub mod network;
pub mod settings;

use crate::unstructured::text;
use crate::validation::checks::entries;
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Map, Value, json};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The key for the container image of the ingress proxy.
pub const INGRESS_IMAGE: &str = "ingress-image";
/// The key that says whether a host of Ingresses is `owned` by the first namespace that names it,
/// which is the default, or `shared` by all.
pub const INGRESS_HOSTS: &str = "ingress-hosts";
/// The key for the largest number of paths in one Ingress.
pub const INGRESS_PATHS_MAX: &str = "ingress-paths-max";
/// The choice for [`Part::StateFile`] with which nodes also save the Secrets and tokens of pods.
pub const WITH_SECRETS: &str = "with-secrets";
/// Values that look like a switch or like the default. They would otherwise count as the names of
/// other implementations.
const AMBIGUOUS: [&str; 11] = [
    "true", "false", "yes", "no", "enabled", "disabled", "none", "default", "built-in", "embedded",
    "rutter",
];

/// A part of the cluster that a user can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Dns,
    Storage,
    LoadBalancer,
    Ingress,
    NetworkPolicy,
    Metrics,
    Autoscaler,
    /// Rutter's own cloud provider, if the members have one.
    Cloud,
    /// The file in which each agent keeps its objects, for a start without the control plane.
    StateFile,
}

/// The implementation that serves a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    Builtin,
    Off,
    /// Another implementation, such as `haproxy` for ingress.
    Named(String),
}

/// Returns the key of the ConfigMap.
#[must_use]
pub fn key() -> Key {
    Key::new("configmaps", "kube-system", "parts")
}

/// Whether `key` names the ConfigMap. It does not allocate, so it may run for every event.
#[must_use]
pub fn is_key(key: &Key) -> bool {
    (&*key.name, &*key.namespace, &*key.resource) == ("parts", "kube-system", "configmaps")
}

impl Part {
    pub const ALL: [Self; 9] = [
        Self::Dns,
        Self::Storage,
        Self::LoadBalancer,
        Self::Ingress,
        Self::NetworkPolicy,
        Self::Metrics,
        Self::Autoscaler,
        Self::Cloud,
        Self::StateFile,
    ];

    /// Returns the part's key in the ConfigMap.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Dns => "dns",
            Self::Storage => "storage",
            Self::LoadBalancer => "load-balancer",
            Self::Ingress => "ingress",
            Self::NetworkPolicy => "network-policy",
            Self::Metrics => "metrics",
            Self::Autoscaler => "autoscaler",
            Self::Cloud => "cloud",
            Self::StateFile => "state-file",
        }
    }

    /// Returns the entry that turns the part off.
    #[must_use]
    pub fn off(self) -> settings::Entry {
        settings::Entry { key: self.name(), value: Choice::Off.to_string() }
    }

    /// The other implementations that Rutter runs itself. The user installs any that is not listed.
    pub(crate) fn alternatives(self) -> &'static [&'static str] {
        match self {
            Self::Ingress => &["haproxy", "nginx"],
            Self::StateFile => &[WITH_SECRETS],
            _ => &[],
        }
    }

    /// Reads the part's setting. A missing ConfigMap or key selects the built-in implementation.
    #[must_use]
    pub fn choice(self, config_map: Option<&Arc<Object>>) -> Choice {
        config_map.map_or(Choice::Builtin, |config_map| self.choice_in(&config_map.value()))
    }

    /// As [`Part::choice`], for a parsed ConfigMap.
    #[must_use]
    pub fn choice_in(self, config_map: &Value) -> Choice {
        match config_map["data"][self.name()].as_str() {
            None | Some("builtin" | "on") => Choice::Builtin,
            Some("off") => Choice::Off,
            Some(name) => Choice::Named(name.to_owned()),
        }
    }
}

impl FromStr for Part {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let part = Self::ALL.into_iter().find(|part| part.name() == name);
        part.ok_or_else(|| {
            format!("there is no such part: choose from {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}

impl Choice {
    /// Whether this choice for [`Part::StateFile`] lets nodes keep Secrets on their disks.
    #[must_use]
    pub fn saves_secrets(&self) -> bool {
        matches!(self, Self::Named(name) if name == WITH_SECRETS)
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Builtin => "builtin",
            Self::Off => "off",
            Self::Named(name) => name,
        })
    }
}

/// Returns the ConfigMap of a new cluster, which lists every part as `builtin`.
#[must_use]
pub fn initial() -> Value {
    let data: Map<String, Value> =
        Part::ALL.iter().map(|part| (part.name().into(), "builtin".into())).collect();
    let description = concat!(
        r#"Set each part to builtin, to "off" (with the quotes), or to the name of another "#,
        r#"implementation."#,
    );
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "data": data,
        "metadata": {
            "namespace": "kube-system", "name": "parts",
            "annotations": {"kubernetes.io/description": description},
        },
    })
}

fn selects_parts(config_map: &Value) -> bool {
    config_map["metadata"]["name"] == "parts"
        && text(config_map, "/metadata/namespace") == "kube-system"
}

/// Refuses unknown parts and malformed values. Ignores every other ConfigMap.
pub(crate) fn validate(config_map: &Value, errors: &mut FieldErrors) {
    if !selects_parts(config_map) {
        return;
    }
    for (name, value) in entries(config_map, "data") {
        let path = format!("data[{name}]");
        let value = value.as_str().unwrap_or_default();
        if name == INGRESS_IMAGE {
            if value.is_empty() || value.contains(char::is_whitespace) {
                errors.invalid_text(path, value, "must be the name of a container image");
            }
        } else if let Some(checked) = network::check(name, value).or(settings::check(name, value)) {
            if let Err(expected) = checked {
                errors.invalid_text(path, value, expected);
            }
        } else if name == INGRESS_HOSTS {
            if !matches!(value, "owned" | "shared") {
                errors.invalid_text(path, value, r#"must be "owned" or "shared""#);
            }
        } else if name == INGRESS_PATHS_MAX {
            if value.parse::<usize>().is_err() {
                errors.invalid_text(path, value, "must be a number of paths");
            }
        } else if let Err(error) = name.parse::<Part>() {
            errors.invalid_text(path, name, &error);
        } else if AMBIGUOUS.contains(&value) || !names::subdomain(value).is_empty() {
            errors.invalid_text(
                path,
                value,
                r#"must be "builtin", "off", or the lower-case name of another implementation"#,
            );
        }
    }
    for (name, _) in entries(config_map, "binaryData") {
        errors.forbidden(format!("binaryData[{name}]"), "parts are selected in `data`");
    }
    if config_map["immutable"] == true {
        errors.forbidden("immutable", "the selection of parts must stay changeable");
    }
}

/// Warns of each implementation that Rutter does not run, because its name may be a typing error.
pub(crate) fn warnings(config_map: &Value) -> Vec<String> {
    if !selects_parts(config_map) {
        return Vec::new();
    }
    let warning = |part: Part| match part.choice_in(config_map) {
        Choice::Named(name) if !part.alternatives().contains(&&*name) => Some(format!(
            "data[{}]: Rutter stops the built-in implementation and does not run {name}: install \
             it yourself, or choose from {}",
            part.name(),
            [&["builtin", "off"], part.alternatives()].concat().join(", ")
        )),
        _ => None,
    };
    Part::ALL.into_iter().filter_map(warning).collect()
}
