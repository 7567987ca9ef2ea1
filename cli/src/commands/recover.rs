//! `rutter recover`: makes a cluster of one member from a surviving member or from a backup. It
//! reads, says what is lost, asks, and only then changes a file.
mod local_cluster;

use crate::commands::backup::{refill, repository, snapshots, verification};
use crate::commands::up::layout::is_member_of_up;
use crate::failure::{Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::consent::ConsentFlags;
use crate::flags::passphrase::PassphraseFlag;
use crate::flags::when::When;
use crate::output;
use api::as_of::AsOf;
use api::format::shell;
use control::backup::Access;
use control::member_protocol::standing::Standing;
use control::recovery::directory::{Prepared, RecoverError, check_target};
use control::recovery::moved_pods::MovedPod;
use control::recovery::{Extent, LeftOut, Moment, Report};
use local_cluster::LocalCluster;
use model::revision::{Millis, Revision};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The consequences of lost writes that the log does not have, so that no object can be named.
const UNKNOWN_LOSSES: [&str; 4] = [
    "Repeat each lost revocation: tokens, bindings and nodes that return are valid.",
    "Nodes whose join is lost need a new token. Members whose join is lost are unknown \
     here, so stop them yourself.",
    "Volumes do not go back: they keep their newest data, and a deleted one may be gone.",
    "A lost pod runs until its node reaches the recovered cluster. Another node may start a \
     pod with its name or claim before it has stopped.",
];

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["dir", "from"]))]
#[command(group = clap::ArgGroup::new("target").args(["to", "volumes"]))]
pub(crate) struct Recover {
    /// The directory of the surviving member, or of `rutter up`. It is changed in place.
    #[arg(long, conflicts_with_all = ["to", "at", "all_history", "passphrase_file"])]
    dir: Option<PathBuf>,
    /// The directory or the bucket of `rutter backup`.
    #[arg(long, value_name = "BACKUP", requires = "target")]
    from: Option<PathBuf>,
    /// An empty directory for the member, or the directory of `rutter up`.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// The last moment to keep: a revision (48123), an age (15m) or a time (2026-12-18T14:02:11Z).
    /// Default: the end of the backup.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    /// The name of the member. Default: that of the backup's first member. With --dir it is needed
    /// only if identity.json is lost.
    #[arg(long)]
    name: Option<String>,
    /// Copy the whole history of the backup, and not only that since its last snapshot. This takes
    /// longer.
    #[arg(long)]
    all_history: bool,
    /// Let the recovered member stop the former members even if they run with a majority. Their
    /// newer writes are lost. Without this flag, the recovered member stops itself then.
    #[arg(long)]
    replace_running: bool,
    /// In the running cluster, give each volume whose node has never had its directory the files of
    /// the backup. Other volumes stay as they are.
    #[arg(long, conflicts_with_all = ["dir", "at", "name", "all_history", "replace_running"])]
    volumes: bool,
    /// Kubeconfig of the cluster, for --volumes.
    #[arg(long, value_name = "FILE", requires = "volumes")]
    kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    passphrase: PassphraseFlag,
    #[command(flatten)]
    consent: ConsentFlags,
}

/// The member that a recovery makes.
struct Target {
    name: String,
    dir: PathBuf,
    /// The cluster of `rutter up` to which it belongs.
    local: Option<LocalCluster>,
}

pub(crate) async fn run(flags: &Recover, output: Output) -> Result<(), Failure> {
    if let Some(from) = flags.from.as_ref().filter(|_| flags.volumes) {
        let cluster =
            ClusterFlags { kubeconfig: flags.kubeconfig.clone(), ..ClusterFlags::default() };
        let backup = (from.as_path(), &*flags.passphrase.read()?);
        return refill::run(&cluster.target()?, backup, flags.consent.dry_run, output).await;
    }
    let mut download = None;
    let (prepared, target) = match (&flags.dir, flags.from.as_ref().zip(flags.to.as_ref())) {
        (Some(dir), _) => read_member(dir, flags.name.as_deref(), output)?,
        (None, Some((from, to))) => read_backup(flags, (from, to), &mut download, output)?,
        (None, None) => unreachable!("clap requires --dir, or --from and --to"),
    };
    let report = prepared.report(&target.name);
    let mut losses = describe(&report, flags.from.is_some());
    if let Some(Ok(AsOf::Revision(wanted))) = flags.at.as_ref().map(When::without_mark)
        && wanted > report.revision
    {
        losses += &format!(
            "Revision {wanted} is left out, because its log entry also has later revisions, and \
             entries are not split.\n"
        );
    }
    if flags.replace_running {
        losses += "The former members are stopped for good, even if they run with a majority.\n";
    }
    if flags.consent.dry_run {
        output::print(output, &json!(report), |_| format!("{losses}Nothing was changed.\n"));
        return verification::require_undamaged(&prepared, &report);
    }

    let standing = if flags.replace_running { Standing::Replaces } else { Standing::Copy };
    prepared.check_peers(standing).await?;
    if output == Output::Text {
        output::write(output, &losses);
    }
    if !flags.consent.yes {
        flags.consent.check(output)?;
        output::confirm("Go on?")?;
        // A member may have started meanwhile.
        prepared.check_peers(standing).await?;
    }
    if let Some(local) = &target.local {
        local.move_members_aside(&target.dir, flags.from.is_some())?;
    }
    let plan = prepared.write(&target.dir, &target.name, standing).await?;

    let start = match &target.local {
        Some(local) => {
            format!("Run `{}` as before", shell::Command::new("rutter up --dir").path(&local.dir))
        }
        None => format!(
            "Start {} with --dir {}, then add members with `rutter member add`",
            target.name,
            shell::path(&target.dir)
        ),
    };
    let refill = flags.from.iter().filter(|from| repository::may_have_volumes(from)).map(|from| {
        let command = shell::Command::new("rutter recover --volumes --from").path(from);
        format!(
            "If nodes are lost too, join new ones with their names. `{command}` then gives them \
             their volumes, and so does a member with --backup-to.\n"
        )
    });
    let refill = String::from_iter(refill);
    let mut result = json!(report);
    result["dir"] = json!(target.dir);
    result["generation"] = plan.founder.id.into();
    result["floor"] = plan.floor.0.into();
    output::print(output, &result, |_| format!("{start}.\n{refill}Clients will list anew.\n"));
    Ok(())
}

fn progress(output: Output, dir: &Path) {
    if output == Output::Text {
        eprintln!("reading {}", crate::escape::escape(&dir.display().to_string()));
    }
}

fn read_member(
    dir: &Path,
    wanted: Option<&str>,
    output: Output,
) -> Result<(Prepared, Target), Failure> {
    let local = LocalCluster::around(dir)?;
    let candidates = match &local {
        Some(local) if local.dir == dir => local.members()?,
        _ => vec![dir.to_owned()],
    };
    let mut best: Option<(Prepared, PathBuf)> = None;
    let mut refusals = Vec::new();
    for dir in candidates {
        progress(output, &dir);
        match Prepared::of_member(&dir, wanted) {
            Ok(read) if best.as_ref().is_some_and(|(best, _)| best.rank() >= read.rank()) => {}
            Ok(read) => best = Some((read, dir)),
            Err(error @ RecoverError::Running(_)) => return Err(error.into()),
            Err(error) => refusals.push((dir, error)),
        }
    }
    let Some((prepared, dir)) = best else {
        let last = refusals.pop().map(|(_, error)| error);
        return Err(last.unwrap_or_else(|| RecoverError::NoMember(dir.to_owned())).into());
    };
    for (member, error) in refusals {
        crate::replay::report_skipped(&member, &error);
    }

    let name = prepared.name();
    if wanted.is_some_and(|wanted| wanted != name) {
        return Err(Failure::new(format!("{} holds member {name}", dir.display()), "omit --name"));
    }
    Ok((prepared, Target { name, dir, local }))
}

/// The caller keeps `download` for as long as it reads the log.
fn read_backup(
    flags: &Recover,
    (from, to): (&Path, &Path),
    download: &mut Option<snapshots::PlainLog>,
    output: Output,
) -> Result<(Prepared, Target), Failure> {
    let until = flags.at.as_ref().map(When::without_mark).transpose()?.map(|at| match at {
        AsOf::Revision(revision) => Moment::Revision(Revision(revision)),
        AsOf::At(time) => Moment::Time(Millis(time)),
        AsOf::Ago(ago) => Moment::Time(Millis(rt::wall().0.saturating_sub(ago))),
    });
    if let Some(name) = &flags.name {
        pki::subject::check_name(name)
            .map_err(|error| Failure::new(error, "choose another --name"))?;
    }
    let passphrase = flags.passphrase.read()?;
    let mut local = LocalCluster::around(to)?;
    if local.is_none() {
        check_target(to)?;
    }

    let log = snapshots::log_dir(from, || Ok(passphrase.clone()))?;
    *download = snapshots::PlainLog::of_download(from, &log);
    progress(output, from);
    let extent = Extent { until, all_history: flags.all_history, ..Extent::default() };
    let access = if flags.consent.dry_run { Access::Concurrent } else { Access::Locked };
    let prepared = Prepared::of_backup(&log, &passphrase, extent, access)?;
    let members = prepared.members();
    let was_local = members.iter().all(|one| is_member_of_up(&one.name, &one.api, &one.link));
    if local.is_none() && was_local && flags.name.is_none() && !to.join("recovering").exists() {
        local = Some(LocalCluster::new(to));
    }
    let target = match local {
        Some(local) => {
            local.check_cluster(prepared.cluster())?;
            Target { name: "m1".into(), dir: local.dir.join("members/m1"), local: Some(local) }
        }
        None => {
            let name = flags.name.clone().unwrap_or_else(|| prepared.name());
            Target { name, dir: to.to_owned(), local: None }
        }
    };
    Ok((prepared, target))
}

/// Says what is kept and what is lost.
fn describe(report: &Report, is_backup: bool) -> String {
    let Report { cluster, member, revision, time, objects, .. } = report;
    let mut lines = vec![format!(
        "Cluster {cluster} continues with {member} alone, at revision {revision} of {time}, with \
         {objects} objects."
    )];
    if let Some(damage) = &report.damage {
        lines.push(format!("The log is damaged: {}.", damage.error));
        lines.push(match damage.entries {
            0 => "The history is lost. Later writes may be lost too, even acknowledged ones."
                .to_owned(),
            lost => format!(
                "The history is lost, and so are at least {lost} later entries, up to {}.",
                damage.until
            ),
        });
    }
    if let Some(reached) = report.truncated_from {
        lines.push(format!(
            "This backup is incomplete: it once had revision {reached}. If it is a copy, copy it \
             again."
        ));
    }
    lines.extend(report.left_out.iter().flat_map(describe_left_out));
    if report.clock_behind {
        lines.push(
            "This machine's clock is behind the log. Correct it first: otherwise revisions of an \
             earlier recovery may be used again."
                .into(),
        );
    }
    let former = match report.former_members.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => report.former_members.concat(),
    };
    if is_backup {
        lines.push(
            "What the cluster wrote after the end of the backup is lost, and not listed here."
                .into(),
        );
        lines.push(
            "If that includes a rotation of the authority, run `rutter authority rotate` again, \
             and only then give the nodes new tokens."
                .into(),
        );
    } else if !former.is_empty() {
        lines.push(format!("What {former} wrote without {member} is lost."));
    }
    if is_backup || !former.is_empty() || report.damage.is_some() {
        lines.extend(UNKNOWN_LOSSES.map(str::to_owned));
    }
    if !former.is_empty() {
        lines.push(format!("{former} can never come back: keep them stopped."));
    }
    lines.join("\n") + "\n"
}

fn describe_left_out(later: &LeftOut) -> Vec<String> {
    let mut lines = vec![format!(
        "The changes up to revision {} of {} are lost: {} objects vanish, {} go back, and {} \
         deleted ones return.",
        later.revision, later.time, later.created, later.changed, later.deleted
    )];
    let corrections = &later.corrections;
    for (names, text) in [
        (&later.nodes, "These nodes must join again"),
        (&corrections.access, "Access that was revoked may return with these objects"),
        (&corrections.bound_tokens, "Tokens that were revoked by deleting these are valid again"),
        (&corrections.shut_out_nodes, "These nodes were deleted since then, and stay shut out"),
        (
            &corrections.newer_secrets,
            "These Secrets keep their newest version, because the old key was forgotten",
        ),
        (
            &corrections.claims,
            "The volumes of these claims were deleted or recycled since then. A local-path volume \
             gets its data back if its node still has it; otherwise the mount fails",
        ),
    ] {
        if !names.is_empty() {
            lines.push(format!("{text}: {}.", names.join(", ")));
        }
    }
    for MovedPod { namespace, name, node, later_name, later_node } in &later.moved_pods {
        let node = node.as_deref().unwrap_or("any node");
        lines.push(format!(
            "Pod {namespace}/{name} may start on {node} while {later_name} still runs on \
             {later_node} with its name or claim. To prevent that, shut {later_node} down first."
        ));
    }
    if corrections.secrets > 0 {
        lines.push(format!(
            "Secrets that are lost, because their key was forgotten since then: {}. Lists of \
             Secrets fail until you delete these; `rutter status` names them.",
            corrections.secrets
        ));
    }
    lines
}
