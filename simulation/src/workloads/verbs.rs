//! Clients that use every API verb on a few shared objects, through any member: reads, writes,
//! applies, dry runs, token requests, and requests of restricted users.
mod fixtures;
mod reads;
mod restricted_users;
mod writes;

use super::worker::{Workload, WorkloadClient};
pub(crate) use fixtures::{DRY, MANAGERS, VERBS_NAMESPACE};

pub(super) const WORKLOAD: Workload = Workload {
    name: "verbs",
    description: "use every API verb: reads, writes, applies, dry runs, tokens; some clients are \
        restricted to one namespace",
    clients_max: 3,
    act: |worker| Box::pin(act(worker)),
};

async fn act(worker: &mut WorkloadClient) {
    match worker.random.below(100) {
        0..=5 => writes::create(worker).await,
        6..=9 => writes::create_generated(worker).await,
        10..=17 => writes::update(worker).await,
        18..=29 => writes::patch(worker).await,
        30..=47 => writes::apply(worker).await,
        48..=53 => writes::delete(worker).await,
        54 => writes::delete_collection(worker).await,
        55..=61 => writes::dry_run(worker).await,
        62..=65 => writes::status(worker).await,
        66..=70 => writes::scale(worker).await,
        71..=74 => reads::get(worker).await,
        75..=78 => reads::list(worker).await,
        79..=82 => reads::watch(worker).await,
        83..=86 => restricted_users::token(worker).await,
        87..=90 => restricted_users::send_allowed(worker).await,
        _ => restricted_users::send_forbidden(worker).await,
    }
}
