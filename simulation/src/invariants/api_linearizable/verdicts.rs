//! Judges the answers that return no stored version: refusals, deletions, dry runs, decisions on
//! access, and moments of the past.
//!
//! Each of them states something about the cluster, such as "this object has another uid". The
//! statement must be true at one revision that was current between request and response. A status
//! of 500 or more states nothing, so it is always allowed.
use super::versions::{ObjectVersions, deleted, dry, revision};
use crate::evidence::Evidence;
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::workloads::{ACCOUNT_PARAMETER, VERBS_NAMESPACE};
use api::as_of::AsOf;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;

/// One call, and what the log says about its time.
pub(super) struct Verdict<'a> {
    pub call: &'a ApiCall,
    pub evidence: &'a Evidence,
    pub versions: &'a ObjectVersions<'a>,
    /// The oldest and the newest revision that may have been current during the call.
    pub window: (u64, u64),
}

impl Verdict<'_> {
    pub(super) fn check(&self) -> Result<(), String> {
        let call = self.call;
        if let Some(account) = call.parameter(ACCOUNT_PARAMETER) {
            return self.check_access(account);
        }
        // The debugger takes its moments from the body of a POST, which is not recorded.
        if call.code == 410 && call.method == "GET" {
            return self.check_expired();
        }
        if let Some(rest) = call.path.strip_prefix("/asof/") {
            let moment = rest.split('/').next().and_then(AsOf::parse);
            return moment.map_or(Ok(()), |moment| self.check_moment(&moment));
        }

        let Some(key) = target_of(call) else { return Ok(()) };
        let named = &call.answer["details"];
        match (call.method.as_str(), call.code) {
            (_, 404) if named["kind"] == "namespaces" && named["name"] == *key.namespace => {
                self.require_absent(&Key::new("namespaces", "", &key.namespace))
            }
            (_, 404) if named["name"] == *key.name => self.require_absent(&key),
            (_, 409) if blames_the_version(call) => self.check_conflict(&key),
            (_, 403 | 422) => self.check_invalid_or_forbidden(&key),
            ("POST", 429) if message(call).contains("disruption budget") => {
                self.require_present(&key)
            }
            ("POST", 201) if call.path.contains("/eviction") => self.require_present(&key),
            (_, 201) if dry(&call.path) => self.require_absent(&key),
            (_, 200 | 202) if dry(&call.path) => self.require_present(&key),
            ("DELETE", 200 | 202) => self.check_deletion(&key),
            ("PUT" | "PATCH", 200) => self.check_update(&key),
            _ => Ok(()),
        }
    }

    fn require_absent(&self, key: &Key) -> Result<(), String> {
        self.versions.check_state(key, self.window, |state| state.is_none_or(deleted), "absent")
    }

    fn require_present(&self, key: &Key) -> Result<(), String> {
        self.versions.check_state(key, self.window, |state| !state.is_none_or(deleted), "there")
    }

    /// Judges the refusals of validation and admission that blame a stored object. The texts are
    /// those of Kubernetes, whose `Status` has no other field for them.
    fn check_invalid_or_forbidden(&self, key: &Key) -> Result<(), String> {
        let message = message(self.call);
        if message.contains("when `immutable` is set") {
            return self.require(key, "immutable", |object| object.value()["immutable"] == true);
        }
        if message.contains("no new finalizers can be added") {
            return self.require(key, "terminating", |object| object.facet.deleting.is_some());
        }
        if message.contains("because it is being terminated") {
            let namespace = Key::new("namespaces", "", &key.namespace);
            return self
                .require(&namespace, "terminating", |object| object.facet.deleting.is_some());
        }
        let quota =
            message.split_once("exceeded quota: ").and_then(|(_, rest)| rest.split_once(','));
        match quota {
            Some((name, _)) => {
                self.require_present(&Key::new("resourcequotas", &key.namespace, name))
            }
            None => Ok(()),
        }
    }

    /// The object existed, and had the property that `description` names.
    fn require(
        &self,
        key: &Key,
        description: &str,
        has_property: impl Fn(&Object) -> bool,
    ) -> Result<(), String> {
        let holds = |event: &WatchEvent| !deleted(event) && has_property(&event.object);
        self.versions.check_state(key, self.window, |state| state.is_some_and(holds), description)
    }

    /// An update with preconditions, also of a subresource, has found a version that meets them.
    fn check_update(&self, key: &Key) -> Result<(), String> {
        let expected = &self.call.preconditions;
        if expected.uid.is_none() && expected.revision.is_none() {
            return Ok(());
        }
        self.require(key, "as the preconditions say", |object| expected.hold_for(object))
    }

    /// A conflict is right if the object differed from the preconditions, or changed meanwhile.
    fn check_conflict(&self, key: &Key) -> Result<(), String> {
        let expected = &self.call.preconditions;
        let conflicts = |event: &WatchEvent| {
            event.revision.0 > self.window.0
                || expected.revision.is_some_and(|revision| revision != event.revision.0)
                || expected.uid.as_ref().is_some_and(|uid| *uid != event.object.uid.to_string())
        };
        let description = "different from the request's preconditions";
        self.versions.check_state(
            key,
            self.window,
            |state| state.is_some_and(conflicts),
            description,
        )
    }

    /// The object was removed during the call, or it was terminating. The version that the
    /// deletion has found must meet the preconditions.
    fn check_deletion(&self, key: &Key) -> Result<(), String> {
        let expected = &self.call.preconditions;
        let is_expected = |object: &Object| expected.hold_for(object);
        let is_deleted = |event: &WatchEvent| {
            let was_expected = event.before.as_deref().is_none_or(is_expected);
            if deleted(event) {
                event.revision.0 > self.window.0 && was_expected
            } else {
                event.object.facet.deleting.is_some()
                    && (was_expected || is_expected(&event.object))
            }
        };
        self.versions.check_state(
            key,
            self.window,
            |state| state.is_some_and(is_deleted),
            "deleted under the request's preconditions",
        )
    }

    /// The workload `second-opinions` gives a service account its rights by one RoleBinding of the
    /// same name, and never uses that name again.
    fn check_access(&self, name: &str) -> Result<(), String> {
        let account = Key::new("serviceaccounts", VERBS_NAMESPACE, name);
        let binding = Key::new("rolebindings.rbac.authorization.k8s.io", VERBS_NAMESPACE, name);
        let answer = &self.call.answer;
        let is_denied = self.call.code == 401 || answer["status"]["error"].is_string();
        if is_denied && self.evidence.tokens_may_expire {
            return Ok(());
        }
        match (self.call.code, answer["kind"].as_str().unwrap_or_default()) {
            (401 | 404, _) => self.require_absent(&account),
            (403, _) => self.require_absent(&binding),
            (200, _) | (201, "Lease") => {
                self.require_present(&account).and(self.require_present(&binding))
            }
            (201, "TokenRequest") => self.require_present(&account),
            (201, "TokenReview") if answer["status"]["authenticated"] == true => {
                self.require_present(&account)
            }
            (201, "TokenReview") => self.require_absent(&account),
            (201, _) if answer["status"]["allowed"] == true => self.require_present(&binding),
            (201, _) => self.require_absent(&binding),
            (429 | 500.., _) => Ok(()),
            _ => Err(format!("this answer decides nothing about access: {answer}")),
        }
    }

    /// Clients use a continue token at once, and ask only for moments of their own run.
    fn check_expired(&self) -> Result<(), String> {
        let evidence = self.evidence;
        let lacks_history = evidence.watches_may_expire || evidence.members.reference.begun.1 > 0;
        // Old Secrets expire with their key, and a restricted user may not read all of the past.
        let is_withheld = self.call.path.contains("/secrets") || !self.call.by.is_empty();
        if lacks_history || is_withheld || evidence.clocks_were_wrong {
            return Ok(());
        }
        Err("nothing has expired, because all members keep the whole log".into())
    }

    fn check_moment(&self, moment: &AsOf) -> Result<(), String> {
        let floor = self.window.0;
        match (moment, self.call.code) {
            (AsOf::Revision(asked), 400) if *asked <= floor && self.call.method == "GET" => {
                Err(format!("this is not the future: a client had already seen {floor}"))
            }
            // After the log's time was set back, a time can name two revisions.
            (AsOf::At(time), 200) if !self.evidence.clocks_were_wrong => {
                let mut events = self.evidence.members.reference.events.iter();
                let Some(last) = events.rfind(|event| event.time.0 <= *time) else { return Ok(()) };
                // An entry has its time before it is committed, so a recent moment may lack it.
                let expected = last.revision.0.min(floor)..=last.revision.0;
                match revision(&self.call.answer) {
                    returned if expected.contains(&returned) => Ok(()),
                    returned => Err(format!("that time has revision {expected:?}, not {returned}")),
                }
            }
            _ => Ok(()),
        }
    }
}

/// The object that a call reads or writes, also through a subresource.
fn target_of(call: &ApiCall) -> Option<Key> {
    let path = call.path.split('?').next()?;
    let subresources = ["/status", "/scale", "/eviction", "/binding", "/token"];
    let parent = subresources.into_iter().find_map(|suffix| path.strip_suffix(suffix));
    match parse_path(parent.unwrap_or(path)) {
        PathTarget::One(key) => Some(key),
        PathTarget::All { resource, namespace } if call.method == "POST" => {
            Some(Key::new(&resource, &namespace.unwrap_or_default(), call.name.as_ref()?))
        }
        _ => None,
    }
}

fn message(call: &ApiCall) -> &str {
    call.answer["message"].as_str().unwrap_or_default()
}

/// Whether a 409 is about the object's uid or version. Conflicts of field managers have the same
/// reason, and the invariant `field_ownership` judges them.
fn blames_the_version(call: &ApiCall) -> bool {
    let message = message(call);
    call.method != "POST"
        && (message.contains("the object has been modified") || message.contains("precondition"))
}
