//! The rules of a built-in kind belong in `api/src/kinds/`, in admission, in the controllers and in
//! the debugger. This test finds all other production code that compares something with a kind's
//! name, plural or storage resource.
//!
//! It reads tokens, not types: it does not follow a name into a function. A call counts as a
//! comparison if all functions of that name return `bool`, or if it is listed in `COMPARING`.
use crate::read;
use crate::repository::{self, crate_folders, relative};
use crate::tokens::{Token, tokens};
use std::collections::{BTreeMap, BTreeSet};

/// The folders whose job is to know kinds.
const EXEMPT: [&str; 5] = [
    "api/src/kinds",
    "api/src/admission/",
    "apiserver/src/admission/",
    "controllers/",
    "debugger/",
];

/// A file, the kinds that it may compare with, and the reason.
#[rustfmt::skip]
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("api/src/audit.rs", "Pod", "exec, attach and port-forward are audited regardless of the \
        policy"),
    ("api/src/cloud.rs", "ConfigMap", "recognises the one object that describes the cloud"),
    ("api/src/controller_memory.rs",
        "ConfigMap HorizontalPodAutoscaler Job PersistentVolume StatefulSet",
        "lists what controllers remember about these kinds"),
    ("api/src/flow_control.rs", "FlowSchema", "a keyword in data/flow.txt"),
    ("api/src/flow_control/flow_schema.rs", "ServiceAccount", "the type of a subject, not of an \
        object"),
    ("api/src/history/explanation.rs", "Service", "the role of an object, not its kind"),
    ("api/src/network_policy.rs", "Ingress", "a direction of traffic, not the kind"),
    ("api/src/parts.rs", "ConfigMap", "recognises the one object that selects the parts"),
    ("api/src/rbac/bootstrap_policy.rs", "ClusterRole ClusterRoleBinding Event Role RoleBinding \
        ServiceAccount",
        "parses data/access.txt and aggregates its roles"),
    ("api/src/unimplemented.rs", "Pod", "the warnings for pods also apply to the pod templates of \
        other kinds"),
    ("api/src/validation/metadata.rs", "Event", "no object of any kind may have an Event as its \
        owner"),
    ("api/src/validation/resources.rs",
        "ConfigMap PersistentVolumeClaim Pod ReplicationController ResourceQuota Secret Service",
        "names in a ResourceList whose quantities must be integers"),
    ("api/src/volume_binding.rs",
        "CSIDriver CSINode CSIStorageCapacity PersistentVolume PersistentVolumeClaim StorageClass",
        "lists the resources that the binding of volumes depends on"),
    ("apiserver/src/authentication/token_request.rs", "Node Pod Secret",
        "the objects that a token can be bound to"),
    ("apiserver/src/write/token_secret.rs", "Secret", "needs the signing key, which \
        strategies do not have"),
    ("apiserver/src/request/attributes.rs", "Namespace",
        "a request for a namespace is authorized within that namespace"),
    ("apiserver/src/authorization/caller.rs", "Namespace",
        "a namespace is authorized within that namespace"),
    ("apiserver/src/authorization/history.rs", "Secret", "the access policy for history hides old \
        Secret values"),
    ("apiserver/src/authorizers/node.rs",
        "CSINode ClusterRole ConfigMap Lease Node PersistentVolume PersistentVolumeClaim Pod \
         ResourceClaim \
        ResourceSlice Secret ServiceAccount VolumeAttachment",
        "all permissions of a node are one security policy"),
    ("apiserver/src/authorizers/rbac.rs",
        "ClusterRole ClusterRoleBinding Role RoleBinding ServiceAccount",
        "RBAC is configured by roles, bindings and their subjects"),
    ("apiserver/src/authorization/escalation.rs", "ClusterRole ClusterRoleBinding Role \
        RoleBinding",
        "needs the user's effective rules, which strategies do not have"),
    ("apiserver/src/aggregation/namespaces.rs", "APIService Namespace",
        "follows the changes of these kinds"),
    ("apiserver/src/discovery/routes.rs", "APIService",
        "lists the resource that its cache depends on"),
    ("apiserver/src/flow_control.rs", "FlowSchema PriorityLevelConfiguration",
        "lists the resources that its cache depends on"),
    ("apiserver/src/handlers/binding.rs", "Node", "checks the target of a Binding"),
    ("apiserver/src/handlers/dispatch.rs", "Binding ComponentStatus",
        "routes kinds that are not stored to their handlers"),
    ("apiserver/src/handlers/reviews.rs",
        "LocalSubjectAccessReview SelfSubjectAccessReview SelfSubjectReview SelfSubjectRulesReview \
        SubjectAccessReview TokenReview",
        "reviews are not stored; they call the authenticators and authorizers"),
    ("apiserver/src/handlers/reviews/access.rs", "LocalSubjectAccessReview SelfSubjectAccessReview",
        "the handler of these reviews"),
    ("apiserver/src/read/list.rs", "Pod", "uses the store's index of pods by node"),
    ("apiserver/src/request/info.rs", "Namespace Node Pod Service",
        "`namespaces` is part of the URL syntax, and some subresources open a connection"),
    ("apiserver/src/discovery/served_kinds.rs", "CustomResourceDefinition",
        "lists the resource that its cache depends on"),
    ("apiserver/src/extension/endpoints.rs", "EndpointSlice Pod Service",
        "finds the address to connect to"),
    ("apiserver/src/request/handler.rs", "Node Pod Service",
        "routes the subresources that open a connection"),
    ("apiserver/src/streams/node_proxy.rs", "Pod", "`/pods` is a path of the kubelet API"),
    ("apiserver/src/streams/proxy.rs", "Pod Service", "finds the address to connect to"),
    ("cli/src/commands/simulate/search.rs", "Node", "the name of a flag"),
    ("cli/src/commands/control/backups.rs", "Node PersistentVolume", "finds replaced machines"),
    ("cli/src/commands/log.rs", "IPAddress Namespace", "their changes deserve no hint"),
    ("apiserver/src/handlers/recording.rs", "Lease Node Pod Secret",
        "a forecast needs nodes and pods, and a recording has only a part of the others"),
    ("lib/testbed/src/races/end_state.rs", "CustomResourceDefinition Node Pod Secret Service",
        "masks the addresses that the cluster chooses, decodes secret values, and skips copies"),
    ("lib/testbed/src/races/ignore.rs", "ConfigMap ControllerRevision EndpointSlice Endpoints \
        Event IPAddress Lease Pod ReplicaSet Secret Service",
        "leaves out what differs between correct runs"),
    ("cli/src/commands/test/envtest.rs", "Node", "an authorization mode, not the kind"),
    ("lib/testbed/src/races/proxy.rs", "Event Lease Namespace", "selects the URLs that get faults"),
    ("lib/testbed/src/races/search.rs", "PersistentVolumeClaim", "its deletion loses data"),
    ("lib/testbed/src/check/checker.rs",
        "Binding CustomResourceDefinition Namespace PersistentVolumeClaim Secret StatefulSet",
        "supplies what a real cluster has, and waits for definitions"),
    ("lib/testbed/src/check/concealed.rs", "Secret", "a recording has none of its values"),
    ("lib/testbed/src/check/order.rs",
        "IngressClass LimitRange Namespace ResourceQuota ServiceAccount",
        "sends these before the objects that need them"),
    ("control/src/single/origin.rs", "Lease", "its holder does not run in the copy"),
    ("lib/recorder/src/audit/event.rs", "Namespace", "its requests name it as their namespace"),
    ("lib/recorder/src/container_logs.rs", "Pod", "follows the changes of pods"),
    ("lib/recorder/src/rules.rs", "ControllerRevision CronJob DaemonSet Deployment Job Pod \
        PodTemplate ReplicaSet ReplicationController StatefulSet",
        "these have copies of a pod's fields"),
    ("lib/recorder/src/author.rs", "ControllerRevision Endpoints Event IPAddress Node Pod \
        ServiceAccount", "knows what Kubernetes' own components write"),
    ("lib/recorder/src/export.rs", "Secret", "no export has its values"),
    ("lib/recorder/src/export/fields.rs", "ConfigMap ControllerRevision CustomResourceDefinition",
        "knows where these kinds hold values"),
    ("lib/recorder/src/objects.rs", "Lease Node Secret", "leaves out heartbeats and secret values"),
    ("lib/recorder/src/watcher.rs", "CustomResourceDefinition", "a change starts a discovery"),
    ("lib/recorder/src/writer.rs", "CustomResourceDefinition", "keeps those that it has made"),
    ("lib/recorder/src/watchers.rs", "APIService CustomResourceDefinition Namespace",
        "the other resources depend on these"),
    ("cli/src/help.rs", "Secret", "the command `rutter secrets`, not the kind"),
    ("consensus/src/state/sizes/priority.rs", "Event Lease Node", "ranks the writes of any author \
        when space is short"),
    ("consensus/src/state/sizes.rs", "Node", "forgets the budget of a deleted node"),
    ("apiserver/src/handlers/metrics_page.rs",
        "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
        "drops the series of deleted webhooks"),
    ("control/src/nodes/writes.rs", "Event Node Pod",
        "the first write of a Node ends its join token, and the others need less order"),
    ("control/src/recovery/corrections.rs", "Pod Secret ServiceAccount", "these hold credentials"),
    ("cloud/src/observer.rs", "Node Service", "follows the changes of these kinds"),
    ("cloud/src/scaling.rs", "Node Pod", "follows the changes of these kinds"),
    ("control/src/authority/csr_signer.rs",
        "CertificateSigningRequest ClusterRole ClusterRoleBinding",
        "lists the resources that the signer depends on"),
    ("control/src/nodes/delivery.rs", "Pod", "a resumed session leaves out the unchanged pods"),
    ("control/src/nodes/leases.rs", "Lease Node", "follows the changes of Nodes and their Leases"),
    ("control/src/nodes/liveness.rs", "Node", "follows the changes of Nodes"),
    ("lib/feed/src/policies.rs", "Namespace NetworkPolicy Pod",
        "selects the objects that a node needs to enforce policies"),
    ("lib/feed/src/report.rs", "Event Node Pod",
        "limits the objects that a node may write over its session"),
    ("apiserver/src/encryption.rs", "Secret", "the only kind that is encrypted, with keys that \
        never enter `api`"),
    ("lib/feed/src/newest_services.rs", "Service", "pods need the Services first"),
    ("lib/feed/src/updates.rs",
        "CSIDriver Node PersistentVolume PersistentVolumeClaim Pod ServiceCIDR VolumeAttachment",
        "selects the objects that a node receives"),
    ("lib/feed/src/shared.rs", "EndpointSlice Node Service",
        "every node receives these kinds"),
    ("lib/feed/src/shared/texts.rs", "Node", "other nodes receive a Node as a route"),
    ("lib/reconciler/src/cluster_model.rs", "Pod", "the model's nodes watch pods"),
    ("node/linux/src/firewall/firewalld/entries.rs", "Service", "a key of firewalld's zones"),
    ("node/src/agent/sync_loop.rs", "Node Pod", "dispatches the objects that the node receives"),
    ("node/src/agent/network_worker.rs", "ConfigMap EndpointSlice Node Pod Service ServiceCIDR",
        "the agent stores these kinds"),
    ("node/src/agent/volume_manager.rs", "CSIDriver ConfigMap Node PersistentVolume Secret \
        VolumeAttachment", "the agent stores these kinds"),
    ("node/src/agent/machine.rs", "Pod", "`pods` is an allocatable resource of a node"),
    ("node/src/agent/object_cache.rs", "EndpointSlice NetworkPolicy Service",
        "lists the resources that stay text, and those that each session sends again"),
    ("node/src/agent/saved_state.rs", "Secret", "removes the Secrets from the state file"),
    ("node/src/agent/second_writer.rs", "StatefulSet", "its pods must not run twice"),
    ("node/src/agent/state_file_sync.rs", "Pod Secret",
        "saves only running pods and their Secrets"),
    ("control/src/controller_manager.rs", "ResourceQuota", "the writers of a quota take turns"),
    ("control/src/controller_manager/reviews.rs", "Namespace", "a namespace is its own tenant"),
    ("control/src/cloud_manager.rs", "Node", "admits the Nodes that are added for waiting pods"),
    ("node/linux/src/dns/supervisor.rs", "Pod", "`pods` is the name of an nftables chain"),
    ("node/src/facts/outputs.rs", "Job ReplicaSet", "their names end with a generated part"),
    ("node/src/hollow/runtime.rs", "Job", "only its pods are known to end"),
    ("node/src/pod/env.rs", "Secret", "the values of a Secret are base64, unlike those of a \
        ConfigMap"),
    ("scheduler/src/cache.rs", "Namespace Node Pod Service", "caches these kinds"),
("scheduler/src/pod/template.rs", "Pod", "`pods` is an allocatable resource of a node"),
    ("scheduler/src/cache/events.rs", "ConfigMap Namespace Node Pod PodGroup ReplicaSet \
        ReplicationController Service StatefulSet",
        "selects the changes that can make a pod schedulable"),
    ("scheduler/src/class.rs", "ReplicaSet ReplicationController StatefulSet",
        "spreads the pods of these controllers"),
    ("store/src/history/query.rs", "Event", "the history index counts warnings for each minute"),
    ("store/src/view.rs", "Event PodDisruptionBudget Service",
        "indexes the digests of Events, and the selectors of the other kinds"),
];

/// Macros and functions that compare their arguments: those of the standard library, then Rutter's
/// own.
const COMPARING: &str = "matches assert_eq assert_ne eq ne cmp eq_ignore_ascii_case contains \
    starts_with ends_with \
    strip_prefix strip_suffix is is_for controller_key";

#[test]
fn only_a_kinds_own_files_compare_with_its_name() {
    let errors = check(&production_sources(), EXCEPTIONS);
    assert!(
        errors.is_empty(),
        "\n{}\nMove the rule into the kind's `Strategy`, or update EXCEPTIONS.",
        errors.join("\n")
    );
}

#[test]
fn every_form_of_comparison_is_found() {
    for code in [
        r#"if resource == "pods" {}"#,
        r#"if "Pod" != object["kind"] {}"#,
        r#"let same = kind == Some(&"Pod".into());"#,
        r#"let same = (group, plural) == ("", "pods");"#,
        r#"match resource { "pods" => 1, _ => 0 }"#,
        r#"match resource { "pods" if ready => 1, _ => 0 }"#,
        r#"match (group, kind) { ("", "Pod" | "Other") => 1, _ => 0 }"#,
        r#"match request { Request { resource: "pods", .. } => 1, _ => 0 }"#,
        r#"if let Some("pods") = resource {}"#,
        r#"matches!(resource, "other" | "pods")"#,
        r#"resource.starts_with("pods")"#,
        r#"fn targets(resource: &str) -> bool { true } fn f() { request.targets("pods"); }"#,
        r#"const TABLE: [(&str, u8); 1] = [("pods", 1)];"#,
        r#"let table = vec![Row { kind: "Pod" }];"#,
        r#"if ["pods", "other"].contains(&resource) {}"#,
        r#"const OWN: &str = "pods"; fn f() { resource == OWN }"#,
        r#"let wanted = "pods"; resource == wanted"#,
        r#"resource == crate::other::RESOURCE"#,
        r#"use crate::other::RESOURCE; match resource { RESOURCE => 1, _ => 0 }"#,
        r#"use crate::other::RESOURCE as RENAMED; resource == RENAMED"#,
        r#"const ALIAS: &str = other::RESOURCE; resource == ALIAS"#,
        r#"match resource { core_v1::Pod::RESOURCE => 1, _ => 0 }"#,
        r#"const OWN: &str = Pod::KIND; fn f() { kind == OWN }"#,
        r#"resource == other::STRATEGY.resource"#,
        r##"let quote = '"'; resource == r#"pods"#"##,
        r#"#[cfg(test)] mod tests; fn f() { resource == "pods" }"#,
    ] {
        assert_eq!(
            check_one("node/src/a.rs", code, &[]),
            ["node/src/a.rs:1 compares with Pod"],
            "{code}"
        );
    }
}

#[test]
fn naming_a_resource_is_no_comparison() {
    for code in [
        r#"view.get("pods", namespace, name) == None"#,
        r#"view.list(other::RESOURCE, None)"#,
        r#"status["capacity"]["pods"] == 110"#,
        r#"json!({"kind": "Pod", "resources": ["pods"]})"#,
        r#"match number { 1 => "pods", _ => "" }"#,
        r#"const RESOURCE: &str = "boats"; fn f() { resource == RESOURCE }"#,
        r#"// resource == "pods""#,
        r#"#[cfg(test)] mod tests { fn f() { resource == "pods" } }"#,
    ] {
        assert_eq!(check_one("node/src/a.rs", code, &[]), [""; 0], "{code}");
    }
}

#[test]
fn only_own_files_and_current_exceptions_are_allowed() {
    let code = r#"resource == "cronjobs.batch""#;
    for own in [
        "api/src/kinds/batch/cron_job.rs",
        "controllers/src/cron_job.rs",
        "controllers/src/cron_job/a.rs",
    ] {
        assert_eq!(check_one(own, code, &[]), [""; 0]);
    }
    let file = "node/src/job.rs";
    assert_eq!(check_one(file, code, &[(file, "CronJob", "a reason")]), [""; 0]);
    let expected =
        [format!("{file}:1 compares with CronJob"), format!("{file} no longer compares with Pod")];
    assert_eq!(check_one(file, code, &[(file, "Pod", "a reason")]), expected);
}

fn check_one(path: &str, code: &str, exceptions: &[(&str, &str, &str)]) -> Vec<String> {
    let other = r#"
        const RESOURCE: &str = "pods";
        const STRATEGY: Strategy = Strategy { resource: RESOURCE, a: 1 };
    "#;
    check(&[Source::parse(path, code), Source::parse("node/src/other.rs", other)], exceptions)
}

/// Returns a message for each comparison without an exception, and for each unused exception.
fn check(sources: &[Source], exceptions: &[(&str, &str, &str)]) -> Vec<String> {
    let allowed = exceptions
        .iter()
        .flat_map(|(file, kinds, _)| kinds.split(' ').map(move |kind| (*file, kind)));
    let allowed: BTreeSet<(&str, &str)> = allowed.collect();
    let functions: BTreeSet<(&str, bool)> = sources.iter().flat_map(Source::functions).collect();
    let predicates =
        functions.iter().map(|(name, _)| *name).filter(|name| !functions.contains(&(name, false)));
    let comparing: BTreeSet<&str> = COMPARING.split(' ').chain(predicates).collect();
    let kinds = kinds_by_literal();
    let mut unused = allowed.clone();
    let mut errors = Vec::new();
    let is_exempt = |path: &str| EXEMPT.iter().any(|folder| path.starts_with(folder));
    for source in sources.iter().filter(|source| !is_exempt(&source.path)) {
        let path = source.path.as_str();
        for at in 0..source.tokens.len() {
            let Some(kind) = source.literal(at, sources).and_then(|literal| kinds.get(literal))
            else {
                continue;
            };
            if source.is_compared(at, &comparing) {
                unused.remove(&(path, kind));
                if !allowed.contains(&(path, kind)) {
                    errors.push(format!("{path}:{} compares with {kind}", source.tokens[at].line));
                }
            }
        }
    }
    errors
        .extend(unused.iter().map(|(path, kind)| format!("{path} no longer compares with {kind}")));
    errors
}

/// Maps `"Job"`, `"jobs"` and `"jobs.batch"`, with their quotes, and the typed view `Job`, to
/// `Job`.
fn kinds_by_literal() -> BTreeMap<String, &'static str> {
    let rows = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../api/data/kinds.tsv"))
        .lines()
        .skip(1);
    let literals = rows.flat_map(|row| {
        let cells: Vec<&str> = row.split('\t').collect();
        let group = cells[0];
        let kind = cells[2];
        let plural = cells[3];
        [kind, plural, &format!("{plural}.{group}")]
            .map(|name| (format!("{name:?}"), kind))
            .into_iter()
            .chain([(kind.to_owned(), kind)])
    });
    literals.collect()
}

/// Reads all production code but the simulator and the contracts, which test the cluster.
fn production_sources() -> Vec<Source> {
    let is_test =
        |folder: &str| ["simulation", "tools/contracts", "tools/inputs"].contains(&folder);
    let folders = crate_folders().into_iter().filter(|folder| !is_test(folder));
    let paths = folders.flat_map(|folder| repository::production_sources(&folder));
    paths.map(|path| Source::parse(&relative(&path), &read(&path))).collect()
}

/// The tokens of one file, without comments and `#[cfg(test)]` items.
struct Source {
    path: String,
    tokens: Vec<Token>,
    /// For each constant, import and variable set to a literal: the token that gives its value.
    definitions: BTreeMap<String, usize>,
}

impl Source {
    fn parse(path: &str, code: &str) -> Self {
        let mut source =
            Self { path: path.to_owned(), tokens: tokens(code), definitions: BTreeMap::new() };
        source.definitions =
            (0..source.tokens.len()).filter_map(|at| source.definition(at)).collect();
        source
    }

    /// Returns the text of the token `offset` positions from `at`.
    fn text(&self, at: usize, offset: isize) -> &str {
        at.checked_add_signed(offset)
            .and_then(|at| self.tokens.get(at))
            .map_or("", |token| &token.text)
    }

    /// Finds the next of these tokens within the same brackets.
    fn next(&self, at: usize, texts: &[&str]) -> Option<usize> {
        (at..self.tokens.len()).find(|i| {
            self.tokens[*i].parent == self.tokens[at].parent && texts.contains(&self.text(*i, 0))
        })
    }

    /// If the token at `at` introduces a name, returns the name and the index of its value.
    fn definition(&self, at: usize) -> Option<(String, usize)> {
        let name = self.text(at, 0);
        let value = match self.text(at, -1) {
            // A strategy stands for its first field, `resource`.
            "const" | "static" if self.text(at, 6) == "resource" => self.next(at + 6, &[","])? - 1,
            "const" | "static" if is_constant(name) => self.next(at, &[";"])? - 1,
            "let" if self.text(at, 2).starts_with('"') && self.text(at, 3) == ";" => at + 2,
            "as" if is_constant(name) => at - 2,
            _ => return None,
        };
        Some((name.to_owned(), value))
    }

    /// Returns the module in `module::NAME` or `module::{.., NAME}`.
    fn qualifier(&self, at: usize) -> Option<&str> {
        let start = [Some(at), self.tokens[at].parent]
            .into_iter()
            .flatten()
            .find(|at| self.text(*at, -1) == "::")?;
        Some(self.text(start, -2))
    }

    /// Returns the string literal that the token is or names, or `Pod` for `Pod::RESOURCE`.
    fn literal<'a>(&'a self, at: usize, sources: &'a [Self]) -> Option<&'a str> {
        let name = self.text(at, 0);
        if name.starts_with('"') {
            return Some(name);
        }
        let view = self
            .qualifier(at)
            .filter(|view| *view != "Self" && view.starts_with(char::is_uppercase));
        if view.is_some() && matches!(name, "RESOURCE" | "KIND") {
            return view;
        }
        if matches!(self.text(at, -1), "." | "let") {
            return None;
        }
        if let Some(value) = self.definitions.get(name)
            && matches!(self.qualifier(at), None | Some("Self"))
        {
            return self.literal(*value, sources);
        }
        if !is_constant(name) {
            return None;
        }
        // Without a qualifier, the first occurrence is the import.
        let first = || self.qualifier(self.tokens.iter().position(|token| token.text == name)?);
        let file = match self.qualifier(at).or_else(first) {
            None | Some("super") => format!("{}.rs", self.path.rsplit_once('/')?.0),
            Some("crate") => "/lib.rs".to_owned(),
            Some(module) => format!("/{module}.rs"),
        };
        let mut modules =
            sources.iter().filter(|other| other.path.ends_with(&file) && other.path != self.path);
        modules.find_map(|module| module.literal(*module.definitions.get(name)?, sources))
    }

    /// Returns the name of each function, and whether it returns `bool`.
    fn functions(&self) -> impl Iterator<Item = (&str, bool)> {
        let returns_bool = |at: usize| {
            self.next(at, &["{", ";"]).is_some_and(|body| self.text(body, -1) == "bool")
        };
        (0..self.tokens.len())
            .filter(|at| self.text(*at, 0) == "fn")
            .map(move |at| (self.text(at, 1), returns_bool(at)))
    }

    /// Whether the token, or a tuple or struct around it, is an operand of a comparison, a pattern
    /// or a row of a table.
    fn is_compared(&self, at: usize, comparing: &BTreeSet<&str>) -> bool {
        let mut start = at;
        let mut end = at;
        loop {
            while matches!(self.text(start, -1), "::" | "&" | "*") || self.text(start, 0) == "::" {
                start -= 1;
            }
            while self.text(end, 1) == "."
                && matches!(self.text(end, 2), "into" | "to_owned" | "to_string" | "resource")
            {
                end += if self.text(end, 3) == "(" { 4 } else { 2 };
            }
            if matches!(self.text(start, -1), "==" | "!=")
                || matches!(self.text(end, 1), "==" | "!=" | "=>" | "|" | "if" | "=")
            {
                return true;
            }
            if self.text(end, 1) == "." {
                return comparing.contains(self.text(end, 2));
            }
            let Some(open) = self.tokens[start].parent else { return false };
            let before = self.text(open, if self.text(open, -1) == "!" { -2 } else { -1 });
            let keyword =
                matches!(before, "if" | "in" | "let" | "match" | "return" | "while" | "vec");
            let applied =
                !keyword && before.ends_with(|c: char| c.is_alphanumeric() || ")]?".contains(c));
            start = match self.text(open, 0) {
                "[" => return !applied && !self.is_in_json(open),
                "(" if !applied => open,
                _ if before.starts_with(char::is_uppercase)
                    && matches!(self.text(start, -1), "(" | "," | ":" | "|") =>
                {
                    open - 1
                }
                bracket => return bracket == "(" && comparing.contains(before),
            };
            end = self.tokens[open].end;
        }
    }

    fn is_in_json(&self, at: usize) -> bool {
        self.tokens[at]
            .parent
            .is_some_and(|open| self.text(open, -2) == "json" || self.is_in_json(open))
    }
}

fn is_constant(name: &str) -> bool {
    name.starts_with(char::is_uppercase) && !name.contains(char::is_lowercase)
}
