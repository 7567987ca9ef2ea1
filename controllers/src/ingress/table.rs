//! Merges Ingresses into one routing table, and explains each rule that cannot be served.
//!
//! The rules pass three filters. Their Ingress must fit into the table, their namespace must have a
//! right to their host, and they must win against other rules for the same path or certificate.
use super::backends::BackendResolver;
use super::hosts::{HostOwners, Right};
use super::rules::{IngressRules, Rule, ServedIngress};
use crate::limits::INGRESS_TABLE_BYTES;
use api::kinds::networking::ingress::annotations::{
    Closure, GUARD_NOT_APPLIED, IGNORE_GUARDS, Redirect,
};
use api::kinds::networking::ingress::route_table::{
    PathRoute, RouteTable, TABLE_VERSION, for_host,
};
use model::decision::Decision;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// A rule that its namespace may have.
struct Candidate<'a> {
    host: &'a str,
    rule: &'a Rule,
    right: Right,
    /// The position of its Ingress.
    index: usize,
}

/// Returns the table that follows `stored` and the commands that record the owners of its hosts,
/// and adds warnings to the Ingresses, which are ordered by age.
pub(super) fn build(
    view: &View,
    stored: &RouteTable,
    ingresses: &mut [ServedIngress<'_>],
) -> (RouteTable, Decision) {
    let mut all = Vec::from_iter(ingresses.iter_mut().map(IngressRules::new));
    let fitting = translate_fitting(view, ingresses, &mut all);
    let unread = ingresses.iter().filter(|ingress| !ingress.is_read);
    let unread = unread.map(|ingress| &*ingress.object.key.namespace).collect();
    let claiming = Vec::from_iter(fitting.iter().map(|index| &all[*index]));
    let owners = HostOwners::assign(view, stored, &all, &claiming, &unread);

    let mut table = RouteTable { version: TABLE_VERSION, ..RouteTable::default() };
    let mut candidates = Vec::new();
    for (index, (ingress, rules)) in ingresses.iter_mut().zip(&all).enumerate() {
        if fitting.contains(&index) {
            table.ingresses.insert(ingress.name(), ingress.object.uid.to_string());
            candidates.extend(find_permitted(&owners, index, ingress, rules));
        } else {
            let message = "The Ingress is not served, because the routing table or its namespace's \
                share of it is full: delete unused rules or large annotations";
            ingress.warnings = [("TableFull", message.to_owned())].into();
        }
    }

    let winners = find_winners(candidates, ingresses);
    table.fallbacks = owners.fallbacks(&winners.iter().map(|winner| winner.host).collect());

    // The certificates come before the routes, whose redirects depend on them.
    for Candidate { host, rule, index, .. } in &winners {
        if let Rule::Certificate(secret) = rule {
            table.tls.insert((*host).into(), secret.clone());
            let entry = table.secrets.entry(secret.clone());
            entry.or_insert_with(|| all[*index].secrets[secret].clone());
        }
    }
    add_routes(&mut table, &winners, ingresses, &all);
    (table, owners.record(view))
}

/// Returns the commands that claim the hosts of `stored`, which is from before hosts had owners.
pub(super) fn claim_served_hosts(
    view: &View,
    stored: &RouteTable,
    ingresses: &mut [ServedIngress<'_>],
) -> Decision {
    let mut all = Vec::from_iter(ingresses.iter_mut().map(IngressRules::new));
    let fitting = translate_fitting(view, ingresses, &mut all);
    let claiming = Vec::from_iter(fitting.iter().map(|index| &all[*index]));
    HostOwners::of_served(view, stored, &all, &claiming).record(view)
}

/// Translates the Ingresses, and returns the indexes of those that fit into the table. The newest
/// ones of the namespaces that use most of it are left out first, so one namespace cannot displace
/// the others.
///
/// A namespace loses its open Ingresses before a guarded one, whose requests they could get.
fn translate_fitting(
    view: &View,
    ingresses: &mut [ServedIngress<'_>],
    all: &mut [IngressRules],
) -> BTreeSet<usize> {
    // Rank each Ingress by the bytes that its namespace uses up to and including it. A namespace
    // that alone exceeds the table is not translated further, which bounds the work.
    let mut read = Vec::from_iter((0..all.len()).filter(|index| ingresses[*index].is_read));
    read.sort_by_key(|index| !all[*index].guards.restricts());
    let mut used = BTreeMap::new();
    let mut order = BTreeMap::new();
    let mut resolver = BackendResolver::new(view);
    for index in read {
        let ingress = &mut ingresses[index];
        let rules = &mut all[index];
        let by_namespace = used.entry(rules.namespace.clone()).or_insert(0);
        if *by_namespace > INGRESS_TABLE_BYTES {
            ingress.is_read = false;
            continue;
        }
        rules.translate(view, &mut resolver, ingress);
        let bytes = rules.table_bytes(ingress);
        *by_namespace += bytes;
        order.insert((*by_namespace, index), bytes);
    }

    // Fill the table in that order. A guarded Ingress that does not fit stops its namespace.
    let mut free = INGRESS_TABLE_BYTES;
    let mut fitting = BTreeSet::new();
    let mut stopped = BTreeSet::new();
    for ((_, index), bytes) in order {
        let rules = &all[index];
        if bytes <= free && !stopped.contains(&rules.namespace) {
            free -= bytes;
            fitting.insert(index);
        } else if rules.guards.restricts() {
            stopped.insert(&rules.namespace);
        }
    }
    fitting
}

/// Returns the rules of an Ingress that its namespace has a right to, and warns about the others.
fn find_permitted<'a>(
    owners: &HostOwners<'_>,
    index: usize,
    ingress: &mut ServedIngress<'_>,
    rules: &'a IngressRules,
) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::new();
    for (host, wanted) in &rules.hosts {
        let right_of = owners.rights(host, &rules.namespace);
        let before = candidates.len();
        let permit = |rule| Some(Candidate { host, rule, right: right_of(rule)?, index });
        candidates.extend(wanted.iter().filter_map(permit));
        if candidates.len() - before < wanted.len() {
            ingress.warn("HostConflict", owners.refusal(host, &rules.namespace));
        }
        if let Some(notice) = owners.notice(host, &rules.namespace) {
            ingress.warn("HostShared", notice);
        }
    }
    candidates
}

/// Chooses among the rules for the same thing: by their right, and then by the age of the Ingress.
fn find_winners<'a>(
    mut candidates: Vec<Candidate<'a>>,
    ingresses: &mut [ServedIngress<'_>],
) -> Vec<Candidate<'a>> {
    candidates.sort_by_key(|candidate| {
        (matches!(candidate.rule, Rule::DefaultBackend(_)), candidate.right)
    });
    let mut winners = BTreeMap::new();
    for candidate in candidates {
        let Candidate { host, rule, index, .. } = candidate;
        let winner = match winners.entry((host, rule.name())) {
            Entry::Occupied(winner) => winner.into_mut(),
            Entry::Vacant(free) => free.insert(candidate),
        };
        // On a shared host, the winner may be another tenant's.
        let is_foreign =
            ingresses[winner.index].object.key.namespace != ingresses[index].object.key.namespace;
        match (rule, winner.rule) {
            (Rule::Path(route), Rule::Path(used)) if !route.acts_like(used) => {
                let path = if route.path.is_empty() { "/" } else { &route.path };
                let other = if is_foreign {
                    "another namespace".into()
                } else {
                    format!("Ingress {}", ingresses[winner.index].name())
                };
                let message = format!(
                    "The rule for {host}{path} is ignored, because that of {other} comes first: \
                     remove one of them"
                );
                ingresses[index].warn("RuleConflict", message);
            }
            (Rule::Certificate(secret), Rule::Certificate(used)) if secret != used => {
                let used = if is_foreign { "that of another namespace" } else { used.as_str() };
                let message = format!(
                    "Secret {secret} is ignored for host {host:?}, because {used} comes first: \
                     remove one of them"
                );
                ingresses[index].warn("CertificateConflict", message);
            }
            _ => {}
        }
    }
    let mut winners = Vec::from_iter(winners.into_values());
    // The oldest Ingress that names a Secret gets the Events about it.
    winners.sort_by_key(|winner| winner.index);
    winners
}

/// Adds the routes with their backends and address ranges. The table must already have its
/// certificates, because a redirect can depend on them.
///
/// A guard that Rutter cannot apply may also close the routes of the namespace's other Ingresses.
/// Suppose that one Ingress guards the pattern `/api/v[0-9]+`, and another has the open route
/// `/api/v1`. That route would get the guarded requests, so it loses its backend and answers 503.
///
/// `winners` are the rules that have passed all three filters. The `index` of each is the position
/// of its Ingress, both in `ingresses`, which collects the warnings, and in `all`.
fn add_routes(
    table: &mut RouteTable,
    winners: &[Candidate<'_>],
    ingresses: &mut [ServedIngress<'_>],
    all: &[IngressRules],
) {
    // Collect the Ingresses that close something, by host, namespace and prefix. The empty prefix
    // closes a whole host.
    let mut closed = BTreeMap::new();
    for (index, rules) in all.iter().enumerate() {
        let closes_hosts = rules.guards.closure == Closure::Hosts;
        let hosts = closes_hosts.then(|| rules.hosts.keys()).into_iter().flatten();
        let prefixes = rules.closed.iter().map(|(host, prefix)| (host, prefix.as_str()));
        for (host, prefix) in hosts.map(|host| (host, "")).chain(prefixes) {
            closed.entry((&**host, &rules.namespace, prefix)).or_insert_with(Vec::new).push(index);
        }
    }

    for &Candidate { host, rule, index, .. } in winners {
        let (Rule::Path(original) | Rule::DefaultBackend(original)) = rule else { continue };
        let mut route = original.clone();
        let rules = &all[index];

        // Close the route if one of its prefixes is closed by another Ingress. Its own Ingress does
        // not count, because that applies its address ranges to all its routes.
        let path = original.path.as_str();
        let prefixes = path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]);
        let causes = prefixes.filter_map(|prefix| closed.get(&(host, &rules.namespace, prefix)));
        // An Ingress is exempt if its annotation says to ignore guards, or if its own guard has
        // closed its routes already.
        let can_be_closed = !rules.guards.ignored && rules.guards.closure == Closure::None;
        if can_be_closed && let Some(&cause) = causes.flatten().find(|cause| **cause != index) {
            let message = format!(
                "Requests for {host}{path} get 503, because Ingress {} has a guard for them that \
                 Rutter cannot apply: set the annotation {IGNORE_GUARDS} to \"true\" to serve \
                 this Ingress without it",
                ingresses[cause].name()
            );
            ingresses[index].warn(GUARD_NOT_APPLIED, message);
            route = PathRoute { path: route.path, exact: route.exact, ..PathRoute::default() };
        }

        if rules.guards.redirect == Redirect::WithCertificate {
            route.redirect &= for_host(&table.tls, &table.fallbacks, host).next().is_some();
        }

        // The table gets only the ranges and backends that a remaining route uses.
        if let (Some(restricted), Some(ranges)) = (&route.restricted, &rules.guards.ranges) {
            table.ranges.entry(restricted.ranges.clone()).or_insert_with(|| ranges.clone());
        }
        if let Some((name, backend)) = rules.backends.get_key_value(route.destination()) {
            table.backends.entry(name.clone()).or_insert_with(|| backend.clone());
        }
        table.routes.entry(host.into()).or_default().push(route);
    }

    // Put the routes into their order of precedence: exact paths first, then the longest prefix.
    for routes in table.routes.values_mut() {
        routes.sort_by_cached_key(|route| {
            (Reverse((route.exact, route.path.len())), route.path.clone())
        });
    }
}
