//! Decides which namespace owns each host, so that no tenant gets the requests for another's.
//!
//! The first namespace that names a host owns it until none of its Ingresses does. A claim records
//! this, because the age of an Ingress does not say since when it names a host. A wildcard is a
//! host, and so is the empty host of rules without one, default backends and the default
//! certificate.
//!
//! The claims stay while the part `ingress` is off. When an owner goes, a namespace that is served
//! on the host becomes the owner.
//!
//! An owner can share the hosts of one Ingress. The wildcard, the rules without a host and the
//! default certificate of the named namespaces then also apply to these hosts. Sharing a wildcard
//! lets them claim names under it, which get its certificate. These rights end with the annotation.
use super::rules::{IngressRules, Rule};
use crate::framework::objects::or_warning;
use crate::framework::writes::{batch, create, remove, replace};
use api::kinds::networking::ingress::annotations::SHARE_HOSTS;
use api::kinds::networking::ingress::route_table::{
    Fallback, HOST_CLAIMS, HostFallbacks, RouteTable, wildcard_of,
};
use api::parts::{self, INGRESS_HOSTS};
use api::typed::core_v1::ConfigMap;
use model::decision::Decision;
use model::object::Object;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// The record that a namespace owns a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Claim {
    host: String,
    /// The namespace that owns the host.
    namespace: String,
    /// The owner of the host's wildcard, if the claim lasts only while that namespace consents.
    #[serde(skip_serializing_if = "Option::is_none")]
    granted_by: Option<String>,
    /// The rules of other namespaces that were served before hosts had owners.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    kept_rules: BTreeSet<(String, String)>,
    /// The namespaces whose wildcard or empty host applied to the host before hosts had owners.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    kept_fallbacks: BTreeSet<String>,
}

#[derive(Deserialize)]
struct StoredClaim {
    spec: Claim,
}

/// The right with which a rule is served. Of two rules for the same thing, the lesser one wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Right {
    /// The rule was served before hosts had owners.
    Kept,
    /// The rule's namespace owns the host, or all hosts are shared.
    Owner,
    /// The host's owner shares it with the rule's namespace.
    Guest,
}

/// The owners of all hosts, as one decision assigns them.
pub(super) struct HostOwners<'a> {
    /// The Ingresses of each namespace that name each host.
    named: BTreeMap<(&'a str, &'a str), Vec<&'a IngressRules>>,
    /// The claims in the view, by host.
    stored: BTreeMap<String, (&'a Object, Claim)>,
    /// The claims after this decision, by host.
    claims: BTreeMap<String, Claim>,
    /// The claimed hosts that each wildcard covers, by their owners.
    covered: BTreeMap<String, BTreeMap<String, Vec<String>>>,
    /// The reason why a namespace could not claim a host that has no owner.
    obstacles: BTreeMap<(&'a str, &'a str), String>,
    /// Whether the cluster's setting lets all namespaces use all hosts.
    shared: bool,
}

impl<'a> HostOwners<'a> {
    /// Releases the claims that no Ingress needs, and lets the Ingresses that fit into the table
    /// (`fitting`) claim the free hosts in their order. `all` also has the Ingresses that do not
    /// fit, which still keep their namespaces' claims. `table` is the stored table.
    ///
    /// The namespaces in `unread` have Ingresses that were not decoded, and which may name any
    /// host. So they keep their claims, and get no new ones.
    pub(super) fn assign(
        view: &'a View,
        table: &RouteTable,
        all: &'a [IngressRules],
        fitting: &[&'a IngressRules],
        unread: &BTreeSet<&str>,
    ) -> Self {
        // The stored claims come first, so that no other Ingress can take a host from its owner.
        let mut owners = Self::read(view, all);
        let needed = owners.stored.values().map(|(_, claim)| claim).filter(|claim| {
            owners.named.contains_key(&(&claim.host, &claim.namespace))
                || unread.contains(&*claim.namespace)
        });

        // A claim of `shop.example.com` that the owner of `*.example.com` has granted ends with
        // that owner's consent. It becomes independent if the wildcard is no longer that owner's.
        // Wildcards sort before their hosts, so their claims are already settled here.
        for mut claim in Vec::from_iter(needed.cloned()) {
            let wildcard = owners.wildcard_claim(&claim.host);
            let grantor =
                wildcard.filter(|wildcard| Some(&wildcard.namespace) == claim.granted_by.as_ref());
            match grantor {
                Some(grantor) if !owners.consents(grantor, &claim.namespace) => continue,
                Some(_) => {}
                None => claim.granted_by = None,
            }
            owners.insert(claim);
        }

        // Then assign the free hosts. A namespace that is already served on a host precedes those
        // that wait for it, so that its traffic continues.
        let served = served_rules(table);
        let mut requests = Vec::from_iter(fitting.iter().flat_map(|rules| {
            rules.hosts.keys().map(|host| (host.as_str(), rules.namespace.as_str()))
        }));
        requests.retain(|(host, _)| !owners.claims.contains_key(*host));
        requests.sort_by_key(|request| !served.contains_key(request));
        for request @ (host, namespace) in requests {
            if owners.claims.contains_key(host) || owners.obstacles.contains_key(&request) {
                continue;
            }

            if unread.contains(namespace) {
                let obstacle =
                    format!("namespace {namespace} has too many rules to get a new host");
                owners.obstacles.insert(request, obstacle);
            } else {
                owners.claim(host, namespace);
            }
        }

        owners.forget_unused();
        owners
    }

    /// For the migration: gives each host that `table` serves to the first namespace that is served
    /// on it, without a check for overlaps. Other namespaces keep their rules on such a host while
    /// they use them. The stored claims stay as they are.
    pub(super) fn of_served(
        view: &'a View,
        table: &RouteTable,
        all: &'a [IngressRules],
        fitting: &[&'a IngressRules],
    ) -> Self {
        let mut owners = Self::read(view, all);
        for claim in Vec::from_iter(owners.stored.values().map(|(_, claim)| claim.clone())) {
            owners.insert(claim);
        }

        let served = served_rules(table);
        let mut upgraded = BTreeSet::new();
        for IngressRules { namespace, hosts, .. } in fitting {
            for host in hosts.keys() {
                let is_served = served.contains_key(&(host.as_str(), namespace.as_str()));
                if is_served && !owners.claims.contains_key(host) {
                    upgraded.insert(host.clone());
                    let namespace = namespace.clone();
                    owners.insert(Claim { host: host.clone(), namespace, ..Claim::default() });
                }
            }
        }

        owners.keep(&served, &upgraded);
        owners.forget_unused();
        owners
    }

    /// Returns the right with which `namespace` may have each of its rules for `host`.
    pub(super) fn rights(&self, host: &str, namespace: &str) -> impl Fn(&Rule) -> Option<Right> {
        let claim = self.claims.get(host);
        let general = match claim {
            _ if self.shared => Some(Right::Owner),
            Some(claim) if claim.namespace == namespace => Some(Right::Owner),
            Some(claim) if self.consents(claim, namespace) => Some(Right::Guest),
            _ => None,
        };
        let kept = claim.map(|claim| &claim.kept_rules).filter(|kept| !kept.is_empty());
        move |rule| {
            let is_kept = kept.is_some_and(|kept| kept.contains(&(namespace.into(), rule.name())));
            if is_kept { Some(Right::Kept) } else { general }
        }
    }

    /// Explains why rules of `namespace` for `host` are not served. The owner may be another
    /// tenant, so the text names neither its namespace nor its other hosts.
    pub(super) fn refusal(&self, host: &str, namespace: &str) -> String {
        let obstacle = match self.claims.get(host) {
            Some(_) => "another namespace was the first to name it".into(),
            None => self.obstacles.get(&(host, namespace)).cloned().unwrap_or_default(),
        };
        format!(
            "The rules and the certificate for {} are ignored, because {obstacle}: choose another \
             host, let that namespace name {namespace} in the annotation {SHARE_HOSTS} of its \
             Ingress, or set {INGRESS_HOSTS} to shared in the ConfigMap kube-system/parts",
            describe(host)
        )
    }

    /// Tells the owner of `host` that another namespace still has a rule from before the upgrade.
    pub(super) fn notice(&self, host: &str, namespace: &str) -> Option<String> {
        let claim = self.claims.get(host).filter(|claim| claim.namespace == namespace)?;
        (!self.shared && !claim.kept_rules.is_empty()).then(|| {
            format!(
                "Another namespace keeps the rules that it had for {} before hosts had owners: set \
                 the annotation {SHARE_HOSTS} to the namespaces that may use the host, or to \"\" \
                 for none",
                describe(host)
            )
        })
    }

    /// Returns those of the `served` hosts to which the wildcard or the empty host of another
    /// namespace must not apply.
    pub(super) fn fallbacks(&self, served: &BTreeSet<&str>) -> HostFallbacks {
        let mut fallbacks = HostFallbacks::new();
        if self.shared {
            return fallbacks;
        }
        let named = served.iter().filter(|host| !host.is_empty());
        for claim in named.filter_map(|host| self.claims.get(*host)) {
            let admits = |other: &Claim| self.admits_fallback(claim, &other.namespace);
            let wildcard = self.wildcard_claim(&claim.host);
            let fallback = Fallback {
                wildcard: wildcard.is_none_or(admits),
                all: self.claims.get("").is_none_or(admits),
            };

            // A host needs an entry only if it differs from what it would inherit.
            let inherited = wildcard.and_then(|wildcard| fallbacks.get(&wildcard.host));
            if fallback != *inherited.unwrap_or(&Fallback::ANY) {
                fallbacks.insert(claim.host.clone(), fallback);
            }
        }
        fallbacks
    }

    /// Whether the wildcard or the empty host of `namespace` may get requests for a claimed host.
    /// That namespace must own the host, have granted it, have got such requests before hosts had
    /// owners, or have the owner's consent.
    fn admits_fallback(&self, claim: &Claim, namespace: &str) -> bool {
        claim.namespace == namespace
            || claim.granted_by.as_deref() == Some(namespace)
            || claim.kept_fallbacks.contains(namespace)
            || self.consents(claim, namespace)
    }

    /// Returns the commands that record the claims.
    pub(super) fn record(&self, view: &View) -> Decision {
        let released = self.stored.iter().filter(|(host, _)| !self.claims.contains_key(*host));
        let changed = self.claims.values().filter_map(|claim| {
            let stored = self.stored.get(&claim.host);
            if stored.is_some_and(|(_, stored)| stored == claim) {
                return None;
            }
            let name =
                if claim.host.is_empty() { "_".into() } else { claim.host.replace('*', "_") };
            let value = json!({
                "apiVersion": "rutter.dev/v1", "kind": "IngressHost",
                "metadata": {"name": name},
                "spec": claim,
            });
            let write = match stored {
                Some((object, _)) => replace(object, &value),
                None => create(HOST_CLAIMS, &value).map(Some),
            };
            or_warning(view, view.time(), write)
        });

        let mut writes = released.map(|(_, (object, _))| remove(object)).chain(changed).peekable();
        let mut decision = Decision::idle();
        while writes.peek().is_some() {
            decision
                .push(batch(&mut writes), "a host belongs to the first namespace that names it");
        }
        decision
    }

    /// Indexes the Ingresses and reads the stored claims. No host is assigned yet.
    fn read(view: &'a View, all: &'a [IngressRules]) -> Self {
        let mut named: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for rules in all {
            for host in rules.hosts.keys() {
                named.entry((host.as_str(), rules.namespace.as_str())).or_default().push(rules);
            }
        }
        // An object whose spec does not decode claims no host.
        let stored = view.list(HOST_CLAIMS, None).filter_map(|object| {
            let StoredClaim { spec } = serde_json::from_slice(&object.bytes).ok()?;
            Some((spec.host.clone(), (&**object, spec)))
        });
        let settings = view.get_key(&parts::key()).map(|parts| parts.value()).unwrap_or_default();
        Self {
            named,
            stored: stored.collect(),
            claims: BTreeMap::new(),
            covered: BTreeMap::new(),
            obstacles: BTreeMap::new(),
            shared: ConfigMap::new(&settings).data().get(INGRESS_HOSTS) == Some("shared"),
        }
    }

    fn insert(&mut self, claim: Claim) {
        if let Some(wildcard) = wildcard_of(&claim.host) {
            let owners = self.covered.entry(wildcard).or_default();
            owners.entry(claim.namespace.clone()).or_default().push(claim.host.clone());
        }
        self.claims.insert(claim.host.clone(), claim);
    }

    /// Claims a free host, unless it overlaps a host or a wildcard whose owner does not consent.
    fn claim(&mut self, host: &'a str, namespace: &'a str) {
        let wildcard = self.wildcard_claim(host).filter(|claim| claim.namespace != namespace);
        let covered = self.covered.get(host).into_iter().flatten();
        let covered = covered.filter(|(owner, _)| *owner != namespace).flat_map(|(_, hosts)| hosts);
        let mut overlapping = wildcard.into_iter().chain(covered.map(|host| &self.claims[host]));
        if let Some(obstacle) = overlapping.find(|claim| !self.consents(claim, namespace)) {
            let is_wildcard = wildcard.is_some_and(|wildcard| wildcard.host == obstacle.host);
            let named = if is_wildcard { "its wildcard" } else { "a host that it covers" };
            let obstacle = format!("another namespace was the first to name {named}");
            self.obstacles.insert((host, namespace), obstacle);
            return;
        }

        // The next owner takes over what the upgrade has kept.
        let previous = self.stored.get(host).map(|(_, claim)| claim.clone()).unwrap_or_default();
        let granted_by = wildcard.map(|claim| claim.namespace.clone());
        self.insert(Claim {
            host: host.into(),
            namespace: namespace.into(),
            granted_by,
            ..previous
        });
    }

    /// Records what other namespaces serve on the `upgraded` hosts.
    fn keep(&mut self, served: &ServedRules<'_>, upgraded: &BTreeSet<String>) {
        for ((host, namespace), rules) in served {
            if let Some(claim) = self.claims.get_mut(*host)
                && upgraded.contains(*host)
            {
                let names = rules.iter().map(|rule| ((*namespace).to_owned(), rule.name()));
                claim.kept_rules.extend(names);
            }
        }
        for host in upgraded {
            let owners = self.fallback_owners(host);
            self.claims.get_mut(host).expect("the host was claimed").kept_fallbacks = owners;
        }
    }

    /// Removes what the upgrade has kept if it is no longer used, or if the owner has said with
    /// whom it shares the host.
    fn forget_unused(&mut self) {
        let keeping = self
            .claims
            .values()
            .filter(|claim| !claim.kept_rules.is_empty() || !claim.kept_fallbacks.is_empty());
        for mut claim in Vec::from_iter(keeping.cloned()) {
            let decided = self.shares(&claim).next().is_some();
            let guests: BTreeSet<&str> = claim.kept_rules.iter().map(|(name, _)| &**name).collect();
            let mut wanted = BTreeSet::new();
            for guest in guests.into_iter().filter(|guest| *guest != claim.namespace) {
                let ingresses = self.named.get(&(&claim.host, guest)).into_iter().flatten();
                let rules = ingresses.flat_map(|rules| &rules.hosts[&claim.host]);
                wanted.extend(rules.map(|rule| (guest.to_owned(), rule.name())));
            }
            let owners = self.fallback_owners(&claim.host);
            claim.kept_rules.retain(|rule| !decided && wanted.contains(rule));
            claim.kept_fallbacks.retain(|owner| !decided && owners.contains(owner));
            self.claims.insert(claim.host.clone(), claim);
        }
    }

    /// Returns the other namespaces that own the wildcard of a claimed host or the empty host.
    fn fallback_owners(&self, host: &str) -> BTreeSet<String> {
        let claims = self.wildcard_claim(host).into_iter().chain(self.claims.get(""));
        let owners = claims.map(|claim| claim.namespace.clone());
        owners.filter(|owner| *owner != self.claims[host].namespace).collect()
    }

    /// Returns the claim of the wildcard that covers `host`, unless `host` is that wildcard.
    fn wildcard_claim(&self, host: &str) -> Option<&Claim> {
        self.claims.get(&wildcard_of(host).filter(|wildcard| wildcard != host)?)
    }

    /// Returns the annotations with which the owner shares its host.
    fn shares<'b>(&'b self, claim: &'b Claim) -> impl Iterator<Item = &'b BTreeSet<String>> {
        let ingresses = self.named.get(&(&claim.host, &claim.namespace)).into_iter().flatten();
        ingresses.filter_map(|rules| rules.shared_with.as_ref())
    }

    /// Whether the claim's owner shares its host with `namespace`.
    fn consents(&self, claim: &Claim, namespace: &str) -> bool {
        self.shares(claim).any(|names| names.contains(namespace) || names.contains("*"))
    }
}

/// The rules of each host and namespace.
type ServedRules<'a> = BTreeMap<(&'a str, &'a str), Vec<Rule>>;

/// Returns the rules that a table serves. A rule's namespace is that of its Service or Secret.
fn served_rules(table: &RouteTable) -> ServedRules<'_> {
    let routes = table.routes.iter().flat_map(|(host, routes)| {
        routes.iter().map(move |route| (host, route.destination(), Rule::Path(route.clone())))
    });
    let certificates =
        table.tls.iter().map(|(host, name)| (host, name.as_str(), Rule::Certificate(name.clone())));
    let mut served = ServedRules::new();
    for (host, object, rule) in routes.chain(certificates) {
        if let Some((namespace, _)) = object.split_once('/') {
            served.entry((host, namespace)).or_default().push(rule);
        }
    }
    served
}

fn describe(host: &str) -> String {
    if host.is_empty() {
        "all hosts (by a rule without a host, or a defaultBackend)".into()
    } else {
        format!("host {host}")
    }
}
