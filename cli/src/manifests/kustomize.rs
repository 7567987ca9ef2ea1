//! Builds a kustomization with the user's own program, so that the result is what `kubectl -k`
//! would send.
use crate::failure::Failure;
use crate::redaction;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Each program with its subcommand. The first that is installed is used.
const BUILDERS: [[&str; 2]; 2] = [["kubectl", "kustomize"], ["kustomize", "build"]];

#[derive(Debug, Default, clap::Args)]
pub(crate) struct KustomizeFlag {
    /// A directory with a kustomization.yaml, which your kubectl or kustomize builds.
    #[arg(short = 'k', long = "kustomize", value_name = "DIR")]
    pub(super) kustomizations: Vec<PathBuf>,
}

/// Returns the manifests, or `None` if they have more than `bytes_max`. The program's warnings and
/// errors go to standard error.
///
/// # Errors
/// If `dir` looks like a credential, neither program is installed, or the build fails.
pub(super) fn build(dir: &Path, bytes_max: usize) -> Result<Option<Vec<u8>>, Failure> {
    // The program's own error would repeat its argument.
    let name = dir.to_string_lossy();
    if !dir.is_dir() && redaction::redact(&name) != name {
        let what = "the value of -k is no directory, and looks like a credential";
        return Err(Failure::new(what, "name a directory with a kustomization.yaml"));
    }

    for [program, subcommand] in BUILDERS {
        let line = format!("`{program} {subcommand} {}`", dir.display());
        let mut command = Command::new(program);
        command.args([subcommand, "--"]).arg(dir).stdin(Stdio::null());
        return match rt::input::read_output(&mut command, bytes_max) {
            Ok(Some((status, manifests))) if status.success() => Ok(Some(manifests)),
            Ok(Some((status, _))) => {
                let next = "correct the kustomization, as the message above says";
                Err(Failure::new(format!("{line} failed with {status}"), next))
            }
            Ok(None) => Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => {
                let next = format!("install {program} again");
                Err(Failure::new(format!("cannot run {line}: {error}"), next))
            }
        };
    }
    let what = "-k needs kubectl or kustomize, and neither is on PATH";
    Err(Failure::new(what, "install one of them"))
}
