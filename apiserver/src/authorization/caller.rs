//! What a user may learn from the debugger: the objects that they may read today, in the namespaces
//! whose past they may read.
use crate::authorization::authorize_at;
use crate::authorizers::rbac::ReadableNames;
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::history::GROUP;
use api::typed::core_v1::Namespace;
use api::user::{MASTERS, UserInfo};
use debugger::past::{ReadAccess, SECRET_RESTORES};
use model::object::Object;
use model::revision::Revision;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::History;
use store::history::query::{ChangeQuery, Scope};
use store::view::View;

/// The resource on which `get` allows reading the past.
pub(super) const MOMENTS: &str = "moments";

/// The rights of one request. RBAC is asked once for each namespace and resource, because an answer
/// may examine many thousands of objects.
pub struct CallerAccess<'a> {
    state: &'a ServerState,
    user: &'a UserInfo,
    history: &'a History,
    present: &'a View,
    /// By namespace and resource.
    names: RefCell<BTreeMap<(Arc<str>, Arc<str>), ReadableNames>>,
    /// By namespace, a revision after which no earlier namespace of the same name existed.
    predecessors: RefCell<BTreeMap<Arc<str>, Revision>>,
}

impl<'a> CallerAccess<'a> {
    #[must_use]
    pub fn new(
        state: &'a ServerState,
        user: &'a UserInfo,
        history: &'a History,
        present: &'a View,
    ) -> Self {
        let names = Default::default();
        let predecessors = Default::default();
        Self { state, user, history, present, names, predecessors }
    }

    /// Whether the user may read the object and the past, by the bindings of `namespace` and those
    /// of the cluster.
    fn allows(&self, namespace: Arc<str>, object: &Object) -> bool {
        let mut names = self.names.borrow_mut();
        let names = names.entry((namespace, object.key.resource.clone()));
        let names = names.or_insert_with_key(|(namespace, resource)| {
            if !self.has_right("get", MOMENTS, namespace) {
                return ReadableNames::Only(BTreeSet::new());
            }
            let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
            // With `present`, a long answer would move the shared index of roles back.
            let view = self.state.member().view();
            self.state.rbac.readable_names(&view, self.user, namespace, (group, resource))
        });
        match names {
            ReadableNames::All => true,
            ReadableNames::Only(names) => names.contains(&*object.key.name),
        }
    }

    /// Whether the user has `verb` on a resource of `history.rutter.dev`.
    fn has_right(&self, verb: &str, resource: &str, namespace: &str) -> bool {
        let attributes = AuthorizationAttributes {
            verb,
            group: GROUP,
            resource,
            namespace,
            ..Default::default()
        };
        authorize_at(self.state, &self.state.member().view(), self.user, &attributes).is_ok()
    }

    /// Whether this version was written in the present namespace of that name. Revisions decide,
    /// because the log's time can be set back.
    fn is_of_present(&self, name: &Arc<str>, object: &Object) -> bool {
        let Some(namespace) = self.present.get(Namespace::RESOURCE, "", name) else { return false };
        let is_current = |now: &Arc<Object>| now.revision == object.revision;
        if object.revision >= namespace.revision
            || self.present.get_key(&object.key).is_some_and(is_current)
        {
            return true;
        }

        let mut predecessors = self.predecessors.borrow_mut();
        let end = predecessors.entry(name.clone());
        let end = end.or_insert_with(|| end_of_predecessors(self.history, namespace, Revision(0)));
        object.revision > *end
    }
}

/// Returns a revision after which no earlier namespace with the name of `namespace` existed. A
/// deletion up to `after` is ignored.
pub(super) fn end_of_predecessors(
    history: &History,
    namespace: &Object,
    after: Revision,
) -> Revision {
    let query = ChangeQuery::newest(Scope::object(&namespace.key), 1);
    let query = ChangeQuery { after, through: namespace.revision, only_deletions: true, ..query };
    match history.search(&query, &|_| true) {
        // The deletion may be in a part that was not read.
        Ok(page) if page.damage.is_none() => {
            let deletion = page.items.first().map(|change| change.event.revision);
            deletion.or(page.unexamined).unwrap_or_default()
        }
        // The answer reads the same log, and reports an error.
        _ => namespace.revision,
    }
}

impl ReadAccess for CallerAccess<'_> {
    fn may_read(&self, object: &Object) -> bool {
        let key = &object.key;
        if self.user.in_group(MASTERS) {
            return true;
        }
        // The API does not serve these objects, so no role can grant them.
        if &*key.resource == model::cluster::RESOURCE {
            return false;
        }
        let own = if &*key.resource == Namespace::RESOURCE { &key.name } else { &key.namespace };
        self.allows("".into(), object)
            || !own.is_empty()
                && self.allows(own.clone(), object)
                && self.is_of_present(own, object)
    }

    fn may_read_all(&self) -> bool {
        let view = self.state.member().view();
        let names = self.state.rbac.readable_names(&view, self.user, "", ("*", "*"));
        self.user.in_group(MASTERS) || matches!(names, ReadableNames::All)
    }

    fn may_restore_any_secret(&self, namespace: &str) -> bool {
        self.has_right("create", SECRET_RESTORES, namespace)
    }

    fn unrecorded_accesses(&self) -> Vec<String> {
        self.state.config.accesses.unrecorded(self.state.member())
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        self.state.config.keys.open(object).ok()
    }
}
