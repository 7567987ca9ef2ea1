//! Brings the objects that an earlier version has stored into today's form. A new leader submits
//! these commands before its controllers decide anything.
//!
//! No object records how far the migration has come. Each step finds its work in the view, so an
//! interrupted migration continues in the next term, and a current cluster gets no command.
//!
//! A step belongs here if it rewrites stored objects. Code that only reads an old form stays with
//! its reader, because a backup or a stopped member is read without being migrated.
use crate::framework::writes::replace_with_memory;
use crate::ingress;
use api::controller_memory::{self, REMEMBERED, is_in_annotations};
use model::cluster::{self, Cluster, Format};
use model::decision::Decision;
use store::view::View;

/// The format that this version's controllers write. The previous version reads it too, so raising
/// a cluster to it needs no consent. Only `rutter member upgrade` raises a cluster further.
const FORMAT_NEEDED: Format = Format::V3;

/// Returns the next commands of the migration. It is complete when there are none.
#[must_use]
pub fn decide(view: &View) -> Decision {
    // The format comes first and alone. A leader of the previous version keeps a controller's
    // memory current only in format 3.
    if view.cluster().format < FORMAT_NEEDED {
        return raise_format(view);
    }
    let mut decision = ingress::claim_served_hosts(view);
    decision.commands.extend(move_memories(view).commands);
    decision
}

fn raise_format(view: &View) -> Decision {
    let raised = Cluster { format: FORMAT_NEEDED, ..view.cluster() };
    let write = raised.write(view.cluster_object(cluster::SELF));
    Decision::one(vec![write], format!("the cluster has format {FORMAT_NEEDED} from here on"))
}

/// Before format 3, controllers kept their memory in the annotations of the users' objects.
fn move_memories(view: &View) -> Decision {
    let mut decision = Decision::idle();
    let objects = REMEMBERED.iter().flat_map(|(resource, _)| view.list(resource, None));
    for object in objects.filter(|object| is_in_annotations(object)) {
        let value = controller_memory::load(view, object);
        // An object that cannot be rewritten keeps its annotations, which `load` still reads. Its
        // controller meets the same error at its next write, and reports it.
        let Ok(writes) = replace_with_memory(view, object, value) else { continue };
        decision.push(writes, "move the controller's memory out of the annotations");
    }
    decision
}
