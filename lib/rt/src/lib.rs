//! Clock, random numbers and task spawning. In production they come from tokio and the operating
//! system; in a simulation, from the current thread's `World`. Other crates must use these
//! functions, so that simulations are deterministic. `fair` shares limits between the tasks of
//! different clients, and `turns` shares CPU time. `monitor` holds metrics and problems.
//! `durable` writes files that survive a power loss.
#![warn(missing_docs)]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod durable;
pub mod fair;
mod ignore_error;
pub mod monitor;
mod polling;
mod print;
pub mod process;
mod race;
mod runtime;
mod spawner;
pub mod turns;
pub use ignore_error::IgnoreError;
pub use polling::{when_woken, with_long_turns, yield_now};
pub use race::race;
pub use runtime::{
    Instant, JoinError, JoinHandle, Sleep, World, blocking, enter, from_std, now, random, sleep,
    sleep_until, spawn, spawn_may_block, spawn_thread, timeout, to_std, unique, wall,
};
pub use spawner::{PriorityThread, Spawner};
