//! Deploys the earlier manifests and then the checked ones, and turns each refusal into problems.
//!
//! An error means that a real API server refuses the object. Where this cluster cannot know that,
//! the result is a warning, or a sentence about what was skipped.
//!
//! A new object is created with strict validation of its fields, and an existing one is updated by
//! server-side apply. If only server-side apply would refuse the update, as with two variables of
//! one name, that is a warning. An earlier object that is refused is left out.
//!
//! A file that a member's directory refuses for its form is an error too, even if kubectl takes it.
use super::order::Stage;
use super::report::{CheckReport, FieldMessage, Severity};
use super::requests::Collection;
use super::{concealed, definitions, folder};
use crate::error::TestError;
use api::admission::persistent_volume_claim_resize;
use api::codec::manifests::{Manifest, Manifests};
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::typed::AnyObject;
use api::typed::apiregistration_v1::APIService;
use api::typed::apps_v1::StatefulSet;
use api::typed::core_v1::{Namespace, PersistentVolumeClaim, Pod, Secret};
use api::unstructured::{at, items, set, text, unset};
use api::validation::errors::{RuleSet, TOO_COSTLY};
use control::member::manifests::content::{
    MISSING_SEPARATOR, duplicate_warning, lacks_separator, remove_server_fields,
};
use control::single::origin::TestOrigin;
use control::single::test_cluster::{Reply, TestCluster, TestConfig};
use debugger::forecast::external::{self, External, Role};
use model::object::Object;
use model::object::key::Key;
use model::recording::{CONCEALED, Recording};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use store::view::View;

/// The subject of a check.
pub enum Checked {
    /// Manifests for any cluster, which are judged by the rules of Kubernetes.
    Manifests(Manifests),
    /// A member's directory of manifests, which is judged by Rutter's rules.
    Directory(PathBuf),
}

/// What the checked manifests are deployed into.
pub struct CheckOptions {
    /// The objects of a real cluster.
    pub origin: Option<Arc<TestOrigin>>,
    /// The namespace of the objects that name none.
    pub namespace: String,
    pub ignores_unknown_kinds: bool,
}

pub(super) struct Checker {
    options: CheckOptions,
    /// The description of the origin, if that is a recording.
    recording: Option<Recording>,
    cluster: TestCluster,
    report: CheckReport,
    /// Whether the objects that are being sent are those of `--from`.
    is_earlier: bool,
    /// The checked objects that were sent so far.
    seen: BTreeSet<Key>,
}

impl Checker {
    pub(super) async fn start(options: CheckOptions, checked: &Checked) -> Result<Self, TestError> {
        let mut config = TestConfig {
            // They give a namespace its service account, and keep the usage of quotas.
            controllers: vec!["service_account".into(), "resource_quota".into()],
            origin: options.origin.clone(),
            only_checks: true,
            ..TestConfig::default()
        };
        match checked {
            Checked::Manifests(_) => config.rules = RuleSet::Kubernetes,
            Checked::Directory(_) => config.disabled_plugins.clear(),
        }
        if options.origin.is_none() {
            // Only the real cluster knows whether its storage classes can expand a volume.
            config.disabled_plugins.push(persistent_volume_claim_resize::PLUGIN.name.into());
        }
        let cluster = TestCluster::start(config).await.map_err(|error| {
            let next = "check the loopback interface, and the limit on open files";
            TestError::failed(format!("cannot start the API server: {error}"), next)
        })?;

        let mut report = CheckReport::default();
        report.skipped.extend(options.origin.iter().flat_map(|origin| origin.omissions()));
        let recording = options.origin.as_ref().and_then(|origin| origin.view.recording());
        Ok(Self { options, recording, cluster, report, is_earlier: true, seen: BTreeSet::new() })
    }

    pub(super) async fn check(
        mut self,
        earlier: &[Manifest],
        checked: &Checked,
    ) -> Result<CheckReport, TestError> {
        self.deploy(earlier).await?;
        self.is_earlier = false;
        match checked {
            Checked::Manifests(manifests) => {
                self.deploy(&manifests.objects).await?;
                for malformed in &manifests.malformed {
                    self.report.add_malformed(malformed);
                }
            }
            Checked::Directory(directory) => {
                Box::pin(folder::apply(&self.cluster, directory, &mut self.report)).await?;
            }
        }

        let view = self.cluster.member.view();
        let servers = external::servers(&view).into_iter().map(|(_, server)| server);
        for server in servers.filter(|server| server.role != Role::Cloud) {
            self.skip(&server);
        }
        self.report.sort();
        Ok(self.report)
    }

    async fn deploy(&mut self, manifests: &[Manifest]) -> Result<(), TestError> {
        for stage in Stage::ALL {
            let of_stage = || manifests.iter().filter(move |manifest| Stage::of(manifest) == stage);
            for manifest in of_stage() {
                Box::pin(self.deploy_object(manifest)).await;
            }
            if stage == Stage::Foundation {
                for manifest in of_stage() {
                    self.await_definition(manifest).await?;
                }
            }
            let is_binding =
                |manifest: &Manifest| text(&manifest.value, "kind").ends_with("Binding");
            if stage == Stage::Policies && !self.is_earlier && of_stage().any(is_binding) {
                self.report.skipped.insert(
                    "The admission policies in these files were not applied to the other objects. \
                     Name them with --from for that."
                        .into(),
                );
            }
        }
        Ok(())
    }

    async fn deploy_object(&mut self, manifest: &Manifest) {
        let Some(kind) = self.kind_of(manifest) else { return };
        self.report.objects += usize::from(!self.is_earlier);
        if !self.is_earlier && lacks_separator(manifest) {
            return self.refuse(manifest, FieldMessage::new("kind", MISSING_SEPARATOR));
        }
        if !kind.stored() {
            let message = "a cluster stores no objects of this kind, so they cannot be applied; \
                           leave it out, and use kubectl create";
            return self.refuse(manifest, FieldMessage::new("kind", message));
        }
        let (mut object, undecodable) = self.decode(manifest, &kind);
        let Some(namespace) = self.provide_namespace(manifest, &kind, &object).await else {
            return;
        };
        let key = Key::new(&kind.resource, &namespace, AnyObject::new(&object).metadata().name());
        if !self.is_earlier && !key.name.is_empty() && !self.seen.insert(key.clone()) {
            let message = "the files have this object twice, so this one replaces the other";
            self.warn(manifest, FieldMessage::new("metadata.name", message));
        }

        let existing = self.cluster.member.view().get_key(&key).cloned();
        let reply = self.write(&kind, &namespace, existing.as_ref(), &mut object).await;
        let is_too_costly = reply.warnings.iter().any(|warning| warning.ends_with(TOO_COSTLY));
        self.report.unchecked += usize::from(is_too_costly && !self.is_earlier);
        for warning in reply.warnings {
            self.warn(manifest, FieldMessage::of_warning(warning));
        }
        if let Some(status) = reply.refusal {
            // A value that could not be decoded has its error already, and was replaced.
            let mut messages = FieldMessage::of_status(&status);
            messages.retain(|about| !undecodable.iter().any(|field| contains(field, &about.field)));
            for about in messages {
                self.refuse(manifest, about);
            }
            return;
        }

        let stored = self.cluster.member.view().get_key(&key).cloned();
        let has_changed = stored.as_ref().map(|stored| stored.facet.generation)
            != existing.map(|existing| existing.facet.generation);
        if self.is_earlier {
            self.bind_claim(&kind, stored.as_deref()).await;
        } else if has_changed && undecodable.is_empty() {
            Box::pin(self.check_pod(manifest, &kind, stored.as_deref())).await;
        }
    }

    /// Returns the served kind of an object, or reports that there is none.
    fn kind_of(&mut self, manifest: &Manifest) -> Option<Arc<Kind>> {
        let version = text(&manifest.value, "apiVersion");
        let name = text(&manifest.value, "kind");
        let kinds = self.cluster.kinds();
        let known = kinds.by_api_version(version, name);
        let view = self.cluster.member.view();
        let origin = self.options.origin.as_ref().map(|origin| &origin.view);
        let is_remote =
            [Some(&*view), origin].into_iter().flatten().any(|view| is_remote(view, version));
        if is_remote && known.is_none_or(|kind| kind.custom()) {
            self.skip_kind(manifest, "another server has its rules");
            return None;
        }
        if let Some(kind) = known {
            let definition = view.get(DEFINITIONS, "", &kind.resource);
            if definition.is_some_and(|made| made.facet.label(recorder::MADE_LABEL).is_some()) {
                self.skip_kind(
                    manifest,
                    "the recording lacks its schema, so only its metadata was checked",
                );
            }
            return Some(kind.clone());
        }

        let group = version.split_once('/').map_or("", |(group, _)| group);
        // A definition needs a dot in its group.
        let is_built_in = !group.contains('.')
            || kinds.iter().any(|kind| !kind.custom() && &*kind.group == group);
        let is_meant = |kind: &&Arc<Kind>| {
            kind.kind.eq_ignore_ascii_case(name)
                && if is_built_in { !kind.custom() } else { &*kind.group == group }
        };
        let advice = match kinds.iter().find(is_meant) {
            Some(meant) => format!("the server has {} in {}", meant.kind, meant.api_version()),
            None if is_built_in => "check its spelling".into(),
            None if self.options.ignores_unknown_kinds => {
                self.skip_kind(manifest, "its definition is missing");
                return None;
            }
            None => "name its definition with --from, or add --ignore-unknown-kinds".into(),
        };
        self.report.objects += usize::from(!self.is_earlier);
        let message = format!("no matches for kind {name:?} in version {version:?}; {advice}");
        self.refuse(manifest, FieldMessage::new("apiVersion", message));
        None
    }

    /// Reports all fields that are unknown or have a wrong type, whereas the server would stop at
    /// the first. Returns the object without them, and the paths of those with a wrong type.
    fn decode(&mut self, manifest: &Manifest, kind: &Kind) -> (Value, Vec<String>) {
        let mut object = manifest.value.clone();
        let (unknown, mismatches) = api::schema::read_all_fields(kind, &mut object);
        remove_server_fields(&mut object);

        for field in &manifest.duplicates {
            self.warn(manifest, FieldMessage::new(field, duplicate_warning(field)));
        }
        if !self.is_earlier {
            for field in &unknown {
                let message = format!(
                    "unknown field {field:?}; kubectl refuses it, and --manifests-dir drops it"
                );
                self.refuse(manifest, FieldMessage::new(field, message));
            }
            for mismatch in &mismatches {
                self.refuse(manifest, FieldMessage::new(&mismatch.path, &*mismatch.message));
            }
        }
        (object, mismatches.into_iter().map(|mismatch| mismatch.path).collect())
    }

    /// Returns the namespace of an object. Manifests seldom have their own namespace, so a missing
    /// one is created, unless the origin shows that the real cluster lacks it.
    async fn provide_namespace(
        &mut self,
        manifest: &Manifest,
        kind: &Kind,
        object: &Value,
    ) -> Option<String> {
        let name = match AnyObject::new(object).metadata().namespace() {
            _ if !kind.namespaced => return Some(String::new()),
            "" => self.options.namespace.clone(),
            name => name.to_owned(),
        };
        if self.cluster.member.view().get(Namespace::RESOURCE, "", &name).is_some() {
            return Some(name);
        }

        let created =
            self.create_built_in(Namespace::RESOURCE, &json!({"metadata": {"name": name}})).await;
        let about = |message: &str| FieldMessage::new("metadata.namespace", message);
        if let Some(status) = created.refusal {
            self.refuse(manifest, about(text(&status, "message")));
            return None;
        }
        let knows_all = match &self.recording {
            Some(recording) => {
                recording.namespace.is_none() && recording.resources.contains(Namespace::RESOURCE)
            }
            None => self.options.origin.is_some(),
        };
        if knows_all && !self.is_earlier {
            self.refuse(manifest, about(&format!("namespaces {name:?} not found")));
        } else if name != self.options.namespace || self.recording.is_some() {
            let sentence = format!("The namespace {name} is assumed to exist, without limits.");
            self.report.skipped.insert(sentence);
        }
        Some(name)
    }

    async fn create_built_in(&self, resource: &str, object: &Value) -> Reply {
        let kinds = self.cluster.kinds();
        let kind = kinds.by_resource(resource).expect("the kind is built in");
        Collection { cluster: &self.cluster, kind, namespace: "" }.create(object).await
    }

    /// Creates the object, or updates the existing one.
    async fn write(
        &mut self,
        kind: &Kind,
        namespace: &str,
        existing: Option<&Arc<Object>>,
        object: &mut Value,
    ) -> Reply {
        let converts =
            &*kind.resource == DEFINITIONS && object["spec"]["conversion"]["strategy"] == "Webhook";
        if converts {
            let name = AnyObject::new(object).metadata().name().to_owned();
            self.skip(&External { role: Role::ConversionWebhook, name });
        }
        let lacks_values = existing.is_some_and(|existing| self.lacks_values(existing));
        let collection = Collection { cluster: &self.cluster, kind, namespace };
        if converts || lacks_values {
            // The server looks for the name last, so a conflict means that all else is valid.
            let tried = collection.try_create(object).await;
            if tried.refusal.as_ref().is_some_and(|status| status["code"] != 409) {
                return tried;
            }
        }
        if converts {
            outline::remove_conversion_webhook(object);
        }

        let Some(existing) = existing else { return collection.create(object).await };
        let reply = collection.update(existing, object).await;
        if lacks_values && reply.refusal.is_some() {
            return concealed::keep_certain_errors(collection, existing, object, reply).await;
        }
        reply
    }

    /// Whether the origin has only hashes, or nothing, for some values of this object.
    fn lacks_values(&self, existing: &Object) -> bool {
        let Some(origin) = &self.options.origin else { return false };
        let Some(original) = origin.view.get_key(&existing.key) else { return false };
        let is_hidden_secret = &*existing.key.resource == Secret::RESOURCE
            && (self.recording.is_some() || origin.keys.keys.open(original).is_err());
        is_hidden_secret || original.mentions(&[], CONCEALED)
    }

    /// Waits until the kind of a new definition is served, or reports why it never will be.
    async fn await_definition(&mut self, manifest: &Manifest) -> Result<(), TestError> {
        let name = AnyObject::new(&manifest.value).metadata().name();
        if let Some(conflict) = definitions::await_names(&self.cluster, name).await? {
            let message = format!("its kind would not be served: {conflict}");
            self.warn(manifest, FieldMessage::new("spec.names", message));
        }
        Ok(())
    }

    /// A claim that was deployed earlier has its volume by now, and only such a one may grow.
    async fn bind_claim(&self, kind: &Kind, stored: Option<&Object>) {
        let Some(claim) = stored.filter(|_| &*kind.resource == PersistentVolumeClaim::RESOURCE)
        else {
            return;
        };
        let size = PersistentVolumeClaim::FIELD.spec().resources().requests().decode(claim);
        let claims = Collection { cluster: &self.cluster, kind, namespace: &claim.key.namespace };
        // If a policy refuses this, the error of a later expansion says that the claim is unbound.
        claims.set_status(&claim.key.name, json!({"phase": "Bound", "capacity": size})).await;
    }

    /// The server accepts a workload whose pods it would refuse, so this gives only warnings.
    async fn check_pod(&mut self, manifest: &Manifest, kind: &Kind, stored: Option<&Object>) {
        let Some(stored) = stored else { return };
        let Some(pod) = pod_of(kind, &stored.value()) else { return };
        let kinds = self.cluster.kinds();
        let kind = kinds.by_resource(Pod::RESOURCE).expect("the kind is built in");
        let pods = Collection { cluster: &self.cluster, kind, namespace: &stored.key.namespace };
        let Some(status) = pods.try_create(&pod).await.refusal else { return };
        for about in FieldMessage::of_status(&status) {
            let message = format!("its pods would be refused: {}", about.message);
            self.warn(manifest, FieldMessage::new("spec.template", message));
        }
    }

    /// Reports an error. For an earlier object it is a warning, because nobody can correct that.
    fn refuse(&mut self, manifest: &Manifest, mut about: FieldMessage) {
        if self.is_earlier {
            about.message = format!("this earlier object is left out: {}", about.message);
        }
        let severity = if self.is_earlier { Severity::Warning } else { Severity::Error };
        self.report.add(manifest, severity, about);
    }

    fn warn(&mut self, manifest: &Manifest, about: FieldMessage) {
        if !self.is_earlier {
            self.report.add(manifest, Severity::Warning, about);
        }
    }

    fn skip(&mut self, server: &External) {
        self.report.skipped.insert(format!("Skipping {server}."));
    }

    fn skip_kind(&mut self, manifest: &Manifest, reason: &str) {
        let is_excused = self.is_earlier || self.options.ignores_unknown_kinds;
        self.report.unchecked += usize::from(!is_excused);
        let [version, kind] = ["apiVersion", "kind"].map(|field| text(&manifest.value, field));
        self.report.skipped.insert(format!("Skipping the kind {kind} of {version}: {reason}."));
    }
}

/// Whether an aggregated server has this API version.
fn is_remote(view: &View, api_version: &str) -> bool {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let service = view.get(APIService::RESOURCE, "", &format!("{version}.{group}"));
    service.is_some_and(|service| APIService::FIELD.spec().service().decode(service).is_object())
}

/// Whether the field at `inner` is the one at `outer`, or a part of it.
fn contains(outer: &str, inner: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Returns a pod like those that the controller of a workload would create.
fn pod_of(kind: &Kind, workload: &Value) -> Option<Value> {
    let mut pod = api::kinds::pod_template(kind, workload)?.clone();
    if workload["spec"]["replicas"] == 0 {
        return None;
    }
    let name = AnyObject::new(workload).metadata().name();
    for field in ["name", "namespace"] {
        unset(&mut pod, &["metadata", field]);
    }
    set(&mut pod, &["metadata", "generateName"], format!("{name}-"));
    if &*kind.resource == StatefulSet::RESOURCE {
        let claims = StatefulSet::new(workload).spec().volume_claim_templates();
        let claims = Vec::from_iter(claims.iter().map(|claim| claim.metadata().name()));
        let mut volumes = items(at(&pod, "spec"), "volumes").to_vec();
        volumes.retain(|volume| !claims.contains(&text(volume, "name")));
        let volume = |claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}});
        volumes.extend(claims.iter().map(volume));
        set(&mut pod, &["spec", "volumes"], volumes);
    }
    Some(pod)
}
