//! Reads the state of a container from the files that the agent and the shim have written.
use super::{oci, termination};
use crate::shim::protocol::{
    self, CONTAINER_FILE, ContainerRecord, Engine, LOST_FILE, STATE_FILE, StateRecord,
};
use model::revision::Millis;
use node::runtime::ContainerView;
use node::system_error::SystemError;
use rt::IgnoreError as _;
use std::path::Path;

/// Reads the container in `dir`. `alive` says whether its shim runs.
pub(super) fn read(
    dir: &Path,
    alive: bool,
    engine: Engine,
) -> Result<Option<ContainerView>, SystemError> {
    let Some(record) = protocol::read_record::<ContainerRecord>(&dir.join(CONTAINER_FILE))? else {
        return Ok(None);
    };
    let state: Option<StateRecord> = protocol::read_record(&dir.join(STATE_FILE))?;
    let mut end = state.as_ref().and_then(|state| state.end.clone());
    if let (Some(_), None, false) = (&state, &end, alive) {
        // The shim was killed or the host rebooted, so the exit status is unknown.
        let message = "The container's shim was lost before it recorded the exit status".into();
        let finished = lost_since(dir);
        end = Some(node::runtime::ContainerExit {
            code: 137,
            signal: 0,
            reason: "ContainerStatusUnknown".into(),
            message,
            finished,
        });
    }
    if let Some(end) = end.as_mut().filter(|end| end.message.is_empty()) {
        let log = (record.spec.termination_log && end.code != 0).then_some(record.log.as_path());
        end.message = termination::message(&dir.join(oci::TERMINATION_FILE), log);
    }
    let limits = Some(record.spec.limits());
    Ok(Some(ContainerView {
        id: record.id,
        name: record.spec.name,
        attempt: record.spec.attempt,
        level: record.spec.level,
        round: record.spec.round,
        limits,
        image: record.spec.image,
        image_id: record.image_id,
        log: record.log,
        resources: record.spec.resources,
        // The process engine cannot always switch to the requested user.
        user: (engine == Engine::Oci).then(|| node::runtime::User {
            uid: record.run.user.into(),
            gid: record.run.group.into(),
            groups: record.run.groups.iter().map(|&group| group.into()).collect(),
        }),
        started: state.map(|state| state.started),
        end,
    }))
}

/// When the loss of the container's shim was first noticed: the time of a marker file.
fn lost_since(dir: &Path) -> Millis {
    let mark = dir.join(LOST_FILE);
    std::fs::File::create_new(&mark).ignore_error("later calls fail, which keeps the first time");
    let noticed = std::fs::metadata(mark).and_then(|meta| meta.modified()).ok();
    noticed
        .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok())
        .map_or(Millis::EPOCH, |since| Millis::EPOCH + since)
}
