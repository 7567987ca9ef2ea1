//! `rutter record`: copies the changes of any cluster into a log, and serves that to the debugger.
mod source_client;

use crate::commands::export;
use crate::directory::entries;
use crate::export::RECORDING_FILE;
use crate::failure::{Failure, Output};
use crate::flags::retention::{Limit, parse_age, parse_bytes};
use crate::flags::scope::valid_name;
use crate::{child, kubeconfig, local_time, output, program, replay, stopped};
use api::format::shell::Command;
use client::{ApiConnector, ApiError, ConfigError, Kubeconfig, KubeconfigFiles, PluginError};
use control::config::RetentionPolicy;
use control::single::offline::{self, Member};
use futures::FutureExt as _;
use recorder::{ConcealRule, RecordError, Recorder, RecordingOmissions, Rules, Source};
use rt::IgnoreError as _;
use rt::durable::{self, Readers};
use serde_json::json;
use source_client::SourceClient;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How often new gaps are printed.
const WARNINGS_EVERY: Duration = Duration::from_secs(5);
/// The resources that an error names.
const NAMED_MAX: usize = 5;
const FREE_SPACE: &str = "make space or correct the directory, and the same command continues";

#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct RecordFlags {
    #[command(subcommand)]
    subcommand: Option<RecordCommand>,
    /// The directory of the recording.
    #[arg(long, value_name = "DIR", required = true)]
    to: Option<PathBuf>,
    /// Kubeconfig of the cluster. Default: that of kubectl, or the pod's service account.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// The context of the kubeconfig. Default: the current one. In a pod, it is the context that
    /// the printed commands name.
    #[arg(long)]
    context: Option<String>,
    /// Record only this namespace, and the objects without one. Default: all.
    #[arg(short, long, value_parser = valid_name)]
    namespace: Option<String>,
    /// Also keep the last lines of each container that fails. Default number: 50.
    #[arg(long, value_name = "LINES", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "50", value_parser = clap::value_parser!(u32).range(1..=1000))]
    container_logs: Option<u32>,
    /// Leave out these kinds, such as configmaps,certificates.cert-manager.io.
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    omit: Vec<String>,
    /// Leave out the kinds that you may not read. Otherwise they make the exit code 6.
    #[arg(long)]
    omit_forbidden: bool,
    /// Keep only a hash of this field, such as pods:env.value or configmaps:data.
    #[arg(long, value_name = "KIND:FIELD", value_delimiter = ',')]
    conceal: Vec<ConcealRule>,
    /// Record the present objects, and end.
    #[arg(long, conflicts_with = "command")]
    once: bool,
    /// How long to keep history, or `forever`.
    #[arg(long, value_parser = parse_age, default_value = "30d")]
    keep_age: Limit,
    /// How much history to keep, or `all`. Less is kept if the disk has little free space.
    #[arg(long, value_parser = parse_bytes, default_value = "32GiB")]
    keep_bytes: Limit,
    /// Record while this command runs, and exit with its code if it fails.
    #[arg(last = true)]
    command: Vec<String>,
}

#[derive(Debug, clap::Subcommand)]
enum RecordCommand {
    /// The same as `rutter export`.
    Export(export::ExportFlags),
}

pub(crate) async fn run(flags: &RecordFlags, output: Output) -> Result<(), Failure> {
    if let Some(RecordCommand::Export(flags)) = &flags.subcommand {
        return export::run(flags, output).await;
    }
    let dir = flags.to.as_deref().expect("the flag is required without a subcommand");
    let source = source(flags).await?;
    source.check(&proven_rules(dir, flags)).await?;
    claim_directory(dir)?;
    let keep = RetentionPolicy {
        age: flags.keep_age.value.map(Duration::from_secs),
        bytes: flags.keep_bytes.value,
        ..RetentionPolicy::default()
    };
    let member = control::single::sole_member::open(dir, keep).await;
    let member = member.map_err(|error| Failure::new(error, FREE_SPACE))?;

    let result = record(flags, dir, &member, source, output).await;
    member.stop().await;
    std::fs::remove_file(dir.join("kubeconfig"))
        .ignore_error("a file that stays gives no access, because its server has ended");
    result
}

async fn record(
    flags: &RecordFlags,
    dir: &Path,
    member: &Member,
    source: Source,
    output: Output,
) -> Result<(), Failure> {
    let starting = Recorder::start(member.clone(), source);
    let progress = async {
        loop {
            rt::sleep(WARNINGS_EVERY).await;
            eprintln!("Listing: {} objects so far.", member.view().all().count());
        }
    };
    let recorder = rt::race(starting, progress).await?;
    let served = offline::serve(member.clone(), Default::default()).await;
    let served =
        served.map_err(|error| Failure::new(error, "check that the loopback interface is up"))?;
    durable::write(&dir.join("kubeconfig"), served.as_bytes(), Readers::Owner)
        .map_err(|error| unwritable(dir, &error))?;
    rt::spawn("warnings", print_warnings(member.clone(), announce(flags, dir, member, output)));

    if flags.command.is_empty() {
        let stop = if flags.once { async {}.boxed() } else { program::stopped().boxed() };
        return require_complete(flags, recorder.run(stop).await?);
    }
    // A recording that fails must not end the command.
    let (ended, stop) = tokio::sync::oneshot::channel::<()>();
    let mut command = child::keep_output_apart(child::command(&flags.command), output);
    let running = child::run(&mut command).inspect(|_| drop(ended));
    let (ran, recorded) =
        futures::future::join(running, recorder.run(stop.map(drop).boxed())).await;
    let recorded = recorded.map_err(Failure::from).and_then(|it| require_complete(flags, it));
    if ran.is_ok() {
        return recorded;
    }
    if let Err(failure) = recorded {
        failure.print("rutter", output);
    }
    let console = Command::new("rutter console --dir").path(dir);
    eprintln!("The command failed. See what happened: {console}");
    ran
}

/// Fails if the recording lacks something that the flags have asked for. A longer run may have gaps
/// and lose the output of containers, which its readers are told.
fn require_complete(flags: &RecordFlags, omissions: RecordingOmissions) -> Result<(), Failure> {
    let RecordingOmissions { forbidden, mut unlisted, interrupted, too_large, unread_logs } =
        omissions;
    if flags.once {
        unlisted.extend(interrupted);
    }
    let lacks = |what: &str, resources: &BTreeSet<String>| {
        let named = Vec::from_iter(resources.iter().take(NAMED_MAX).map(String::as_str));
        let more = match resources.len() - named.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("the recording lacks {what}: {}{more}", named.join(", "))
    };
    let failure = if !unlisted.is_empty() {
        Failure::incomplete(
            lacks("kinds that could not be read", &unlisted),
            "repeat the command, or leave them out with --omit",
        )
    } else if !forbidden.is_empty() && !flags.omit_forbidden {
        Failure::incomplete(
            lacks("kinds that this user may not read", &forbidden),
            "use a kubeconfig that may list and watch them, or add --omit-forbidden",
        )
    } else if !too_large.is_empty() {
        Failure::incomplete(
            lacks("objects that are too large or deep, of these kinds", &too_large),
            "use it without them, or leave out their kinds with --omit",
        )
    } else if flags.once && unread_logs > 0 {
        Failure::incomplete(
            format!("the recording lacks the output of failed containers: {unread_logs}"),
            "check `kubectl logs`, or leave out --container-logs",
        )
    } else {
        return Ok(());
    };
    Err(failure)
}

/// Returns the rules that have found their field in an earlier run. It may be absent at present.
fn proven_rules(dir: &Path, flags: &RecordFlags) -> BTreeSet<String> {
    if flags.conceal.is_empty() || !dir.is_dir() || !replay::is_recording(dir) {
        return BTreeSet::new();
    }
    // A log that cannot be read is reported when it is opened for writing.
    let member = replay::open_newest(dir).and_then(|(log, _)| stopped::open_member(log, dir));
    let recording = member.ok().and_then(|member| member.view().recording()).unwrap_or_default();
    let found = recording.concealed.into_iter().filter(|(_, resources)| !resources.is_empty());
    found.map(|(rule, _)| rule).collect()
}

/// Prints what is recorded, and returns the warnings among that.
fn announce(flags: &RecordFlags, dir: &Path, member: &Member, output: Output) -> Vec<String> {
    let recording = member.view().recording().unwrap_or_default();
    let warnings = recording.warnings(None);
    let mut lines = vec![format!(
        "Recording {} kinds of {}. Nothing is written there.",
        recording.resources.len(),
        recording.context.as_deref().unwrap_or("this cluster")
    )];
    lines.push(if flags.omit.is_empty() && flags.conceal.is_empty() {
        "The values of Secrets are left out. ConfigMaps and pods' variables are kept.".into()
    } else {
        "The values of Secrets are left out, and so is what --omit and --conceal name.".into()
    });
    if flags.container_logs.is_some() {
        lines.push("The last lines of failed containers are kept, whatever they print.".into());
    }
    let unused = recording.concealed.iter().filter(|(_, resources)| resources.is_empty());
    let unused = Vec::from_iter(unused.map(|(rule, _)| {
        format!("warning: --conceal {rule} matches no field so far. Check its spelling.")
    }));
    lines.extend(unused.iter().cloned());
    lines.extend(warnings.iter().map(|warning| local_time::localize(warning)));
    if flags.namespace.is_some() && recording.source.namespace.is_none() {
        lines.push("That namespace did not exist at the first start, or cannot be read.".into());
    }
    lines.push(format!("Read it with `{}`.", Command::new("rutter log --dir").path(dir)));
    match output {
        // Standard output belongs to the command.
        Output::Text => eprintln!("{}", crate::escape::escape_except(&lines.join("\n"), &['\n'])),
        _ => {
            for warning in &unused {
                output::remark(warning);
            }
            output::print(output, &json!(recording), |_| String::new());
        }
    }
    warnings
}

async fn print_warnings(member: Member, mut printed: Vec<String>) {
    loop {
        rt::sleep(WARNINGS_EVERY).await;
        let warnings = member.view().recording().unwrap_or_default().warnings(None);
        for warning in warnings.iter().filter(|warning| !printed.contains(warning)) {
            eprintln!("{}", crate::escape::escape(&local_time::localize(warning)));
        }
        printed = warnings;
    }
}

async fn source(flags: &RecordFlags) -> Result<Source, Failure> {
    let named =
        flags.kubeconfig.clone().map(KubeconfigFiles::named).or_else(kubeconfig::from_environment);
    let own =
        || kubeconfig::path_in_home().filter(|path| path.exists()).map(KubeconfigFiles::named);
    let files = named.or_else(own);
    let (config, context) = match (&files, client::service_address()) {
        (Some(files), _) => {
            let context = flags.context.as_deref();
            (log_in(files, context).await?, Some(files.select(context)?.name))
        }
        (None, Some(address)) => {
            let config = Kubeconfig::in_pod(&address, Path::new(client::SERVICE_ACCOUNT_DIR))?;
            (config, flags.context.clone())
        }
        (None, None) => {
            return Err(Failure::new("there is no kubeconfig", "name one with --kubeconfig"));
        }
    };
    Ok(Source {
        server: [config.server.as_bytes(), config.authority.as_deref().unwrap_or_default()]
            .concat(),
        api: Arc::new(SourceClient::new(ApiConnector::new(config)?)),
        context,
        kubeconfig: files.as_ref().and_then(unusual_file),
        namespace: flags.namespace.clone(),
        hash_key: hash_key(),
        rules: Rules { omit: flags.omit.clone(), conceal: flags.conceal.clone() },
        log_lines: flags.container_logs,
    })
}

/// Gets the first credential. kubectl's discovery runs a failing plug-in five times too.
async fn log_in(files: &KubeconfigFiles, context: Option<&str>) -> Result<Kubeconfig, ConfigError> {
    const ATTEMPTS: u32 = 5;
    const PAUSE: Duration = Duration::from_millis(500);
    for _ in 1..ATTEMPTS {
        match Kubeconfig::log_in(files, context) {
            Err(error @ ConfigError::Plugin { source: PluginError::Exit(_), .. }) => {
                tracing::warn!(%error, "cannot log in; will retry");
                rt::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
    Kubeconfig::log_in(files, context)
}

/// Returns the absolute path of the kubeconfig, if it is one file and not `~/.kube/config`.
fn unusual_file(files: &KubeconfigFiles) -> Option<String> {
    // A pipe such as /dev/stdin cannot be read again.
    let file = files.only().filter(|file| file.is_file())?;
    // That fails only without a working directory. The commands then name only the context.
    let file = std::path::absolute(file).ok()?;
    (kubeconfig::path_in_home().as_ref() != Some(&file)).then(|| file.display().to_string())
}

/// The key stays in the user's home, so that a shared recording reveals no short password.
fn hash_key() -> Vec<u8> {
    let new: Vec<u8> = (0..4).flat_map(|_| rt::random().to_le_bytes()).collect();
    let Some(folder) = crate::directory::state_dir() else { return new };
    let path = folder.join("recorder.key");
    read_or_save_key(&path, &new).unwrap_or_else(|error| {
        tracing::warn!(
            path = %path.display(), %error,
            "cannot use the key file; Secrets will seem to change between runs of the recorder"
        );
        new
    })
}

/// Saves `new` only if the file is missing or damaged, because other recordings need the old key.
fn read_or_save_key(path: &Path, new: &[u8]) -> std::io::Result<Vec<u8>> {
    match std::fs::read(path) {
        Ok(key) if key.len() == new.len() => return Ok(key),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    durable::write(path, new, Readers::Owner)?;
    Ok(new.to_vec())
}

fn claim_directory(dir: &Path) -> Result<(), Failure> {
    if replay::in_use(dir) {
        return Err(Failure::new(
            format!("{} is in use", dir.display()),
            "stop that process, or choose another --to",
        ));
    }
    if dir.is_file() {
        let what = format!("{} is a file, and a recording needs a directory", dir.display());
        return Err(Failure::new(what, "choose another --to"));
    }
    if replay::is_recording(dir) {
        return Ok(());
    }
    // The root of a new volume has `lost+found`.
    if entries(dir)?.iter().any(|entry| !entry.ends_with("lost+found")) {
        return Err(Failure::new(
            format!("{} has files, and is no recording", dir.display()),
            "choose another --to",
        ));
    }
    let marked = durable::create_directory(dir)
        .and_then(|()| durable::write(&dir.join(RECORDING_FILE), b"", Readers::All));
    marked.map_err(|error| unwritable(dir, &error))
}

fn unwritable(dir: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: {error}", dir.display()), FREE_SPACE)
}

impl From<RecordError> for Failure {
    fn from(error: RecordError) -> Self {
        let next = match &error {
            RecordError::Source(ApiError::ListRefused { code: 401, .. } | ApiError::Config(_)) => {
                "log in again, and repeat the command"
            }
            RecordError::Source(_) => "check the context with `kubectl get pods`",
            RecordError::Forbidden => "name a namespace that you may read with -n",
            RecordError::OtherCluster => "choose another --to, or another --context",
            RecordError::OtherNamespace(_) => "use the same -n as before, or choose another --to",
            RecordError::UnknownKind(_) => {
                "choose one of `kubectl api-resources`, or write a later one with its group"
            }
            RecordError::UnknownField(_) => {
                "see `kubectl explain`, and write the key of a map after its field, as data.KEY"
            }
            RecordError::OtherRules(_) => "use the same rules as before, or choose another --to",
            RecordError::Log(_) => FREE_SPACE,
        };
        Self::new(error, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_cannot_be_read_is_not_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("recorder.key");
        std::os::unix::fs::symlink(&path, &path).expect("links to itself");
        assert!(read_or_save_key(&path, b"new").is_err());
        assert!(path.is_symlink());
    }
}
