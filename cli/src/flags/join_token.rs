//! Reads the join token of `control` and `node` from a file or the environment. It is never an
//! argument, because all users of the machine can read those.
use crate::failure::Failure;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The environment variable that holds a token.
pub(crate) const TOKEN_VARIABLE: &str = "RUTTER_TOKEN";
/// The files that exist after a member or a node has joined.
const IDENTITY_FILES: [&str; 2] = ["identity.json", "agent.json"];

#[derive(Debug, clap::Args)]
pub(crate) struct TokenFlag {
    /// File with a join token from `rutter token`. Default: the token in $RUTTER_TOKEN. Only needed
    /// for the first start.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl TokenFlag {
    /// The token, if any. After `dir` has joined, a missing file is not an error.
    pub(crate) fn read(&self, dir: &Path) -> Result<Option<String>, Failure> {
        let Some(path) = &self.token_file else {
            return Ok(std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty()));
        };
        match rt::input::read_text(path) {
            Ok(token) => Ok(Some(token.trim().to_owned())),
            Err(error)
                if error.kind() == ErrorKind::NotFound
                    && IDENTITY_FILES.iter().any(|name| dir.join(name).exists()) =>
            {
                Ok(None)
            }
            // The token itself may stand in the place of the path, and errors go to the journal.
            Err(error) if path.is_relative() => Err(Failure::new(
                format!("cannot read the file of --token-file: {error}"),
                "save the output of `rutter token` in a file, and give the path of that file",
            )),
            Err(error) => Err(Failure::new(
                format!("--token-file {}: {error}", path.display()),
                "save the output of `rutter token` in this file",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_file_is_needed_only_at_the_first_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("token");
        let flag = TokenFlag { token_file: Some(path.clone()) };
        assert!(
            flag.read(dir.path())
                .expect_err("the file is missing")
                .to_string()
                .contains("--token-file")
        );
        std::fs::write(&path, "rutter.node.x\n").expect("writes");
        assert_eq!(flag.read(dir.path()).expect("reads").as_deref(), Some("rutter.node.x"));
        std::fs::remove_file(&path).expect("removes");
        std::fs::write(dir.path().join("agent.json"), "{}").expect("writes");
        assert_eq!(flag.read(dir.path()).expect("the token is not needed"), None);
    }

    #[test]
    fn a_token_in_the_place_of_the_path_is_not_repeated() {
        let flag = TokenFlag { token_file: Some("rutter.node.SECRET".into()) };
        let error = flag.read(Path::new("/none")).expect_err("there is no such file");
        assert!(!error.to_string().contains("SECRET"), "{error}");
    }
}
