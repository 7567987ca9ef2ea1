//! Runs the programs of firewalls, and describes their failures.
use crate::command;
use crate::limits::FIREWALL_WAIT;
use node::system_error::SystemError;

/// Why a firewall cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum FirewallError {
    #[error("cannot run {program} ({source}); check that it is installed and on the PATH")]
    NotRun { program: String, source: std::io::Error },
    #[error("{program} has failed: {output}")]
    Failed { program: String, output: String },
    #[error("firewalld has not accepted {0}; see its log")]
    Refused(String),
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Runs a firewall's program, and returns its standard output.
pub(super) async fn run(
    program: &str,
    arguments: &[&str],
    input: &str,
) -> Result<String, FirewallError> {
    let output = command::output(program, arguments, input, FIREWALL_WAIT).await;
    let program = program.to_owned();
    match output {
        Err(source) => Err(FirewallError::NotRun { program, source }),
        Ok(output) if output.status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        Ok(output) => {
            let output = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            Err(FirewallError::Failed { program, output })
        }
    }
}
