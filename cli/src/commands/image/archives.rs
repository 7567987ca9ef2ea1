//! Opens the archives that the arguments of `rutter image load` stand for.
use crate::failure::Failure;
use crate::named::engine::Engine;
use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;

pub(super) enum ImageSource {
    File(PathBuf),
    StandardInput,
    Engine(Engine, String),
}

impl ImageSource {
    /// A file wins over an image of the same name. A directory does not, because an image often has
    /// the name of the directory from which it is built.
    pub(super) fn find(argument: &Path) -> Result<Self, Failure> {
        if argument.as_os_str() == "-" {
            if io::stdin().is_terminal() {
                let next = "pipe an archive into the command, as from `docker save`";
                return Err(Failure::new("standard input is a terminal", next));
            }
            return Ok(Self::StandardInput);
        }
        let problem = match argument.metadata() {
            Ok(found) if !found.is_dir() => return Ok(Self::File(argument.into())),
            Ok(_) => "it is a directory".to_owned(),
            Err(error) => error.to_string(),
        };

        let name = argument.to_string_lossy();
        match Engine::ALL.into_iter().find(|engine| engine.has_image(&name)) {
            Some(engine) => Ok(Self::Engine(engine, with_tag(&name))),
            None => Err(Failure::new(
                format!(
                    "cannot open {name}: {problem}, and neither Docker nor Podman has such an image"
                ),
                "give an archive, or a name that `docker images` or `podman images` lists",
            )),
        }
    }

    /// What errors call it.
    pub(super) fn label(&self) -> &Path {
        match self {
            Self::File(path) => path,
            Self::StandardInput => Path::new("standard input"),
            Self::Engine(_, name) => Path::new(name),
        }
    }

    /// Gives the archive to `reader`. It may be a pipe.
    pub(super) fn read<T>(
        &self,
        reader: impl FnOnce(File) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let unreadable = |error: io::Error| {
            let what = format!("cannot open {}: {error}", self.label().display());
            Failure::new(what, "check that it is readable")
        };
        let (engine, name) = match self {
            Self::File(path) => return reader(File::open(path).map_err(unreadable)?),
            Self::StandardInput => {
                return reader(
                    io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?.into(),
                );
            }
            Self::Engine(engine, name) => (engine, name),
        };

        let mut command = engine.command(&["save", "--", name]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut saving = command.spawn().map_err(|error| engine.not_started(&error))?;
        let archive = OwnedFd::from(saving.stdout.take().expect("the output is a pipe"));
        let result = reader(archive.into());
        let saved = saving.wait_with_output().map_err(|error| engine.not_started(&error))?;
        // An engine that only ends by SIGPIPE has no code, and the reader knows the cause.
        if saved.status.code().is_some_and(|code| code != 0) {
            let reason = crate::child::last_line_of(Ok(saved.stderr));
            let what = format!("`{} save` has failed: {reason}", engine.program());
            return Err(Failure::new(what, "correct that, or save the image to a file first"));
        }
        result
    }
}

/// `docker save` of a name without a tag would write all its tags. An id has no name to complete.
fn with_tag(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or_default();
    let is_id = name.len() >= 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if last.contains([':', '@']) || is_id { name.into() } else { format!("{name}:latest") }
}
