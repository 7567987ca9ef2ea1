//! Filters that a request passes before it reaches its handler.
pub(crate) mod confirmation;
pub mod holder;
pub mod impersonation;
pub mod priority_and_fairness;
pub mod queues;
pub mod seat;
pub mod timeout;
