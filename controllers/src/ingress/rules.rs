//! Translates one Ingress into rules, without regard to the others.
//!
//! A `defaultBackend` acts as a last prefix `/`, for the hosts of its Ingress and for requests that
//! match nothing else. The first `tls` entry without hosts applies to the hosts of the rules. With
//! a rule without a host or a `defaultBackend`, it also becomes the default certificate.
use super::backends::BackendResolver;
use crate::limits::{INGRESS_EVENTS_MAX, INGRESS_PATH_BYTES};
use api::event_recorder::reference;
use api::format::shell::Command;
use api::kinds::networking::ingress::annotations::{Closure, Guards, Redirect, SHARE_HOSTS};
use api::kinds::networking::ingress::path::normalize;
use api::kinds::networking::ingress::route_table::{
    PathRoute, RestrictedBackend, ServiceBackend, TlsSecret,
};
use api::typed::core_v1::Secret;
use api::typed::networking_v1::{HTTPIngressPath, Ingress, IngressBackend, IngressSpec};
use model::object::Object;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// An ACME server asks for these paths before the host has a certificate (RFC 8555, section 8.3).
const ACME_PREFIX: &str = "/.well-known/acme-challenge";
/// The characters, besides the dot, that have a meaning in a regular expression.
const PATTERN_CHARACTERS: [char; 10] = ['*', '(', '[', '+', '?', '$', '|', '{', '^', '\\'];
/// The bytes that a host adds to the table besides its name, at most.
const HOST_BYTES: usize = 40;

/// An Ingress of Rutter's class, or of a class that does not exist.
pub(super) struct ServedIngress<'a> {
    pub(super) object: &'a Object,
    /// The Ingress, or only a reference to it if it was not decoded.
    pub(super) value: Value,
    /// Whether the Ingress's rules are known. They are not if its namespace has too many.
    pub(super) is_read: bool,
    /// The reasons and messages of its Events.
    pub(super) warnings: BTreeSet<(&'static str, String)>,
}

/// What one Ingress asks for.
#[derive(Default)]
pub(super) struct IngressRules {
    pub(super) namespace: String,
    /// The rules for each host, in the order of the Ingress.
    pub(super) hosts: BTreeMap<String, Vec<Rule>>,
    pub(super) backends: BTreeMap<String, ServiceBackend>,
    pub(super) secrets: BTreeMap<String, TlsSecret>,
    pub(super) guards: Guards,
    /// The host and the literal beginning of each guarded path that cannot be matched.
    pub(super) closed: BTreeSet<(String, String)>,
    /// The namespaces with which it shares its hosts, if it has that annotation.
    pub(super) shared_with: Option<BTreeSet<String>>,
}

/// One thing that an Ingress asks for on a host.
#[derive(Clone, Serialize)]
#[serde(untagged)]
pub(super) enum Rule {
    Path(PathRoute),
    /// A route for the prefix `/` that yields to a rule for that prefix.
    DefaultBackend(PathRoute),
    /// The namespace and name of a Secret.
    Certificate(String),
}

impl<'a> ServedIngress<'a> {
    pub(super) fn new(object: &'a Object) -> Self {
        Self { object, value: object.value(), is_read: true, warnings: BTreeSet::new() }
    }

    /// Stands for an Ingress that is not decoded, but can get Events.
    pub(super) fn unread(object: &'a Object) -> Self {
        let value = reference(Ingress::API_VERSION, Ingress::KIND, object);
        Self { object, value, is_read: false, warnings: BTreeSet::new() }
    }

    /// Returns `namespace/name`.
    pub(super) fn name(&self) -> String {
        self.qualify(&self.object.key.name)
    }

    fn qualify(&self, name: &str) -> String {
        format!("{}/{name}", self.object.key.namespace)
    }

    /// Adds a warning, unless the Ingress already has `INGRESS_EVENTS_MAX` with this reason.
    pub(super) fn warn(&mut self, reason: &'static str, message: String) {
        let same = self.warnings.iter().filter(|(known, _)| *known == reason);
        if same.count() < INGRESS_EVENTS_MAX {
            self.warnings.insert((reason, message));
        }
    }
}

impl Rule {
    /// Names what the rule occupies within its host. Rules of the same name compete.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Path(route) | Self::DefaultBackend(route) => {
                format!(
                    "{} {}",
                    if route.exact { "Exact" } else { "Prefix" },
                    normalize(&route.path)
                )
            }
            Self::Certificate(_) => "Certificate".into(),
        }
    }
}

impl IngressRules {
    /// Reads the annotations of an Ingress, and adds their warnings. It has no rules yet.
    pub(super) fn new(ingress: &mut ServedIngress<'_>) -> Self {
        let typed = Ingress::new(&ingress.value);
        let mut guards = Guards::of(typed);
        let shared_with = typed.metadata().annotations().get(SHARE_HOSTS);
        let shared_with =
            shared_with.map(|list| list.split(',').map(|name| name.trim().to_owned()).collect());
        ingress.warnings.extend(guards.warnings.drain(..));
        let namespace = ingress.object.key.namespace.to_string();
        Self { namespace, guards, shared_with, ..Self::default() }
    }

    /// Adds the rules of the Ingress, and their warnings.
    pub(super) fn translate(
        &mut self,
        view: &View,
        resolver: &mut BackendResolver<'_>,
        ingress: &mut ServedIngress<'_>,
    ) {
        let value = std::mem::take(&mut ingress.value);
        let spec = Ingress::new(&value).spec();
        let mut translator = Translator { resolver, ingress, rules: self };
        let hosts = translator.add_routes(spec);
        translator.add_certificates(view, spec, hosts);
        ingress.value = value;
    }

    /// Returns an upper bound for the bytes that the rules add to the table.
    pub(super) fn table_bytes(&self, ingress: &ServedIngress<'_>) -> usize {
        let names = (ingress.name(), ingress.object.uid.to_string());
        let ranges = self.guards.ranges.as_ref().map(|ranges| (&names.0, ranges));
        let parts = (&self.hosts, &self.backends, &self.secrets, ranges, &names);
        // A host may also be a key of the certificates and of the fallbacks.
        let hosts = self.hosts.keys().map(|host| 2 * host.len() + HOST_BYTES);
        serde_json::to_vec(&parts).map_or(0, |json| json.len()) + hosts.sum::<usize>()
    }
}

struct Translator<'a, 'view, 'object> {
    resolver: &'a mut BackendResolver<'view>,
    ingress: &'a mut ServedIngress<'object>,
    rules: &'a mut IngressRules,
}

impl Translator<'_, '_, '_> {
    fn add(&mut self, host: &str, rule: Rule) {
        self.rules.hosts.entry(host.into()).or_default().push(rule);
    }

    /// Returns the hosts of the rules, including the empty one if there is a default backend.
    fn add_routes<'a>(&mut self, spec: IngressSpec<'a>) -> BTreeSet<&'a str> {
        for rule in spec.rules() {
            for entry in rule.http().paths() {
                self.add_path(rule.host(), entry);
            }
        }

        let mut hosts: BTreeSet<&str> = spec.rules().iter().map(|rule| rule.host()).collect();
        if let Some(backend) = spec.default_backend().present() {
            hosts.insert("");
            let route = self.route(String::new(), backend);
            for host in &hosts {
                self.add(host, Rule::DefaultBackend(route.clone()));
            }
        }
        hosts
    }

    /// Adds the route for one path. A pattern is served as a literal prefix, and a path that is too
    /// long is left out. Both get a warning.
    fn add_path(&mut self, host: &str, entry: HTTPIngressPath<'_>) {
        let path = entry.path();
        let exact = entry.path_type() == "Exact";
        let normal = normalize(path);
        let normal = if exact { &normal } else { normal.trim_end_matches('/') };
        let is_pattern = match entry.path_type() {
            "Exact" => false,
            "Prefix" => path.contains(['*', '(', '[']) || path.contains(".+"),
            _ => path.contains(PATTERN_CHARACTERS),
        };
        let is_too_long = normal.len() > INGRESS_PATH_BYTES;
        if is_too_long {
            let message = format!(
                "The path {normal:.40}... is ignored: shorten it to {INGRESS_PATH_BYTES} bytes"
            );
            self.ingress.warn("PathTooLong", message);
        } else {
            if is_pattern {
                let message = format!(
                    "The path {path:?} is matched as a literal prefix: patterns are not supported"
                );
                self.ingress.warn("PathIsLiteral", message);
            }
            let route = PathRoute { exact, ..self.route(normal.into(), entry.backend()) };
            self.add(host, Rule::Path(route));
        }

        // If such a path has a guard, everything below its literal beginning is closed. Otherwise
        // the requests that the guard was meant for could match an open rule.
        if (is_pattern || is_too_long) && self.rules.guards.restricts() {
            let path = literal_beginning(path);
            self.rules.closed.insert((host.into(), path.clone()));
            self.add(host, Rule::DefaultBackend(PathRoute { path, ..PathRoute::default() }));
        }
    }

    /// Returns the route for a prefix. An unusable backend keeps its route, so that its requests do
    /// not reach another Service.
    fn route(&mut self, path: String, backend: IngressBackend<'_>) -> PathRoute {
        let mut route = PathRoute { path, ..PathRoute::default() };
        if self.rules.guards.closure != Closure::None {
            return route;
        }
        let backend = self.add_backend(backend);
        let guards = &self.rules.guards;
        route.redirect = guards.redirect != Redirect::Never && !route.path.starts_with(ACME_PREFIX);
        if guards.ranges.is_some() {
            route.restricted = Some(RestrictedBackend { backend, ranges: self.ingress.name() });
        } else {
            route.backend = backend;
        }
        route
    }

    /// Resolves a backend, or adds a warning. Returns its name in the table in both cases.
    fn add_backend(&mut self, backend: IngressBackend<'_>) -> String {
        let service = backend.service().name();
        let port = backend.service().port();
        let port = match port.name() {
            // A resource backend has no number, and its name ends with `null`.
            "" => Value::from(port.number()).to_string(),
            name => name.to_owned(),
        };
        let name = format!("{}:{port}", self.ingress.qualify(service));
        match self.resolver.resolve(&self.rules.namespace, service, &port) {
            Ok(resolved) => {
                let ingress = Some(self.ingress.name());
                self.rules.backends.insert(name.clone(), ServiceBackend { ingress, ..resolved });
            }
            Err(error) => {
                self.ingress
                    .warn("BackendUnavailable", format!("Requests get 503, because {error}"));
            }
        }
        name
    }

    /// Adds a rule for the first certificate of each host. `hosts` are those of the routes.
    fn add_certificates<'a>(
        &mut self,
        view: &View,
        spec: IngressSpec<'a>,
        mut hosts: BTreeSet<&'a str>,
    ) {
        let mut covered = BTreeSet::new();
        for tls in spec.tls().iter().filter(|tls| !tls.secret_name().is_empty()) {
            let name = tls.secret_name();
            let stored = view.get(Secret::RESOURCE, &self.rules.namespace, name);
            if stored.is_none() {
                let message = format!(
                    "Secret {name} does not exist, so its last valid certificate or the default \
                     one is served: create it with `{}`",
                    Command::new("kubectl create secret tls").word(name)
                );
                self.ingress.warn("SecretNotFound", message);
            }
            let secret = self.ingress.qualify(name);
            let revision = stored.map(|secret| secret.revision.0);
            let entry = TlsSecret { revision, ingress: self.ingress.name() };
            self.rules.secrets.insert(secret.clone(), entry);

            let named: BTreeSet<&str> = tls.hosts().iter().collect();
            // The first entry without hosts applies to the hosts of the rules.
            for host in if named.is_empty() { std::mem::take(&mut hosts) } else { named } {
                if covered.insert(host) {
                    self.add(host, Rule::Certificate(secret.clone()));
                }
            }
        }
    }
}

/// Returns the whole segments with which all matches of a pattern begin, normalized and within the
/// length limit.
///
/// For example, `/api/v[0-9]+` gives `/api`, and `/a|/b` gives the empty prefix.
fn literal_beginning(pattern: &str) -> String {
    let mut depth = 0;
    let has_alternatives = pattern.chars().any(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        character == '|' && depth <= 0
    });
    if has_alternatives {
        return String::new();
    }

    let (literal, rest) =
        pattern.split_at(pattern.find(PATTERN_CHARACTERS).unwrap_or(pattern.len()));
    let normal = normalize(literal);
    let ends_segment = rest.is_empty() || rest == "$" || rest.starts_with("(/|$)");
    let limited = &normal[..normal.len().min(INGRESS_PATH_BYTES)];
    if ends_segment && limited.len() == normal.len() {
        return limited.trim_end_matches('/').into();
    }
    limited.rsplit_once('/').map_or("", |(directories, _)| directories).into()
}
