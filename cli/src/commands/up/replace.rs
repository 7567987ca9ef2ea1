//! Replaces a member of `rutter up`: gets a token, moves the old directory aside and starts a new
//! process. `rutter member replace` requests this through a file in the cluster's directory.
use super::layout::{DirectoryState, Layout, StartMode, targets};
use super::process::ChildProcess;
use crate::failure::Failure;
use crate::operator;
use crate::os::lock::is_locked;
use control::operator::request::OperatorRequest;
use rt::durable::{self, Readers};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for getting a token from a member.
const TOKEN_WAIT: Duration = Duration::from_secs(10);

/// Gets a token from any other member: a replacement token if the cluster has a member of this
/// name, otherwise a join token.
pub(crate) async fn token(layout: &Layout, number: u16) -> Result<String, Failure> {
    let name = format!("m{number}");
    let mut last = Failure::new("no other member is available", "start the others first");
    for (other, target) in (1..).zip(targets(layout)?) {
        if other == number || layout.directory_state(other) != DirectoryState::Member {
            continue;
        }
        let requesting = async {
            let members = operator::call(&target, &OperatorRequest::ListMembers).await?;
            let known = members["members"]
                .as_array()
                .is_some_and(|all| all.iter().any(|each| each["name"] == *name));
            if known {
                // Force, because the directory is lost even if the process still responds.
                let response = operator::call(
                    &target,
                    &OperatorRequest::ReplaceMember { name: name.to_string(), force: true },
                )
                .await?;
                Ok(response["token"].as_str().unwrap_or_default().to_owned())
            } else {
                operator::token(&target, pki::token::Role::Member, None).await
            }
        };
        match rt::timeout(TOKEN_WAIT, requesting).await {
            Some(Ok(token)) => return Ok(token),
            Some(Err(error)) => last = error,
            None => {
                last =
                    Failure::new(format!("m{other} did not return a token in time"), "see its log")
            }
        }
    }
    Err(last)
}

/// Stops the old member, puts its directory aside, and starts a new one with the token.
pub(crate) async fn replace(
    each: &mut ChildProcess,
    layout: &Layout,
    number: u16,
    token: &str,
) -> Result<(), Failure> {
    each.stop().await;
    move_aside(layout, number)?;
    *each = ChildProcess::start(layout.process(number, &StartMode::Join(token.to_owned())))?;
    // After a restart, the member resumes from its directory.
    each.process = layout.process(number, &StartMode::Resume);
    Ok(())
}

/// Renames the member's directory to `NAME.old` for inspection, replacing an earlier one.
pub(crate) fn move_aside(layout: &Layout, number: u16) -> Result<(), Failure> {
    let home = layout.member_dir(number);
    if !home.exists() {
        return Ok(());
    }
    let aside = home.with_extension("old");
    let moved = match std::fs::remove_dir_all(&aside) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => durable::rename(&home, &aside),
    };
    moved.map_err(|error| {
        Failure::new(format!("{}: {error}", aside.display()), "move the old directory away by hand")
    })
}

/// The file that passes a replacement token for member `name` to a running `up`.
fn request_path(dir: &Path, name: &str) -> PathBuf {
    dir.join("members").join(format!("{name}.replace"))
}

/// Reads and removes a pending replacement request, and returns its token.
pub(crate) fn take_request(layout: &Layout, number: u16) -> Option<String> {
    let path = request_path(&layout.dir, &format!("m{number}"));
    // After an error the file stays, and the supervisor's next round tries again.
    let token = std::fs::read_to_string(&path).ok()?;
    std::fs::remove_file(&path).ok()?;
    Some(token)
}

/// Whether a running `rutter up` in `dir` supervises the member `name`.
pub(crate) fn is_supervised(dir: &Path, name: &str) -> bool {
    let number = name.strip_prefix('m').and_then(|number| number.parse::<u16>().ok());
    let its_own = number.is_some_and(|number| dir.join(format!("m{number}.log")).exists());
    its_own && is_locked(dir)
}

/// Asks the `rutter up` that runs in `dir` to replace the member `name`.
pub(crate) fn write_request(dir: &Path, name: &str, token: &str) -> Result<(), Failure> {
    let path = request_path(dir, name);
    durable::write(&path, token.as_bytes(), Readers::Owner).map_err(|error| {
        Failure::new(format!("{}: {error}", path.display()), "check that the directory is writable")
    })
}
