//! Chooses between containers and plain processes for the embedded runtime.
use super::choice::RuntimeChoice;
use super::error::AgentError;
use super::trial::Trial;
use crate::privileges;
use crate::runtime::embedded_storage::SANDBOXES;
use crate::runtime::handler::{self, HandlerFlag};
use crate::runtime::process;
use crate::shim::protocol::{self, Engine, SANDBOX_FILE, SandboxRecord};
use crate::tree;
use node::system_error::SystemError;
use std::collections::BTreeMap;
use std::path::Path;

pub(super) struct ChosenEngine {
    /// Has the engine and its handlers.
    pub(super) trial: Trial,
    pub(super) limitations: Vec<String>,
}

/// Opens the engine of `choice`. `containers` has the OCI engine. A node never gives up containers
/// because they fail: its pods rely on their isolation.
///
/// # Errors
/// If the rights or the programs for containers are missing, or if the choice would change the
/// engine of a node without the operator's decision.
pub(super) async fn choose(
    mut containers: Trial,
    choice: &RuntimeChoice,
    handlers: &[HandlerFlag],
) -> Result<ChosenEngine, AgentError> {
    let dir = containers.dir.clone();
    let may_have_run_containers = dir.join("network").try_exists().unwrap_or(true);
    match (choice, privileges::denial()) {
        (RuntimeChoice::Process, _) => {
            return Ok(choose_processes(containers, "--runtime process"));
        }
        (RuntimeChoice::Fallback, denial) if !may_have_run_containers => {
            let cause = denial.map_or("--runtime fallback".into(), |denial| denial.to_string());
            let mut chosen = choose_processes(containers, &cause);
            chosen.limitations.push(process::APPROVED_COMMANDS_ONLY.into());
            return Ok(chosen);
        }
        (_, Some(denial)) => return Err(AgentError::ContainersDenied(denial)),
        (RuntimeChoice::Auto, None) if running_engine(&dir)? == Some(Engine::Process) => {
            return Err(AgentError::ProcessesStillRun { dir });
        }
        (_, None) => {}
    }

    containers.handlers = handler::find_all(handlers).await?;
    Ok(ChosenEngine { trial: containers, limitations: Vec::new() })
}

fn choose_processes(containers: Trial, cause: &str) -> ChosenEngine {
    let trial = Trial { engine: Engine::Process, handlers: BTreeMap::new(), ..containers };
    ChosenEngine { trial, limitations: process::limitations(cause) }
}

/// Says why no pod can start. One failed trial must not take running pods out of their Services, so
/// their node has none. `passed` is that of [`Trial::run`].
pub(super) async fn first_problem(
    trial: &Trial,
    passed: impl FnOnce() + Send + 'static,
) -> Option<String> {
    match running_engine(&trial.dir) {
        Ok(Some(_)) => None,
        Ok(None) => trial.run(passed).await.err().map(|error| error.to_string()),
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
