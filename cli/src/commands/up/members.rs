//! Starts the members of `rutter up` and waits until they are ready. The directory's contents
//! decide whether a member founds, resumes or joins the cluster.
use super::layout::{DirectoryState, Layout, StartMode, pause_of_start};
use super::process::ChildProcess;
use super::replace;
use crate::child::last_line;
use crate::client::ApiClient;
use crate::directory::{entries, folders};
use crate::failure::{EXIT_DATA_LOST, EXIT_REMOVED, Failure};
use crate::{kubeconfig, operator};
use api::format::shell;
use std::path::Path;
use std::time::Duration;

/// Timeout for a member or the nodes to become ready.
pub const READY_WAIT: Duration = Duration::from_secs(60);

/// Starts the existing members together, because they need a quorum to become ready. Then adds new
/// and replacement members one at a time. Only this first start gets the `part_flags`,
/// so that the restart of a member does not undo a later edit.
pub async fn start(
    layout: &Layout,
    part_flags: &[String],
    children: &mut Vec<ChildProcess>,
    report: &impl Fn(&str, String),
) -> Result<ApiClient, Failure> {
    let joined = layout.joined();
    check(layout, &joined)?;
    let first = if joined.is_empty() { vec![(1, StartMode::Found)] } else { vec![] };
    let before: Vec<(u16, StartMode)> =
        joined.into_iter().map(|number| (number, StartMode::Resume)).chain(first).collect();
    for (number, begin) in &before {
        let mut process = layout.process(*number, begin);
        process.arguments.extend_from_slice(part_flags);
        children.push(ChildProcess::start(process)?);
    }
    let mut ready = Vec::new();
    for (number, _) in &before {
        if await_ready(children, layout, *number).await? {
            ready.push(*number);
            report("ready", format!("member m{number} is ready"));
        }
    }
    if ready.is_empty() {
        // No member is left to join: report why they exited.
        children.iter_mut().try_for_each(ChildProcess::check)?;
    }
    for number in (1..=layout.members).filter(|number| !ready.contains(number)) {
        let token = replace::token(layout, number).await?;
        replace::move_aside(layout, number)?;
        let process = layout.process(number, &StartMode::Join(token));
        match children.iter_mut().find(|other| other.process.name == process.name) {
            Some(ended) => *ended = ChildProcess::start(process)?,
            None => children.push(ChildProcess::start(process)?),
        }
        if !await_ready(children, layout, number).await? {
            return Err(Failure::new(
                format!("m{number} could not join"),
                "see its log in the cluster's directory",
            ));
        }
        report("ready", format!("member m{number} is ready"));
    }
    // A restart must never found or join again, even if the directory is lost.
    for child in children.iter_mut() {
        if let Some(number) = layout.number(&child.process.name) {
            child.process = layout.process(number, &StartMode::Resume);
        }
    }
    children.sort_by(|one, other| one.process.name.cmp(&other.process.name));
    ApiClient::new(&kubeconfig::read(&layout.kubeconfig())?)
}

/// Returns the reason of a member that has stopped for good, such as a recovered copy beside its
/// original, because that is why a request has failed. Otherwise it returns `failure`.
pub fn explain(children: &mut [ChildProcess], failure: Failure) -> Failure {
    for child in children {
        if child.exit_code() == Some(EXIT_REMOVED)
            && let Err(reason) = child.check()
        {
            return reason;
        }
    }
    failure
}

/// Refuses to found a second cluster in a used directory, or to start fewer members than it has.
fn check(layout: &Layout, joined: &[u16]) -> Result<(), Failure> {
    let dir = layout.dir.display();
    for number in 1..=layout.members {
        if let DirectoryState::Unreadable(error) = layout.directory_state(number) {
            let next = "make it readable, or move the member's directory away to replace it";
            return Err(Failure::new(error, next));
        }
    }

    match joined.last() {
        None if is_used(&layout.dir)? => Err(Failure::new(
            format!("{dir} belongs to a cluster, but no member is left: its data is lost"),
            format!(
                "run `{}`, or start over: run `{}` and move the directory away",
                shell::Command::new("rutter recover --from BACKUP --to").path(&layout.dir),
                shell::Command::new("rutter purge --dir").path(&layout.dir)
            ),
        )),
        Some(last) if *last > layout.members => {
            let what =
                format!("{dir} holds a cluster of {last} members, not of {}", layout.members);
            Err(Failure::new(what, format!("use --members {last}, or choose another --dir")))
        }
        _ => Ok(()),
    }
}

/// Whether a cluster has run in `dir`.
fn is_used(dir: &Path) -> Result<bool, Failure> {
    if dir.join("kubeconfig").exists() {
        return Ok(true);
    }
    // Only a node that has run has files. Directories alone may be mount points for a new cluster.
    for node in folders(&dir.join("nodes"))? {
        if entries(&node)?.iter().any(|path| path.is_file()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Waits until member `number` is ready (`true`) or exits because it must be replaced (`false`).
/// Fails if any child exits for another reason.
pub async fn await_ready(
    children: &mut [ChildProcess],
    layout: &Layout,
    number: u16,
) -> Result<bool, Failure> {
    let started = rt::now();
    loop {
        for child in children.iter_mut() {
            if matches!(child.exit_code(), Some(EXIT_REMOVED | EXIT_DATA_LOST)) {
                if layout.number(&child.process.name) == Some(number) {
                    return Ok(false);
                }
                continue;
            }
            child.check()?;
        }
        let config = layout.kubeconfig();
        if config.exists() && operator::ready(&config, layout.api_port + number).await {
            return Ok(true);
        }
        if rt::now().since(started) > READY_WAIT {
            let log = layout.dir.join(format!("m{number}.log"));
            let what = format!(
                "m{number} did not become ready in {} s: {}",
                READY_WAIT.as_secs(),
                last_line(&log)
            );
            let next = format!(
                "see {}; if a majority of the members is lost, run `{}`",
                log.display(),
                shell::Command::new("rutter recover --dir").path(&layout.dir)
            );
            return Err(Failure::new(what, next));
        }
        pause_of_start(started).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::retention::RetentionFlags;
    use std::path::Path;

    fn layout(dir: &Path, members: u16) -> Layout {
        Layout {
            dir: dir.to_owned(),
            members,
            api_port: 6443,
            addresses: crate::flags::addresses::AddressFlags::default(),
            election: crate::flags::election::ElectionFlags::default(),
            retention: RetentionFlags::default(),
            audit: crate::flags::audit::AuditFlags::default(),
            authentication: crate::flags::authentication::AuthenticationFlags::default(),
            cloud_socket: None,
            tasks: crate::flags::tasks::TaskFlags::default(),
            load_generator: false,
            program: None,
        }
    }

    #[test]
    fn the_directories_decide_how_members_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let layout = layout(dir.path(), 3);
        let write = |number: u16, text: &str| {
            std::fs::create_dir_all(layout.member_dir(number)).expect("a directory");
            std::fs::write(layout.member_dir(number).join("identity.json"), text).expect("writes");
        };
        assert!(layout.joined().is_empty() && check(&layout, &[]).is_ok());
        write(2, "{}");
        write(3, "{\"removed\": true}");
        assert_eq!(layout.joined(), [2], "no m1, and m3 is removed");
        assert!(check(&layout, &layout.joined()).is_ok());
        assert!(
            layout.kubeconfig().starts_with(layout.member_dir(1)),
            "no member has written one yet"
        );
        std::fs::write(layout.member_dir(2).join("admin.kubeconfig"), "").expect("writes");
        assert!(layout.kubeconfig().starts_with(layout.member_dir(2)));
        let process = layout.process(1, &StartMode::Join("t".into()));
        let arguments = process.arguments.join(" ");
        assert!(
            arguments.ends_with("--join 127.0.0.1:6545,127.0.0.1:6546"),
            "the arguments contain no token: {arguments}"
        );
        assert_eq!(process.token.as_deref(), Some("t"));
        let fewer = Layout { members: 1, ..layout };
        assert!(
            check(&fewer, &fewer.joined())
                .expect_err("m2 has a directory")
                .to_string()
                .contains("--members 2")
        );
    }

    #[test]
    fn a_cluster_whose_members_are_all_lost_is_not_founded_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let layout = layout(dir.path(), 1);
        std::fs::create_dir_all(dir.path().join("nodes/n1/storage")).expect("a directory");
        assert!(
            check(&layout, &layout.joined()).is_ok(),
            "a disk may be mounted before the first start"
        );
        std::fs::write(dir.path().join("nodes/n1/agent.lock"), "").expect("writes");
        let refused = check(&layout, &layout.joined())
            .expect_err("the directories of its nodes exist")
            .to_string();
        assert!(
            refused.contains("no member is left") && refused.contains("rutter purge"),
            "{refused}"
        );
    }
}
