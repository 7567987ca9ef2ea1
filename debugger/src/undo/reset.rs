//! Plans the return of all objects of the cluster to a moment.
//!
//! It compares two states, and reads no list of changes, so its cost does not grow with the number
//! of experiments since that moment. An object cannot come back while its namesake is being
//! deleted, so the client repeats the request until `status.remaining` is zero. These later rounds
//! leave alone what was made or edited after the reset began, so they never fight an operator.
//!
//! The files of volumes are not in the log. The client puts back those that it has saved.
use super::belongings::objects_in;
use super::conflicts::Search;
use super::consequences::{self, Guard};
use super::differences::{self, Reversion, is_changed_by_client};
use super::messages::{ResetSpec, Topic};
use super::plan::{Caller, Plan, RESET, Step};
use super::revival::{Purpose, Revival, open_present};
use super::version::Version;
use super::{access, kinds, secrets, volumes};
use crate::describe::short_name;
use crate::limits::{RESET_DELETIONS_MAX, SENTENCE_FIELDS_MAX};
use crate::moment;
use crate::past::Past;
use crate::scan::Scan;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::volume_binding::objects::CLAIMS;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};
use store::view::View;

/// Plans one round of a reset to the moment `at`.
///
/// # Errors
/// 403 unless the caller may read all objects, 400 for an invalid moment, and 410 for one that is
/// not retained.
pub(super) fn plan(
    past: Past<'_>,
    caller: Caller<'_>,
    at: &str,
    spec: &ResetSpec,
    is_late: &dyn Fn() -> bool,
) -> Result<Plan, Status> {
    if !past.access.may_read_all() {
        let message = "a reset concerns all objects, and you may not read all of them; ask an \
                       administrator, or use `rutter restore namespace/NAME --at`";
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    let moment = moment::resolve(past, caller.namespace, at)?;
    let began = spec.began.map_or(past.present.revision(), Revision);
    let all = Scope::default();
    let mut round = ResetRound {
        past,
        moment,
        began,
        then: past.view_at(moment, std::slice::from_ref(&all))?,
        start: past.view_at(began, std::slice::from_ref(&all))?,
        revival: Revival::new(past, Purpose::RestoreMoment, BTreeSet::new()),
        deletions: Vec::new(),
        terminating: Vec::new(),
        plan: Plan { note: RESET.into(), ..Plan::default() },
    };
    let claims = spec.saved_claims.iter().filter_map(|claim| claim.split_once('/'));
    round.plan.saved_claims = claims.map(|(space, name)| Key::new(CLAIMS, space, name)).collect();

    for present in objects_in(past.present, &all) {
        round.judge_present(present)?;
    }
    round.bring_back_missing()?;
    round.remark_on_files();
    if spec.remove_finalizers {
        round.remove_finalizers()?;
    }
    let mut plan = round.finish()?;
    secrets::check(past, caller.user, moment, &plan)?;

    if !plan.steps.is_empty() {
        let search = Search::new(past, caller.namespace, BTreeSet::new());
        let guard = Guard { search, period: Some([moment, began]) };
        consequences::add(past, guard, is_late, &mut plan)?;
        // All later work is meant to go, and the preview lists it.
        plan.status.conflicts.clear();
    }
    access::remark(past, &mut plan);
    Ok(plan)
}

struct ResetRound<'a> {
    past: Past<'a>,
    moment: Revision,
    began: Revision,
    /// The cluster at `moment`.
    then: View,
    /// The cluster at `began`.
    start: View,
    revival: Revival<'a>,
    deletions: Vec<Key>,
    /// The objects whose deletion has begun since `moment`.
    terminating: Vec<Arc<Object>>,
    plan: Plan,
}

impl ResetRound<'_> {
    fn judge_present(&mut self, present: &Arc<Object>) -> Result<(), Status> {
        if kinds::outlasts_reset(present) {
            return Ok(());
        }
        let key = &present.key;
        let earlier = self.then.get_key(key).cloned();
        let is_same = earlier.as_ref().is_some_and(|earlier| earlier.uid == present.uid);
        let earlier = earlier.filter(|earlier| earlier.facet.deleting.is_none());
        if present.facet.deleting.is_some() {
            if earlier.is_some() || !is_same {
                self.terminating.push(present.clone());
            }
            return Ok(());
        }
        if self.start.get_key(key).is_none_or(|first| first.uid != present.uid) {
            return Ok(());
        }

        // A later pod may have the environment of the experiment, even if its own spec is the same.
        if !is_same && kinds::is_pod_of_workload(present) {
            if !self.goes_with_namespace(key) && !self.uses_saved_claim(present) {
                self.deletions.push(key.clone());
            }
            return Ok(());
        }
        match earlier {
            // The claim was empty at the moment, and only a new one is empty again.
            Some(earlier) if kinds::is_unbound_claim(&earlier) && kinds::has_data(present) => {
                self.replace(key);
                Ok(())
            }
            Some(earlier) => self.judge_difference(&earlier, present),
            None => {
                if self.is_later_work(present)? {
                    self.deletions.push(key.clone());
                }
                Ok(())
            }
        }
    }

    /// Whether an object that did not exist at the moment needs a deletion of its own.
    fn is_later_work(&self, object: &Arc<Object>) -> Result<bool, Status> {
        let key = &object.key;
        if self.goes_with_namespace(key)
            || kinds::is_made_anew(object)
            || kinds::is_initial(key)
            || kinds::is_machine(key)
        {
            return Ok(false);
        }
        if kinds::has_controller(object) || &*key.resource == CLAIMS {
            return Ok(true);
        }

        // The cluster itself removes what it has made without an owner, such as the ingress proxy.
        let query = ChangeQuery::newest(Scope::object(key), usize::MAX);
        let query = ChangeQuery { after: self.moment, authors: Authors::Clients, ..query };
        let creates = |change: &RecordedChange| {
            change.event.before.is_none() && change.event.object.uid == object.uid
        };
        Ok(Scan::filtered(self.past, query, &creates).next().transpose()?.is_some())
    }

    fn judge_difference(
        &mut self,
        earlier: &Arc<Object>,
        present: &Arc<Object>,
    ) -> Result<(), Status> {
        let past = self.past;
        let key = &earlier.key;
        let is_same = earlier.uid == present.uid;
        let reversion = differences::judge(past, self.moment, [earlier, present])?;
        if matches!(reversion, Reversion::Needless)
            || !is_same && kinds::is_machine(key)
            || is_same && !is_changed_by_client(past, self.moment, present)?
            || present.revision > self.began && is_changed_by_client(past, self.began, present)?
        {
            return Ok(());
        }

        // A namesake may differ in any immutable field, such as a selector, so it is replaced.
        let needs_replacement = !is_same
            || matches!(reversion, Reversion::Impossible(_))
            || present.value_at(&["immutable"]) == true;
        if needs_replacement && kinds::is_replaceable(key) {
            self.replace(key);
        } else if let Reversion::Impossible(reason) = reversion {
            let message = format!("{} stays different: {reason}", self.name(key));
            self.plan.status.remark(Topic::Lost, message);
        } else if let Some(version) = Version::open_or_remark(past, earlier, &mut self.plan.status)
        {
            self.revival.add_alone(version)?;
        }
        Ok(())
    }

    /// The next round brings the object back.
    fn replace(&mut self, key: &Key) {
        self.deletions.push(key.clone());
        self.plan.status.remaining += 1;
        let message = format!("{} is deleted, and then made as it was", self.name(key));
        self.plan.status.remark(Topic::Note, message);
    }

    fn remark_on_files(&mut self) {
        for claim in self.then.list(CLAIMS, None) {
            if !kinds::has_data(claim) || claim.facet.deleting.is_some() {
                continue;
            }
            let name = self.name(&claim.key);
            if self.plan.saved_claims.contains(&claim.key) {
                let message = format!("{name} gets the files of that moment, and its pods restart");
                self.plan.status.remark(Topic::Data, message);
            } else {
                let message = format!("the earlier files of {name}: no mark has saved them");
                self.plan.status.remark(Topic::Lost, message);
            }
        }
    }

    fn bring_back_missing(&mut self) -> Result<(), Status> {
        let present = self.past.present;
        let terminating = self.terminating.iter();
        let closed = Vec::from_iter(terminating.filter_map(|object| kinds::content(&object.key)));
        let all = Scope::default();
        let missing = objects_in(&self.then, &all).filter(|object| {
            let key = &object.key;
            present.get_key(key).is_none()
                && !kinds::outlasts_reset(object)
                && !kinds::is_machine(key)
                && !closed.iter().any(|scope| scope.contains(key))
        });
        let root = Key::new("", "", "");
        self.revival.add_all(&root, missing.cloned().collect(), self.moment)
    }

    /// Lets go the objects that wait for an operator, which the reset may have deleted.
    fn remove_finalizers(&mut self) -> Result<(), Status> {
        for object in &self.terminating {
            let mut value = open_present(self.past, object)?.value;
            let all = AnyObject::new(&value).metadata().finalizers().as_slice().to_vec();
            let own = all.iter().filter(|name| name.as_str().is_some_and(kinds::is_own_finalizer));
            let own = Vec::from_iter(own.cloned());
            if own.len() < all.len() {
                AnyObject::FIELD.metadata().finalizers().set_items(&mut value, own);
                self.plan.steps.push(Step::Put(object.key.clone(), value));
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Plan, Status> {
        let names = self.terminating.iter().take(SENTENCE_FIELDS_MAX);
        let names = Vec::from_iter(names.map(|object| self.name(&object.key)));
        let time = moment::time_of(self.past, self.moment)?;
        let time = time.map(|time| format!(" of {}", time.rfc3339())).unwrap_or_default();

        let status = &mut self.plan.status;
        status.summary = format!("Reset the cluster to revision {}{time}", self.moment);
        status.at = Some(self.moment.0);
        status.awaited = names;
        status.remaining += self.terminating.len();
        status.remaining += self.deletions.len().saturating_sub(RESET_DELETIONS_MAX);
        let deletions = self.deletions.into_iter().take(RESET_DELETIONS_MAX);
        self.plan.steps.extend(deletions.map(Step::Delete));
        self.revival.finish(&mut self.plan)?;
        Ok(self.plan)
    }

    fn goes_with_namespace(&self, key: &Key) -> bool {
        !key.namespace.is_empty() && self.then.get(kinds::NAMESPACES, "", &key.namespace).is_none()
    }

    /// The client deletes such a pod after it has put back the claim's files.
    fn uses_saved_claim(&self, pod: &Object) -> bool {
        volumes::claims_of(pod).iter().any(|claim| self.plan.saved_claims.contains(claim))
    }

    fn name(&self, key: &Key) -> String {
        let name = short_name(self.past.kinds, key);
        if key.namespace.is_empty() { name } else { format!("{name} in {}", key.namespace) }
    }
}
