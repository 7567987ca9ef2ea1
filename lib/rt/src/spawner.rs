//! Starts tasks on another runtime than the caller's. `PriorityThread` is a runtime for tasks that
//! the load of a process must not delay.
use crate::IgnoreError as _;
use crate::runtime::{JoinHandle, simulated, spawn};
use std::future::Future;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Starts tasks on one runtime. The default uses the runtime of each caller, and so does every
/// spawner of a simulation.
#[derive(Clone, Debug, Default)]
pub struct Spawner(Option<Handle>);

/// A runtime of one thread, with a raised priority if the process may raise it. Dropping it ends
/// its tasks.
pub struct PriorityThread {
    spawner: Spawner,
    _running: oneshot::Sender<()>,
}

impl Spawner {
    /// Returns the spawner of the caller's runtime.
    #[must_use]
    pub fn current() -> Self {
        Self(if simulated() { None } else { Handle::try_current().ok() })
    }

    /// Starts a task. The tasks and timers that it creates belong to the same runtime.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &'static str,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.enter(|| spawn(name, future))
    }

    /// Calls `body` on the caller's thread. The sockets that it registers belong to this runtime.
    pub fn enter<T>(&self, body: impl FnOnce() -> T) -> T {
        let _entered = self.0.as_ref().map(Handle::enter);
        body()
    }
}

impl PriorityThread {
    /// Starts the thread. It and the threads of its blocking work have stacks of `stack_bytes`.
    ///
    /// # Panics
    /// If the operating system cannot create a thread.
    #[must_use]
    pub fn start(name: &'static str, stack_bytes: usize) -> Self {
        let mut builder = Builder::new_current_thread();
        builder.enable_all().thread_name(format!("{name} blocking")).thread_stack_size(stack_bytes);
        let runtime = builder.build().expect("the operating system can create a runtime");
        let spawner = Spawner(Some(runtime.handle().clone()));

        let (running, dropped) = oneshot::channel();
        let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(stack_bytes);
        let started = thread.spawn(move || {
            crate::os::raise_priority();
            runtime.block_on(dropped).ignore_error("the channel carries no value: it only closes");
        });
        started.expect("the operating system can create a thread");
        Self { spawner, _running: running }
    }

    /// Returns the spawner of this thread.
    #[must_use]
    pub fn spawner(&self) -> Spawner {
        self.spawner.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn a_priority_thread_runs_tasks_while_the_callers_runtime_is_blocked() {
        let thread = PriorityThread::start("priority", 1 << 20);
        let (sender, receiver) = std::sync::mpsc::channel();
        let endless = thread.spawner().spawn("outer", async move {
            spawn("inner", async move {
                crate::sleep(Duration::from_millis(1)).await;
                sender.send(std::thread::current().name().map(str::to_owned))
            });
            std::future::pending::<()>().await;
        });
        assert_eq!(receiver.recv_timeout(Duration::from_secs(20)), Ok(Some("priority".into())));

        drop(thread);
        assert!(endless.await.is_err());
    }
}
