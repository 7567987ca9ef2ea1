//! `rutter export`: writes a period of a cluster's history or of a recording as one file, without
//! its private values. The audit log of a recorded cluster adds the users of the changes.
use crate::escape::escape;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::cluster::ClusterFlags;
use crate::flags::when::When;
use crate::log_directory::LogDirectory;
use crate::{export, local_time, output, replay, stopped};
use api::format::shell::Command;
use control::single::export::{LogPeriod, PeriodEdits, PeriodEnd, RecoveryError};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;
use hyper::Method;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use recorder::audit::{Attribution, AuditError, Authors};
use recorder::export::{ConcealedValues, Concealer};
use rt::durable::{self, Readers};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use store::disk::Disk as _;
use store::disk::memory::MemoryDisk;

/// The pause between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
const SECRETS_PATH: &str = "/api/v1/secrets?limit=50";
const CONCEALED_NOTICE: &str = "It conceals the values of Secrets, variables, arguments, \
    ConfigMaps and credential-like fields, also where other objects quote them, and has no output \
    of containers.\nIt has the names of objects and users, labels, images, addresses and all other \
    fields.";
const KEPT_NOTICE: &str = "It conceals only Secrets, and what the rules of a recording name.\nIt \
    has the passwords in variables, arguments, ConfigMaps, custom objects and the recorded output \
    of containers.";

#[derive(Debug, clap::Args)]
pub(crate) struct ExportFlags {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The file to write, such as incident.tar.gz, or - for standard output.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Begin with the objects of this moment: a revision, an age, or a time. Default: the oldest.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    since: Option<When>,
    /// End with this moment. Default: the newest.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    until: Option<When>,
    /// The audit logs of all API servers of the recorded cluster, with gzip if a name ends with
    /// .gz. They name the users of the changes.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    audit_log: Vec<PathBuf>,
    /// Keep the values of variables, arguments, ConfigMaps and all other fields, and the recorded
    /// output of containers. The values of Secrets are concealed all the same.
    #[arg(long)]
    keep_values: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ExportReport {
    file: PathBuf,
    bytes: usize,
    /// The state with which the export begins, and that with which it ends.
    first: Moment,
    last: Moment,
    has_values: bool,
    /// With an audit log: the changes that clients have made, and those whose user was found.
    client_changes: Option<usize>,
    named_changes: Option<usize>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Moment {
    revision: Revision,
    time: String,
}

pub(crate) async fn run(flags: &ExportFlags, output: Output) -> Result<(), Failure> {
    let is_piped = flags.to == Path::new("-");
    if is_piped && io::stdout().is_terminal() {
        let next = "redirect it to a file, and run `kubectl exec` without -t";
        return Err(Failure::new("standard output is a terminal", next));
    }
    if !is_piped && flags.to.symlink_metadata().is_ok() {
        return Err(Failure::new(format!("{} exists", flags.to.display()), "choose another --to"));
    }
    let moments = resolve_moments(flags).await?;
    let directory = LogDirectory::open(&flags.cluster, output).await?;
    let mut dir = directory.path.clone();
    if !replay::is_recording(&dir) {
        (_, dir) = replay::open_newest(&dir)?;
    }
    let period = read_period(&dir, moments)?;
    let authors = match flags.audit_log.as_slice() {
        [] => None,
        files => Some(find_authors(&period, files, &dir)?),
    };

    let values =
        if flags.keep_values { ConcealedValues::OnlySecrets } else { ConcealedValues::All };
    let key = Vec::from_iter((0..4).flat_map(|_| rt::random().to_le_bytes()));
    let mut concealer = Concealer::new(values, &key);
    let mut progress = ExportProgress { output, printed: rt::now() };
    check_size(period.entry_bytes().map_err(|error| unreadable(&dir, &error))?)?;
    if values == ConcealedValues::All {
        collect_values(&mut concealer, &period, &dir, &mut progress)?;
        if flags.cluster.dir.as_ref() != Some(&directory.path) {
            collect_present_secrets(&mut concealer, &flags.cluster).await?;
        }
    }

    let mut emptied = BTreeSet::new();
    let mut edits = PeriodEdits {
        command: &mut |command| {
            if let Some(authors) = &authors {
                authors.name(command);
            }
            concealer.note(command);
        },
        object: &mut |object, update| {
            progress.print("Writing", object);
            concealer.object(object, update, &mut emptied)
        },
    };
    let log = copy_period(&period, &mut edits, &dir)?;
    let mut packed = Vec::new();
    export::pack(&log, &mut packed).expect("both are in memory");
    let written = if is_piped {
        io::stdout().write_all(&packed).and_then(|()| io::stdout().flush())
    } else {
        durable::write(&flags.to, &packed, Readers::Owner)
    };
    written.map_err(|error| {
        Failure::new(
            format!("{}: {error}", flags.to.display()),
            "make space, or choose another --to",
        )
    })?;

    let moment =
        |view: store::view::View| Moment { revision: view.revision(), time: view.time().rfc3339() };
    let report = ExportReport {
        file: flags.to.clone(),
        bytes: packed.len(),
        first: moment(period.first()),
        last: moment(period.last()),
        has_values: flags.keep_values,
        client_changes: authors.as_ref().map(|authors| authors.changes),
        named_changes: authors.as_ref().map(Authors::named),
        warnings: period.last().recording().unwrap_or_default().warnings(None),
    };
    match output {
        Output::Text if is_piped => eprint!("{}", report.text()),
        _ if is_piped => eprintln!("{}", json!(report)),
        _ => output::print(output, &json!(report), |_| {
            let console = Command::new("rutter console --dir").path(&flags.to);
            format!("{}Read it with `{console}`.\n", report.text())
        }),
    }
    let asked = flags.since.as_ref().map(|_| moments.0);
    require_complete(asked, &period, &emptied)
}

/// Fails if the file lacks something that the log was asked for.
fn require_complete(
    since: Option<Revision>,
    period: &LogPeriod,
    emptied: &BTreeSet<Key>,
) -> Result<(), Failure> {
    let first = period.first().revision();
    let failure = if since.is_some_and(|since| since < first) {
        Failure::incomplete(
            format!("the file begins after --since, because the history does, at revision {first}"),
            "use it as it is; to exit with 0, leave out --since",
        )
    } else if let Some(key) = emptied.first() {
        Failure::incomplete(
            format!(
                "the file has only the names of objects that are too large when concealed: {}, \
                 such as {key}",
                emptied.len()
            ),
            "use it as it is, or export a period without them",
        )
    } else {
        return Ok(());
    };
    Err(failure)
}

/// Returns the revisions of `--since` and `--until`.
async fn resolve_moments(flags: &ExportFlags) -> Result<(Revision, Option<Revision>), Failure> {
    let mut since = Revision(0);
    if let Some(when) = &flags.since {
        since = when.resolve_in(&flags.cluster, Some(since)).await?;
    }
    let mut until = None;
    if let Some(when) = &flags.until {
        until = Some(when.resolve_in(&flags.cluster, None).await?);
    }
    if until.is_some_and(|until| until < since) {
        return Err(
            Failure::new("--until is before --since", "exchange them").with_code(EXIT_USAGE)
        );
    }
    Ok((since, until))
}

fn read_period(
    dir: &Path,
    (since, until): (Revision, Option<Revision>),
) -> Result<LogPeriod, Failure> {
    let too_late = |flag, end| {
        let what = format!("the history ends before {flag}, with revision {end}");
        Failure::new(what, "give an earlier moment")
    };
    let end = if replay::is_recording(dir) { PeriodEnd::Written } else { PeriodEnd::Committed };
    let period = LogPeriod::read(&replay::open_disk(dir)?, since, until, end);
    let period = period.map_err(|error| match error {
        RecoveryError::TooLate(end) => too_late("--until", end),
        RecoveryError::TooEarly(start) => Failure::new(
            format!("the history begins after --until, with revision {start}"),
            "give a later moment",
        ),
        error => unreadable(dir, &error),
    })?;
    if since > period.last().revision() {
        return Err(too_late("--since", period.last().revision()));
    }
    if period.newest().recording().is_some() && period.last().recording().is_none() {
        return Err(Failure::new("nothing was recorded by then", "give a later --until"));
    }
    Ok(period)
}

fn unreadable(dir: &Path, error: &dyn std::fmt::Display) -> Failure {
    let next = "choose a period after the damage with --since";
    Failure::new(format!("{}: {error}", dir.display()), next)
}

fn find_authors(period: &LogPeriod, files: &[PathBuf], dir: &Path) -> Result<Authors, Failure> {
    if period.last().recording().is_none() {
        let what = "--audit-log is for a recording, and this log names its users already";
        return Err(Failure::new(what, "leave it out").with_code(EXIT_USAGE));
    }
    let mut attribution = Attribution::default();
    let mut replay = period.replay();
    while let Some(entry) = replay.step().map_err(|error| unreadable(dir, &error))? {
        attribution.add_entry(&entry);
    }

    for path in files {
        let shown = path.display();
        let read = File::open(path).map_err(AuditError::from).and_then(|file| {
            let input: Box<dyn Read> = if export::has_gzip_name(path) {
                Box::new(MultiGzDecoder::new(file))
            } else {
                Box::new(file)
            };
            // `rt::input` would need the whole log in memory.
            let text =
                DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
            attribution.add_audit_log(&mut BufReader::new(text))
        });
        let next = "name a file that kube-apiserver has written with --audit-log-path, in JSON";
        let is_cut = read.map_err(|error| Failure::new(format!("{shown}: {error}"), next))?;
        if is_cut {
            output::remark(&format!("warning: {shown} ends within a line, which is not used"));
        }
    }
    Ok(attribution.finish())
}

/// Shows each version of the period to `concealer`, and each Secret whose key lies beside the log.
fn collect_values(
    concealer: &mut Concealer,
    period: &LogPeriod,
    dir: &Path,
    progress: &mut ExportProgress,
) -> Result<(), Failure> {
    let keys = stopped::read_keys(dir)?.keys;
    let mut collect = |object: &Arc<Object>| {
        progress.print("Reading", object);
        concealer.collect(object);
        if let Ok(opened) = keys.open(object) {
            concealer.collect_opened(&opened);
        }
    };
    for object in period.first().all() {
        collect(object);
    }
    let mut replay = period.replay();
    while let Some(entry) = replay.step().map_err(|error| unreadable(dir, &error))? {
        for event in &entry.events {
            collect(&event.object);
        }
    }
    Ok(())
}

/// The copy of a running cluster's log has no keys, so the API supplies the values of its Secrets.
async fn collect_present_secrets(
    concealer: &mut Concealer,
    cluster: &ClusterFlags,
) -> Result<(), Failure> {
    let mut connection = cluster.target()?.connect().await?;
    let mut path = SECRETS_PATH.to_owned();
    loop {
        let page = connection.json(Method::GET, &path, None).await.map_err(|failure| {
            let what =
                format!("cannot read the Secrets, to conceal their copies: {}", failure.what);
            Failure::new(what, "try again, or export a backup with --dir")
        })?;
        for secret in api::unstructured::items(&page, "items") {
            concealer.collect_secret(secret);
        }
        let token = api::unstructured::text(&page["metadata"], "continue");
        if token.is_empty() {
            return Ok(());
        }
        path = format!("{SECRETS_PATH}&continue={}", utf8_percent_encode(token, NON_ALPHANUMERIC));
    }
}

/// Returns the files of the export's log, unless they are more than a reader would unpack.
fn copy_period(
    period: &LogPeriod,
    edits: &mut PeriodEdits<'_>,
    dir: &Path,
) -> Result<MemoryDisk, Failure> {
    let log = control::single::export::write(period, edits);
    let log = log.map_err(|error| unreadable(dir, &error))?;
    let lengths = log.list().and_then(|names| names.iter().map(|name| log.len(name)).sum());
    check_size(lengths.expect("the files are in memory")).map(|()| log)
}

/// A check of the entries protects the memory, and one of the copy also counts the first objects.
fn check_size(bytes: u64) -> Result<(), Failure> {
    // The headers of tar need some space too.
    if bytes < export::BYTES_MAX / 100 * 99 {
        return Ok(());
    }
    Err(Failure::new(
        format!("this period has {} MiB, which is too much for one file", bytes >> 20),
        "choose a shorter one with --since and --until",
    ))
}

struct ExportProgress {
    output: Output,
    printed: rt::Instant,
}

impl ExportProgress {
    fn print(&mut self, work: &str, object: &Object) {
        if self.output == Output::Text && rt::now().since(self.printed) >= PROGRESS_EVERY {
            eprintln!("{work}: revision {} so far.", object.revision);
            self.printed = rt::now();
        }
    }
}

impl ExportReport {
    fn text(&self) -> String {
        let Self { first, last, .. } = self;
        let start = match first.revision.0 {
            0 => "its start".to_owned(),
            revision => format!("revision {revision} at {}", first.time),
        };
        let mut lines = vec![format!(
            "Exported the history from {start} to revision {} at {}, in {} KiB.",
            last.revision,
            last.time,
            self.bytes.div_ceil(1024)
        )];
        if let (Some(named), Some(all)) = (self.named_changes, self.client_changes) {
            lines.push(format!("The audit log names the users of {named} of {all} changes."));
            if named < all {
                lines.push(
                    "The others stay with `somebody`: their requests are not in these files, or \
                     several users may have made them."
                        .into(),
                );
            }
        }
        lines.extend(self.warnings.iter().cloned());
        let notice = if self.has_values { KEPT_NOTICE } else { CONCEALED_NOTICE };
        lines.extend(notice.lines().map(String::from));
        lines.iter().map(|line| escape(&local_time::localize(line)) + "\n").collect()
    }
}
