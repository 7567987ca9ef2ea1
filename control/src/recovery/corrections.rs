//! What must not go back when a cluster is recovered at an earlier moment: the exclusion of a node,
//! the use of a join token, the loss of a Secret's key, and the deletion of a volume's directory.
use api::kinds::core::node::JOIN_ANNOTATION;
use api::kinds::core::persistent_volume::RESTORED;
use api::typed::core_v1::{
    Node, PersistentVolume, PersistentVolumeClaim, Pod, Secret, ServiceAccount,
};
use api::volume_binding::local_path;
use apiserver::authentication::agent::AgentCertificate;
use apiserver::encryption::key::is_exempt;
use apiserver::encryption::sealed_with;
use apiserver::encryption::state::EncryptionState;
use controllers::framework::writes::{remove, replace};
use model::command::{Change, Condition, Write};
use model::object::Object;
use serde::Serialize;
use store::view::View;

/// The writes, and what the operator must know about them.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Corrections {
    /// The nodes that were deleted since the moment. They stay deleted.
    pub shut_out_nodes: Vec<String>,
    /// `namespace/name` of the Secrets whose key was forgotten, and that get their newest version.
    pub newer_secrets: Vec<String>,
    /// The number of such Secrets that have no newer version. They cannot be read.
    pub secrets: u64,
    /// `namespace/name` of the claims whose volumes were deleted or recycled since the moment.
    pub claims: Vec<String>,
    /// The roles, bindings, accounts and tokens that go back, and may give revoked access again.
    pub access: Vec<String>,
    /// The deleted pods and Secrets that come back. A token that is bound to one is valid again.
    pub bound_tokens: Vec<String>,
    #[serde(skip)]
    pub(super) writes: Vec<Write>,
}

impl Corrections {
    /// Finds the corrections. `view` is the recovered state, and `newest` that at the end of the
    /// log.
    pub(super) fn new(view: &View, newest: &View) -> Self {
        let mut corrections = Self::default();
        let keys = EncryptionState::of(newest).keys;
        let is_unreadable = |secret: &Object| {
            sealed_with(&secret.bytes).is_some_and(|id| keys.iter().all(|key| key.id != id))
        };
        let later = |old: &Object| {
            newest.get_key(&old.key).filter(|new| new.uid == old.uid).map(|new| &**new)
        };
        let changed = |resource| {
            view.list(resource, None).filter(|old| newest.get_key(&old.key) != Some(old))
        };

        for node in changed(Node::RESOURCE) {
            corrections.node(node, later(node));
        }
        for volume in changed(PersistentVolume::RESOURCE) {
            corrections.volume(view, volume, later(volume));
        }
        for secret in changed(Secret::RESOURCE).filter(|secret| is_unreadable(secret)) {
            corrections.secret(secret, later(secret));
        }
        for (old, new) in view.diff(newest) {
            corrections.credential(old.map(AsRef::as_ref), new.map(AsRef::as_ref));
        }
        corrections
    }

    /// Keeps a join token as it is now, and lists other objects whose return may give access again.
    fn credential(&mut self, old: Option<&Object>, new: Option<&Object>) {
        let Some(object) = old.or(new) else { return };
        let key = object.key.clone();
        if &*key.resource == Secret::RESOURCE && is_exempt(&key, &object.bytes) {
            // A join token keeps its newest state, so that it admits no second machine.
            let condition = if old.is_some() { Condition::Exists } else { Condition::Absent };
            let change = new.map_or(Change::Delete, |new| Change::Put(new.body()));
            return self.writes.push(Write { key, condition, change });
        }
        if old.is_none() {
            return;
        }
        let is_deleted =
            new.is_none_or(|new| new.uid != object.uid || new.facet.deleting.is_some());
        let is_deleted_account = is_deleted && &*key.resource == ServiceAccount::RESOURCE;
        if is_deleted_account || debugger::undo::gives_access(&key, &object.value()) {
            self.access.push(key.to_string());
        } else if is_deleted && [Pod::RESOURCE, Secret::RESOURCE].contains(&&*key.resource) {
            self.bound_tokens.push(key.to_string());
        }
    }

    /// Keeps a deleted Node deleted, and leaves any other with the machine that has it now.
    fn node(&mut self, old: &Object, new: Option<&Object>) {
        match new.filter(|new| new.facet.deleting.is_none()) {
            None => {
                self.shut_out_nodes.push(old.key.name.to_string());
                self.writes.push(remove(old));
            }
            Some(new) => {
                if let Some(join) = AgentCertificate::for_node(new).join {
                    self.annotate(old, JOIN_ANNOTATION, &join);
                }
            }
        }
    }

    /// Gives a Secret whose key is forgotten its newest version, or counts it if there is none.
    fn secret(&mut self, old: &Object, new: Option<&Object>) {
        let Some(new) = new else { return self.secrets += 1 };
        self.newer_secrets.push(format!("{}/{}", old.key.namespace, old.key.name));
        let key = old.key.clone();
        let change = Change::Put(new.body());
        self.writes.push(Write { key, condition: Condition::Exists, change });
    }

    /// Lists a claim that returns although its volume was deleted or given to another claim.
    fn volume(&mut self, view: &View, old: &Object, new: Option<&Object>) {
        let before = old.value();
        let after = new.map(Object::value).unwrap_or_default();
        let [claim, later] =
            [&before, &after].map(|volume| PersistentVolume::new(volume).spec().claim_ref());
        let exists = view
            .get(PersistentVolumeClaim::RESOURCE, claim.namespace(), claim.name())
            .is_some_and(|object| object.uid.to_string() == claim.uid());
        if !exists || claim.uid() == later.uid() {
            return;
        }
        self.claims.push(format!("{}/{}", claim.namespace(), claim.name()));
        // The node then keeps the deleted directory until a pod needs it.
        if let Some(node) = local_path::node_of(&before) {
            self.annotate(old, RESTORED, node);
        }
    }

    fn annotate(&mut self, object: &Object, name: &str, text: &str) {
        let mut value = object.value();
        Node::FIELD.metadata().annotations().insert(&mut value, name, text);
        // This fails only for an object of the largest size.
        self.writes.extend(replace(object, &value).ok().flatten());
    }
}
