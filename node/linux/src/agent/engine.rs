//! Chooses between containers and plain processes for the embedded runtime.
use super::error::AgentError;
use super::trial::Trial;
use crate::privileges;
use crate::runtime::embedded_storage::SANDBOXES;
use crate::runtime::handler::{self, HandlerError, HandlerFlag};
use crate::runtime::process;
use crate::shim::protocol::{self, Engine, SANDBOX_FILE, SandboxRecord};
use crate::tree;
use node::system_error::SystemError;
use std::collections::BTreeMap;
use std::path::Path;

/// When a node runs its pods as plain processes, which have no isolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Processes {
    Never,
    /// If the agent lacks the rights for containers.
    IfDenied,
    /// If containers fail for any reason. This is for a cluster of one machine.
    IfContainersFail,
    Always,
}

pub(super) struct ChosenEngine {
    /// Has the engine and its handlers.
    pub(super) trial: Trial,
    pub(super) limitations: Vec<String>,
    /// Why no pod can start.
    pub(super) problem: Option<String>,
}

/// Chooses the engine, and tries it unless pods are running. `containers` has the OCI engine.
///
/// # Errors
/// If only containers may be chosen, and the rights or the programs for them are missing.
pub(super) async fn choose(
    mut containers: Trial,
    processes: Processes,
    handlers: &[HandlerFlag],
) -> Result<ChosenEngine, AgentError> {
    let running = running_engine(&containers.dir)?;
    let cause = match (processes, privileges::denial()) {
        (Processes::Always, _) => Some("--runtime process".to_owned()),
        (Processes::Never, Some(denial)) => return Err(AgentError::ContainersDenied(denial)),
        (Processes::Never, None) => None,
        (_, Some(denial)) => Some(denial.to_string()),
        (_, None) if running == Some(Engine::Process) => {
            Some("earlier pods still run as processes; `rutter purge` removes them".to_owned())
        }
        (_, None) => None,
    };
    if let Some(cause) = cause {
        return Ok(choose_processes(containers, &cause).await);
    }

    let may_fall_back = processes == Processes::IfContainersFail;
    containers.handlers = match handler::find_all(handlers).await {
        Err(HandlerError::NoRunc) if may_fall_back => {
            return Ok(choose_processes(containers, "runc is not installed").await);
        }
        found => found?,
    };
    match first_problem(&containers).await {
        Some(problem) if may_fall_back => {
            Ok(choose_processes(containers, &format!("a trial container failed: {problem}")).await)
        }
        problem => Ok(ChosenEngine { trial: containers, limitations: Vec::new(), problem }),
    }
}

async fn choose_processes(containers: Trial, cause: &str) -> ChosenEngine {
    let trial = Trial { engine: Engine::Process, handlers: BTreeMap::new(), ..containers };
    let problem = first_problem(&trial).await;
    ChosenEngine { trial, limitations: process::limitations(cause), problem }
}

/// One failed trial must not take running pods out of their Services, so their node has none.
async fn first_problem(trial: &Trial) -> Option<String> {
    match running_engine(&trial.dir) {
        Ok(Some(_)) => None,
        Ok(None) => trial.run().await.err().map(|error| error.to_string()),
        Err(error) => Some(error.to_string()),
    }
}

/// The engine of a pod that still runs in the agent's directory.
fn running_engine(dir: &Path) -> Result<Option<Engine>, SystemError> {
    for sandbox in tree::entries(&dir.join(SANDBOXES))? {
        if protocol::alive(&sandbox)?
            && let Some(SandboxRecord { engine, .. }) =
                protocol::read_record(&sandbox.join(SANDBOX_FILE))?
        {
            return Ok(Some(engine));
        }
    }
    Ok(None)
}
