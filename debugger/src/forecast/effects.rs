//! Lists all that a change would write or delete, also through the controllers and the garbage
//! collector. The preview of an undo prints it.
pub use super::data::{DataFate, VolumeData};

use super::copy::ClusterCopy;
use super::data;
use crate::describe::NOISE;
use crate::past::Past;
use api::status::Status;
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use reconciler::Reconciler;
use reconciler::cluster_model::Model;
use std::sync::Arc;

/// The consequences of a change, as far as the caller may read them.
#[derive(Clone, Debug, Default)]
pub struct Effects {
    /// False if the copy had not come to rest when a limit was reached.
    pub complete: bool,
    /// In the order of their keys, and without those of `describe::NOISE`.
    pub objects: Vec<ObjectEffect>,
    pub data: Vec<VolumeData>,
}

/// The difference of one key between the present and the end of the change.
#[derive(Clone, Debug)]
pub struct ObjectEffect {
    pub key: Key,
    /// `None` if the object would be created. With another uid than `after`, it would be replaced.
    pub before: Option<Arc<Object>>,
    /// `None` if the object would be deleted, now or with its owners. One that a finalizer blocks
    /// has `facet.deleting`.
    pub after: Option<Arc<Object>>,
    /// The last version that the copy had under this key.
    pub last: Arc<Object>,
    /// Whether the object of `before` would be deleted, replaced or terminating.
    pub goes: bool,
    /// Whether the change itself writes the object, and not only controllers and nodes.
    pub is_direct: bool,
}

/// Makes `writes` on a copy of the present, and runs the controllers and the scheduler there.
///
/// # Errors
/// 409 if a condition of the writes fails.
pub fn effects(
    past: Past<'_>,
    writes: Vec<Write>,
    is_late: &dyn Fn() -> bool,
) -> Result<Effects, Status> {
    // The next runs of a CronJob follow from its schedule, and not from the change.
    let mut reconcilers = Reconciler::builtin();
    reconcilers.retain(|reconciler| reconciler.name() != "cron_job");
    let model = Model::with_reconcilers(past.present, past.now, reconcilers);
    let mut copy = ClusterCopy::new(model, writes)?;
    let complete = copy.settle(is_late, |model, _| model.step());
    copy.find_condemned(past.present);

    let mut objects = Vec::new();
    for (key, last) in copy.written.iter().filter(|(key, _)| !NOISE.contains(&&*key.resource)) {
        let before = past.present.get_key(key).cloned();
        let after = copy.model.view().get_key(key);
        let after = after.filter(|object| !copy.condemned.contains(&object.uid)).cloned();
        let is_readable = before.iter().chain([last]).all(|object| past.access.may_read(object));
        let content = |object: &Arc<Object>| (object.uid, object.hash);
        if is_readable && before.as_ref().map(content) != after.as_ref().map(content) {
            let goes = before.as_ref().is_some_and(|object| copy.deletes(object));
            let is_direct = copy.changed.contains(key);
            objects.push(ObjectEffect {
                key: key.clone(),
                before,
                after,
                last: last.clone(),
                goes,
                is_direct,
            });
        }
    }
    Ok(Effects { complete, objects, data: data::of(past, &copy, None) })
}
