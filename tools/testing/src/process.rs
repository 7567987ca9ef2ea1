//! Child processes that do not outlive their test.
use std::process::{Child, Command};

/// A child process that gets SIGKILL when this is dropped.
pub struct Process(pub Child);

impl Process {
    /// Starts the command. Panics if that fails.
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let ended = self.0.kill().and_then(|()| self.0.wait());
        assert!(ended.is_ok() || std::thread::panicking(), "the process ends: {ended:?}");
    }
}
