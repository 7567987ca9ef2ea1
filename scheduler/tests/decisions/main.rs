//! Tests of the scheduler's decisions, in one executable to save link time.
mod bind_reviews;
mod cluster;
mod equality;
mod growth;
mod kube_scheduler;
mod limits;
mod placement;
mod pod_groups;
mod preemption;
mod profiles;
mod volumes;
