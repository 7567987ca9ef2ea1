//! The runtime: what a process needs from its machine, without any knowledge of Kubernetes.
//!
//! Its main part is the clock, random numbers and the spawning of tasks. In production they come
//! from tokio and the operating system, and in a simulation from the current thread's `World`.
//! Other crates must use these functions, so that simulations are deterministic.
//!
//! The other modules are here because both members and agents need them, and this is the lowest
//! crate that may do I/O:
//!
//! - `fair` shares a limit between the tasks of different clients, and `turns` shares CPU time.
//! - `monitor` holds metrics and problems, and `process` measures the process for them.
//! - `durable` writes files that survive a power loss, and `input` reads those of a user.
//! - `os` says whether the features of Linux are available.
//!
//! A change here rebuilds most of Rutter. So code that only one crate uses belongs to that crate.
#![warn(missing_docs)]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod durable;
pub mod fair;
mod ignore_error;
pub mod input;
mod may_block;
pub mod monitor;
pub mod os;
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
