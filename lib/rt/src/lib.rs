//! Clock, random numbers and task spawning. In production they come from tokio and the operating
//! system; in a simulation, from the current thread's `World`. Other crates must use these
//! functions, so that simulations are deterministic.
pub mod process;
mod runtime;
pub use runtime::{
    Instant, JoinError, JoinHandle, Sleep, World, blocking, enter, from_std, now, random, sleep,
    sleep_until, spawn, spawn_may_block, spawn_thread, timeout, to_std, unique, wall,
};
