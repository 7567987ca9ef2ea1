//! Keeps a late edit of a manifest from bringing back an object that was deleted after that edit.
use super::identity::key_of;
use crate::error::Cause;
use api::kinds::registry::KindRegistry;
use api::typed::AnyObject;
use consensus::Member;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use store::history::History;
use store::history::query::{ChangeQuery, Scope};
use store::log_replay::HistoryError;

/// Fails if one of `objects` does not exist because it was deleted after the time `edited`, or if
/// the history cannot tell. Each object that exists gets its uid, so that the Transaction fails
/// instead of undoing a deletion that follows this search.
pub(super) async fn refuse_later(
    member: &Member,
    kinds: &KindRegistry,
    objects: &mut [Value],
    edited: Millis,
) -> Result<(), Cause> {
    let view = member.view();
    let mut absent = Vec::new();
    for object in objects {
        let Some(key) = key_of(kinds, object) else { continue };
        match view.get_key(&key) {
            Some(stored) => AnyObject::FIELD.metadata().uid().set(object, stored.uid.to_string()),
            None => absent.push(key),
        }
    }
    if absent.is_empty() {
        return Ok(());
    }

    let search = member.read_history(move |history| first_deleted(history, absent, edited));
    let Some(deleted) = search.await?? else { return Ok(()) };
    let name = debugger::describe::short_name(kinds, &deleted);
    Err(format!(
        "{name} may have been deleted after this edit was made; to apply it, change the file again \
         while the member runs"
    )
    .into())
}

fn first_deleted(
    history: &History,
    absent: Vec<Key>,
    edited: Millis,
) -> Result<Option<Key>, HistoryError> {
    let after = match history.revision_at_time(edited) {
        Err(HistoryError::NotRetained { oldest }) => oldest,
        revision => revision?,
    };
    for key in absent {
        // The object does not exist, so its newest change is its deletion.
        let query = ChangeQuery { after, ..ChangeQuery::newest(Scope::object(&key), 1) };
        if !history.changes(&query)?.is_empty() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::super::client::{Conflicts, FileClient};
    use super::super::record::ManifestRecord;
    use super::*;
    use crate::single::test_cluster::{TestCluster, TestConfig};
    use hyper::{Method, Uri};
    use serde_json::json;

    async fn is_written(client: FileClient<'_>, objects: &[Value]) -> bool {
        let new = ManifestRecord::default();
        client.write(objects.to_vec(), &mut new.clone(), new, Conflicts::Refuse).await.is_ok()
    }

    #[test]
    fn a_deletion_between_the_search_and_the_write_stays() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .thread_stack_size(api::expressions::STACK_BYTES)
            .enable_all()
            .build()
            .expect("a runtime");
        let test = runtime.spawn(async {
            let cluster = TestCluster::start(TestConfig::default()).await.expect("it starts");
            let api = cluster.api();
            let client = FileClient { api: &api, member: "m1", file: "a.yaml" };
            let mut objects =
                vec![json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})];
            assert!(is_written(client, &objects).await);

            let kinds = api.kinds();
            let search = refuse_later(&cluster.member, &kinds, &mut objects, Millis::EPOCH);
            search.await.expect("the object exists");
            assert!(is_written(client, &objects).await);
            let path = Uri::from_static("/api/v1/namespaces/default/configmaps/a");
            cluster.send(Method::DELETE, path, "application/json", &json!({})).await;

            assert!(!is_written(client, &objects).await);
            assert!(cluster.member.view().get("configmaps", "default", "a").is_none());
        });
        runtime.block_on(test).expect("the test passes");
        runtime.shutdown_background();
    }
}
