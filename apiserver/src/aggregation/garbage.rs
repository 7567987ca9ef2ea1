//! Collects garbage where an owner or a dependent is on an aggregated API server. The controller
//! `garbage` sees only the log. The leader lists these objects from time to time, and each of its
//! writes has the listed revision as a precondition. The same pass serves quotas and autoscalers.
use super::objects::{Collection, Item};
use super::{quotas, scales};
use crate::limits::{AGGREGATED_GARBAGE_PAUSE, OWNER_CHANGES_MAX};
use crate::server::ApiServer;
use api::status::Status;
use api::typed::AnyObject;
use api::typed::meta_v1::OwnerReference;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{ChangeQuery, Scope};
use store::view::View;

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// What an owner means for its dependent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnerState {
    /// It exists, or may exist.
    Live,
    /// It was deleted without its dependents.
    Orphaning,
    /// It waits for the deletion of its dependents.
    Waiting,
    Deleted,
}

/// One pass over all objects.
struct Sweep<'a> {
    server: &'a ApiServer,
    view: &'a View,
    collections: &'a [Collection],
    /// The aggregated objects, and the local ones with an owner of an aggregated kind, by uid.
    items: BTreeMap<String, Item>,
}

/// Runs while an aggregated API server may have content.
pub(super) async fn run(server: &ApiServer) {
    let mut pause = AGGREGATED_GARBAGE_PAUSE;
    let mut deleting = BTreeSet::new();
    while server.state().routes().with_content().next().is_some() {
        rt::sleep(pause).await;
        let began = rt::now();
        if server.state().member().leading().is_some() {
            Box::pin(sweep(server, &mut deleting)).await;
        }
        // Large servers get longer pauses.
        pause = AGGREGATED_GARBAGE_PAUSE.max(rt::now().since(began) * 5);
    }
}

/// `deleting` has the uids whose deletion the previous pass saw.
async fn sweep(server: &ApiServer, deleting: &mut BTreeSet<String>) {
    let state = server.state();
    let (served, mut is_complete) = Collection::all(state);
    if served.is_empty() {
        return;
    }
    let mut items = BTreeMap::new();
    // A server that is starting may answer 404 for everything, so only a listed resource counts.
    let mut collections = Vec::new();
    for collection in served {
        let before = state.member().view();
        match collection.list(state).await {
            Ok(listed) => {
                quotas::recount(server, &before, &collection, &listed).await;
                items.extend(listed.into_iter().map(Item::with_uid));
                collections.push(collection);
            }
            Err(status) => {
                tracing::debug!(error = status.message, "cannot search for garbage; will retry");
                is_complete = false;
            }
        }
    }
    // It is newer than the lists, so it has each local owner that they name.
    let Ok(view) = state.member().linearizable().await else { return };
    items
        .extend(Item::local_dependents(state, &view, &collections).into_iter().map(Item::with_uid));

    let sweep = Sweep { server, view: &view, collections: &collections, items };
    let references = sweep.items.values().flat_map(|item| item.metadata().owner_references());
    let owning: BTreeSet<_> =
        references.map(|one| (one.uid(), one.block_owner_deletion() == Some(true))).collect();
    let was_deleting = std::mem::take(deleting);
    for (uid, item) in &sweep.items {
        if item.metadata().deletion_timestamp().as_str().is_some() {
            deleting.insert(uid.clone());
        }
        let is_blocked = owning.contains(&(uid, true));
        let has_dependents = is_blocked || owning.contains(&(uid, false));
        let is_done = |finalizer: &str| match finalizer {
            // A list that has failed, or is older than the deletion, may lack dependents.
            ORPHAN => is_complete && was_deleting.contains(uid) && !has_dependents,
            FOREGROUND => !is_blocked,
            _ => false,
        };
        if let Err(status) = sweep.collect(item, is_done).await {
            tracing::debug!(error = status.message, "cannot collect an object; will retry");
        }
    }
    scales::sync(server, &state.member().view(), &collections).await;
}

impl Sweep<'_> {
    async fn collect(&self, item: &Item, is_done: impl Fn(&str) -> bool) -> Result<(), Status> {
        let metadata = item.metadata();
        let is_deleting = metadata.deletion_timestamp().as_str().is_some();
        if is_deleting && item.is_aggregated() && metadata.finalizers().iter().any(&is_done) {
            let left: Value = metadata.finalizers().iter().filter(|one| !is_done(one)).collect();
            return item.patch(self.server, "finalizers", left).await;
        }

        let mut owners = Vec::new();
        for reference in metadata.owner_references() {
            owners.push((reference, self.owner(metadata.namespace(), reference).await?));
        }
        let has = |wanted| owners.iter().any(|(_, state)| *state == wanted);
        if owners.iter().all(|(_, state)| *state == OwnerState::Live) {
            Ok(())
        } else if has(OwnerState::Live) || has(OwnerState::Orphaning) {
            let live = owners.iter().filter(|(_, state)| *state == OwnerState::Live);
            item.patch(
                self.server,
                "ownerReferences",
                live.map(|(one, _)| json!(one.json())).collect(),
            )
            .await
        } else if is_deleting {
            Ok(())
        } else {
            item.delete(self.server, has(OwnerState::Waiting)).await
        }
    }

    async fn owner(
        &self,
        namespace: &str,
        reference: OwnerReference<'_>,
    ) -> Result<OwnerState, Status> {
        if let Some(item) = self.items.get(reference.uid()) {
            return Ok(state_of(&item.object));
        }
        let state = self.server.state();
        if let Some(collection) = self.collections.iter().find(|one| one.has_kind_of(reference)) {
            let is_deleted = collection.lacks(state, namespace, reference).await?;
            return Ok(if is_deleted { OwnerState::Deleted } else { OwnerState::Live });
        }

        let kinds = state.kinds(self.view);
        let Some(kind) = kinds.by_api_version(reference.api_version(), reference.kind()) else {
            return Ok(OwnerState::Live);
        };
        let key = Key::new(
            &kind.resource,
            if kind.namespaced { namespace } else { "" },
            reference.name(),
        );
        match self.view.get_key(&key).filter(|owner| owner.uid.to_string() == reference.uid()) {
            Some(owner) if owner.facet.deleting.is_none() => Ok(OwnerState::Live),
            Some(owner) => Ok(state_of(&owner.value())),
            None => Ok(self
                .deleted_owner(key, reference.uid().into())
                .await
                .unwrap_or(OwnerState::Live)),
        }
    }

    /// A local owner does not wait for aggregated dependents, so its history shows whether they
    /// must stay. Returns `None` if that does not show its whole deletion.
    async fn deleted_owner(&self, key: Key, uid: String) -> Option<OwnerState> {
        let reading = self.server.state().member().read_history(move |history| {
            let query = ChangeQuery::newest(Scope::object(&key), OWNER_CHANGES_MAX);
            let page = history.readable_changes(&query).ok()?;
            // A damaged part may hide the finalizer, so the versions before it prove nothing.
            let is_newer_than_damage =
                |revision| page.damage.is_none_or(|damage| revision > damage.through);
            let versions = || {
                page.items
                    .iter()
                    .take_while(|change| is_newer_than_damage(change.event.revision))
                    .filter_map(|change| change.event.before.as_ref())
                    .filter(|one| one.uid.to_string() == uid)
            };
            if versions()
                .any(|one| one.facet.finalizers && state_of(&one.value()) == OwnerState::Orphaning)
            {
                return Some(OwnerState::Orphaning);
            }
            versions().any(|one| one.facet.deleting.is_none()).then_some(OwnerState::Deleted)
        });
        reading.await.ok()?
    }
}

fn state_of(owner: &Value) -> OwnerState {
    let metadata = AnyObject::new(owner).metadata();
    match metadata.deletion_timestamp().as_str() {
        Some(_) if metadata.finalizers().contains(ORPHAN) => OwnerState::Orphaning,
        Some(_) if metadata.finalizers().contains(FOREGROUND) => OwnerState::Waiting,
        _ => OwnerState::Live,
    }
}
