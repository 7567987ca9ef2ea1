//! The cluster's format (etcd: the cluster version): a new cluster starts with the highest, an
//! operator raises that of an older cluster, and a program that cannot read it may not join.
//! Formats 1 and 2 need no operator, because `controllers::migration` raises them.
use crate::directory::Directory;
use crate::error::Cause;
use crate::error::ControlError;
use crate::limits::{HEALTH_POLL, JOIN_TIMEOUT};
use crate::member_protocol::{MemberHealth, MemberStatus};
use crate::stop::Stop;
use crate::submit::{Actor, command};
use api::status::{Reason, Status};
use consensus::{Member, MemberInfo, MembershipEntry};
use model::cluster::{self, Cluster, Format};
use model::command::Outcome;
use model::revision::Revision;
use reconciler::MEMBER_ACTOR;
use rt::monitor::{Metric, Registration};
use store::view::View;

const FORMAT: Metric = Metric::gauge("rutter_cluster_format", "The format of the cluster's log.");
const FORMAT_MAX: Metric =
    Metric::gauge("rutter_cluster_format_max", "The highest format that this member can read.");

/// A member, and its status or the reason why it sent none.
pub(crate) type Answer<'a> = (&'a MembershipEntry, &'a Result<MemberStatus, Cause>);

/// Gives a new cluster the highest format. It must be the founder's first write.
///
/// # Errors
/// If the write fails. The next start repeats it.
pub(crate) async fn found(member: &Member) -> Result<(), ControlError> {
    let is_new = |view: &View| view.revision() == Revision(0) && member.members().len() <= 1;
    if !is_new(&member.view()) {
        return Ok(());
    }
    // On a slow disk, the first election may take longer than a read waits.
    let mut leadership = member.leadership();
    let elected = async {
        while member.leading().is_none() {
            leadership.changed().await;
        }
    };
    rt::timeout(JOIN_TIMEOUT, elected).await;

    let view = member.linearizable().await.map_err(|error| ControlError::Log(error.into()))?;
    if is_new(&view) {
        let by = Actor { actor: MEMBER_ACTOR, agent: "format" };
        raise(member, by, &view).await.map_err(|status| ControlError::Log(status.into()))?;
    }
    Ok(())
}

/// Records the cluster's format in the member's directory, now and when it is raised. Returns the
/// task that waits for that.
///
/// # Errors
/// If the directory cannot be written.
pub(crate) fn mark(
    directory: &Directory,
    member: &Member,
    stop: &Stop,
) -> Result<rt::JoinHandle<()>, ControlError> {
    let directory = directory.clone();
    let member = member.clone();
    let stop = stop.clone();
    let mut marked = member.view().cluster().format;
    directory.require_format(marked)?;
    Ok(rt::spawn("format", async move {
        while marked < member.format_max() && !stop.stopping() {
            stop.unless(rt::sleep(HEALTH_POLL)).await;
            let format = member.view().cluster().format;
            if format == marked {
                continue;
            }
            marked = format;
            tracing::info!(%format, "the format was raised: earlier versions cannot return");
            if let Err(error) = directory.require_format(format) {
                tracing::warn!(%error, "cannot record the format, will retry at the next start");
            }
        }
    }))
}

/// Raises the format of `view` to the highest that this member reads.
///
/// # Errors
/// 503 if the write fails, 409 if the object has changed since `view`.
pub(crate) async fn raise(member: &Member, by: Actor<'_>, view: &View) -> Result<(), Status> {
    let format = member.format_max();
    let write = Cluster { format, ..view.cluster() }.write(view.cluster_object(cluster::SELF));
    let note = format!("the cluster has format {format} from here on");
    match command(member, by, view.revision(), &note, vec![write]).await {
        Ok(Outcome::Done { .. }) => Ok(()),
        Ok(Outcome::Refused { .. }) => Err(Status::new(
            409,
            Reason::Conflict,
            "the cluster's format was changed meanwhile: try again",
        )),
        Err(error) => Err(Status::unavailable(format!("cannot raise the format: {error}"))),
    }
}

/// Returns what keeps the cluster from `format`, with one item for each voter or learner.
pub(crate) fn obstacles(answers: &[Answer<'_>], format: Format) -> Vec<String> {
    answers.iter().filter_map(|answer| obstacle(answer, format)).collect()
}

/// Returns why one member is not known to be ready for `format`, or `None` if it is.
fn obstacle((entry, status): &Answer<'_>, format: Format) -> Option<String> {
    let name = &entry.info.name;
    match status {
        Err(_) => Some(format!("{name} does not answer")),
        Ok(status) if status.format_max < format => {
            Some(format!("{name} reads only format {}", status.format_max))
        }
        Ok(status) if status.health != MemberHealth::Healthy => {
            Some(format!("{name} is not healthy"))
        }
        Ok(_) => None,
    }
}

/// Tells the operator whether the format can be raised; `None` if it is the highest.
pub(crate) fn notice(member: &Member, answers: &[Answer<'_>]) -> Option<String> {
    let format = member.view().cluster().format;
    let highest = member.format_max();
    if format >= highest {
        return None;
    }
    Some(match obstacles(answers, highest).as_slice() {
        [] => format!(
            "the cluster has format {format}, and all members read format {highest}: run `rutter \
             member upgrade` when you no longer want to return to the previous version"
        ),
        obstacles => format!(
            "the cluster has format {format}, and cannot have format {highest} yet: {}",
            obstacles.join(", ")
        ),
    })
}

/// Returns why a program that reads up to `format_max` may not join as `joining`, if it may not.
/// It then removes that learner, which a concurrent upgrade may have left behind.
///
/// # Errors
/// Without a quorum.
pub(crate) async fn refusal(
    member: &Member,
    joining: &MemberInfo,
    format_max: Format,
) -> Result<Option<String>, Cause> {
    let format = member.linearizable().await?.cluster().format;
    if format <= format_max {
        return Ok(None);
    }
    if member.members().iter().any(|entry| entry.info == *joining && !entry.voter) {
        member.remove(joining.id).await?;
    }
    Ok(Some(format!(
        "the cluster has format {format}, but this program reads only format {format_max}: install \
         the version of Rutter that the other members run"
    )))
}

/// Adds the formats to the member's metrics.
pub(crate) fn register(member: &Member) -> Registration {
    let source = member.clone();
    member.monitor().register(move |report| {
        report.count(&FORMAT, &[], source.view().cluster().format.0.into());
        report.count(&FORMAT_MAX, &[], source.format_max().0.into());
    })
}
