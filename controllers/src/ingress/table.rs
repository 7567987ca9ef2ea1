//! Merges Ingresses into one routing table, and explains each rule that cannot be served.
use crate::framework::service_endpoints::protocol_or_tcp;
use api::kinds::networking::ingress::route_table::{
    PathRoute, RouteTable, ServiceBackend, TlsSecret,
};
use api::typed::core_v1::{Secret, Service};
use api::typed::networking_v1::{HTTPIngressPath, Ingress, IngressBackend, IngressSpec};
use api::typed::{ServiceType, TrafficPolicy};
use model::object::Object;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// Bytes of the table, which must fit into a ConfigMap.
const TABLE_BYTES_MAX: usize = 1_000_000;
/// Bytes of a percent-encoded path. NGINX limits the length of a word in its configuration.
const PATH_BYTES_MAX: usize = 512;
/// Events about one Ingress at a time.
const WARNINGS_MAX: usize = 8;
/// Parts of the names of annotations that configure other ingress controllers.
const FOREIGN_ANNOTATIONS: [&str; 3] = ["ingress.kubernetes.io/", "haproxy.org/", "nginx.org/"];

/// The bytes that a client encodes in a path (RFC 3986, section 3.3), apart from `%`.
const ENCODED_IN_PATHS: &AsciiSet = &{
    let mut set = NON_ALPHANUMERIC.remove(b'%');
    let mut literal: &[u8] = b"/-._~!$&'()*+,;=:@";
    while let [byte, rest @ ..] = literal {
        set = set.remove(*byte);
        literal = rest;
    }
    set
};

/// The table of one Ingress, and the route to its default backend for each of its hosts and for all
/// hosts.
type IngressRules = (RouteTable, BTreeMap<String, PathRoute>);

/// An Ingress of Rutter's class, or of a class that does not exist.
pub(super) struct ServedIngress<'a> {
    pub(super) object: &'a Object,
    pub(super) value: Value,
    /// The reasons and messages of its Events.
    pub(super) warnings: BTreeSet<(&'static str, String)>,
}

impl<'a> ServedIngress<'a> {
    pub(super) fn new(object: &'a Object) -> Self {
        Self { object, value: object.value(), warnings: BTreeSet::new() }
    }

    /// Returns `namespace/name`.
    pub(super) fn name(&self) -> String {
        self.qualify(&self.object.key.name)
    }

    fn qualify(&self, name: &str) -> String {
        format!("{}/{name}", self.object.key.namespace)
    }

    pub(super) fn warn(&mut self, reason: &'static str, message: String) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.insert((reason, message));
        }
    }
}

#[derive(Default)]
pub(super) struct TableBuilder {
    table: RouteTable,
    /// The Ingress and the backend of each host, path and exactness.
    owners: BTreeMap<(String, String, bool), (String, String)>,
    /// The default backend of each host.
    defaults: BTreeMap<String, String>,
}

impl TableBuilder {
    /// Builds the table and adds warnings to the Ingresses. In a conflict the earlier Ingress wins.
    pub(super) fn build(view: &View, ingresses: &mut [ServedIngress<'_>]) -> RouteTable {
        let mut builder = Self::default();
        let translated: Vec<_> =
            ingresses.iter_mut().map(|ingress| translate(view, ingress)).collect();
        let fitting = find_fitting(ingresses, &translated);
        for (index, (ingress, rules)) in ingresses.iter_mut().zip(translated).enumerate() {
            if fitting.contains(&index) {
                builder.add(ingress, rules);
            } else {
                let message = "The Ingress is not served, because the routing table is full: \
                    delete unused rules";
                ingress.warnings = [("TableFull", message.to_owned())].into();
            }
        }
        let Self { mut table, mut owners, defaults } = builder;
        for (host, backend) in defaults {
            owners.entry((host, String::new(), false)).or_insert((String::new(), backend));
        }
        for ((host, path, exact), (_, backend)) in owners {
            table.routes.entry(host).or_default().push(PathRoute { path, exact, backend });
        }
        for routes in table.routes.values_mut() {
            routes.sort_by_key(|route| Reverse((route.exact, route.path.len())));
        }
        table
    }

    fn add(&mut self, ingress: &mut ServedIngress<'_>, (own, defaults): IngressRules) {
        for (host, route) in own
            .routes
            .iter()
            .flat_map(|(host, routes)| routes.iter().map(move |route| (host, route)))
        {
            let owner = self.owners.entry((host.clone(), route.path.clone(), route.exact));
            let (owner, backend) = owner.or_insert_with(|| (ingress.name(), route.backend.clone()));
            if *backend != route.backend {
                let path = if route.path.is_empty() { "/" } else { &route.path };
                ingress.warn(
                    "RuleConflict",
                    format!(
                        "The rule for {host}{path} is ignored, \
                    because Ingress {owner} has an earlier one: remove one of them"
                    ),
                );
            }
        }
        for (host, secret) in own.tls {
            let used = self.table.tls.entry(host.clone()).or_insert_with(|| secret.clone());
            if *used != secret {
                ingress.warn(
                    "CertificateConflict",
                    format!(
                        "Secret {secret} is ignored for host \
                    {host:?}, because an older Ingress names {used}: remove one of them"
                    ),
                );
            } else if let Some(entry) = own.secrets.get(&secret) {
                self.table.secrets.entry(secret).or_insert_with(|| entry.clone());
            }
        }
        for (host, route) in defaults {
            self.defaults.entry(host).or_insert(route.backend);
        }
        self.table.backends.extend(own.backends);
        self.table.ingresses.extend(own.ingresses);
    }
}

/// Returns the indexes of the Ingresses that fit into the table. The newest ones of the namespaces
/// that use most of it are left out first, so one namespace cannot displace the others.
fn find_fitting(ingresses: &[ServedIngress<'_>], translated: &[IngressRules]) -> BTreeSet<usize> {
    let (mut used, mut order) = (BTreeMap::new(), BTreeMap::new());
    for (index, (ingress, rules)) in ingresses.iter().zip(translated).enumerate() {
        let bytes = serde_json::to_vec(rules).map_or(0, |json| json.len());
        let by_namespace = used.entry(&ingress.object.key.namespace).or_insert(0);
        *by_namespace += bytes;
        order.insert((*by_namespace, index), bytes);
    }
    let (mut free, mut fitting) = (TABLE_BYTES_MAX, BTreeSet::new());
    for ((_, index), bytes) in order {
        if bytes <= free {
            free -= bytes;
            fitting.insert(index);
        }
    }
    fitting
}

fn translate(view: &View, ingress: &mut ServedIngress<'_>) -> IngressRules {
    let spec = Ingress::new(&ingress.value).spec().json().clone();
    let spec = IngressSpec::new(&spec);
    let mut table = RouteTable::default();
    table.ingresses.insert(ingress.name(), ingress.object.uid.to_string());
    for rule in spec.rules() {
        for entry in rule.http().paths() {
            let Some((path, exact)) = translate_path(ingress, entry) else { continue };
            let backend = add_backend(view, ingress, entry.backend(), &mut table);
            table.routes.entry(rule.host().into()).or_default().push(PathRoute {
                path,
                exact,
                backend,
            });
        }
    }
    let mut hosts: BTreeSet<&str> = spec.rules().iter().map(|rule| rule.host()).collect();
    let mut defaults = BTreeMap::new();
    if let Some(backend) = spec.default_backend().present() {
        hosts.insert("");
        let backend = add_backend(view, ingress, backend, &mut table);
        let route = PathRoute { path: String::new(), exact: false, backend };
        defaults.extend(hosts.iter().map(|host| ((*host).to_owned(), route.clone())));
    }
    for tls in spec.tls().iter().filter(|tls| !tls.secret_name().is_empty()) {
        let name = tls.secret_name();
        let revision = view
            .get(Secret::RESOURCE, &ingress.object.key.namespace, name)
            .map(|secret| secret.revision.0);
        if revision.is_none() {
            ingress.warn(
                "SecretNotFound",
                format!(
                    "Secret {name} does not exist, so its last \
                valid certificate or the default one is served: create it with `kubectl create \
                secret tls {name}`"
                ),
            );
        }
        table
            .secrets
            .insert(ingress.qualify(name), TlsSecret { revision, ingress: ingress.name() });
        let named: BTreeSet<&str> = tls.hosts().iter().collect();
        // The first entry without hosts applies to the hosts of the rules.
        for host in if named.is_empty() { std::mem::take(&mut hosts) } else { named } {
            table.tls.entry(host.to_owned()).or_insert_with(|| ingress.qualify(name));
        }
    }
    let annotations =
        Ingress::new(&ingress.value).metadata().annotations().iter().map(|(name, _)| name);
    let foreign =
        annotations.filter(|name| FOREIGN_ANNOTATIONS.iter().any(|part| name.contains(part)));
    for name in foreign.map(str::to_owned).collect::<Vec<_>>() {
        ingress.warn(
            "AnnotationIgnored",
            format!(
                "The annotation {name} has no effect: remove it, or install its controller and \
                name that class"
            ),
        );
    }
    (table, defaults)
}

/// Returns the path as a client sends it (RFC 3986, section 3.3), and whether it is exact.
fn translate_path(
    ingress: &mut ServedIngress<'_>,
    entry: HTTPIngressPath<'_>,
) -> Option<(String, bool)> {
    let (path, exact) = (entry.path(), entry.path_type() == "Exact");
    let trimmed = if exact { path } else { path.trim_end_matches('/') };
    let encoded = utf8_percent_encode(trimmed, ENCODED_IN_PATHS).to_string();
    if encoded.len() > PATH_BYTES_MAX {
        ingress.warn(
            "PathTooLong",
            format!("The path {encoded:.40}... is ignored: shorten it to {PATH_BYTES_MAX} bytes"),
        );
        return None;
    }
    if entry.path_type() == "ImplementationSpecific" && path.contains(['*', '(', '[']) {
        ingress.warn(
            "PathIsLiteral",
            format!("The path {path:?} is matched as a literal prefix: patterns are not supported"),
        );
    }
    Some((encoded, exact))
}

/// Returns the backend's name. An unusable backend keeps its route, so that its requests do not
/// reach another Service.
fn add_backend(
    view: &View,
    ingress: &mut ServedIngress<'_>,
    backend: IngressBackend<'_>,
    table: &mut RouteTable,
) -> String {
    let (service, port) = (backend.service().name(), backend.service().port());
    let port = match port.name() {
        // A resource backend has no number, and its name ends with `null`.
        "" => Value::from(port.number()).to_string(),
        name => name.to_owned(),
    };
    let name = format!("{}:{port}", ingress.qualify(service));
    if !table.backends.contains_key(&name) {
        match resolve_backend(view, ingress, service, &port) {
            Ok(resolved) => _ = table.backends.insert(name.clone(), resolved),
            Err(error) => {
                ingress.warn("BackendUnavailable", format!("Requests get 503, because {error}"))
            }
        }
    }
    name
}

/// `port` is the name or the number of a port of the Service `name`.
fn resolve_backend(
    view: &View,
    ingress: &ServedIngress<'_>,
    name: &str,
    port: &str,
) -> Result<ServiceBackend, String> {
    if name.is_empty() {
        return Err("resource backends are not supported: name a Service".into());
    }
    let service = view.get(Service::RESOURCE, &ingress.object.key.namespace, name);
    let service = service
        .ok_or_else(|| format!("Service {name} does not exist: create it or correct the name"))?
        .value();
    let spec = Service::new(&service).spec();
    if spec.r#type() == ServiceType::ExternalName {
        return Err(format!(
            "Service {name} has the type ExternalName: use a Service with endpoints"
        ));
    }
    let mut tcp = spec.ports().iter().filter(|one| protocol_or_tcp(one.protocol()) == "TCP");
    let found = tcp.find(|one| match port.parse::<u16>() {
        Ok(number) => one.port() == Some(number.into()),
        Err(_) => one.name() == port,
    });
    let found = found
        .ok_or_else(|| format!("Service {name} has no TCP port {port}: name one of its ports"))?;
    let http2 = match found.app_protocol() {
        "https" | "kubernetes.io/wss" => {
            return Err(format!(
                "port {port} of Service {name} expects TLS: name a port for plain HTTP"
            ));
        }
        "" => found.name() == "grpc",
        protocol => matches!(protocol, "kubernetes.io/h2c" | "grpc"),
    };
    let cluster_address = match (spec.internal_traffic_policy(), found.port()) {
        (TrafficPolicy::Local, _) | (_, None) => None,
        (_, Some(port)) => format!("{}:{port}", spec.cluster_ip()).parse().ok(),
    };
    Ok(ServiceBackend {
        service: ingress.qualify(name),
        port: found.name().to_owned(),
        http2,
        cluster_address,
    })
}
