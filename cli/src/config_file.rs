//! The configuration file of `up`, `control` and `node` (k3s: `config.yaml`).
//!
//! The file has no schema of its own. Each key is looked up among the command's flags, and its
//! value is appended to the command line, so every flag is a setting with the same checks.
//!
//! A flag gets its value from the first of these that has one: the command line, its environment
//! variable, the command's section of the file, the top level of the file, and `--default`.
pub(crate) mod save;
#[cfg(test)]
mod tests;

use crate::failure::Failure;
use crate::flags::launch;
use crate::redaction;
use api::codec::yaml;
use api::format::shell;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, FromArgMatches as _};
use model::redaction::REDACTED;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The commands that read the file. Each may have a section with its name.
const COMMANDS: [&str; 3] = ["up", "control", "node"];
/// A flag is suggested for an unknown key if more than this share of their letters needs no edit.
const SIMILARITY_MIN: f64 = 0.65;
/// Keys of k3s and Kubernetes whose counterpart has another name. The first that the command has
/// is suggested.
const RENAMED_KEYS: [(&str, &str); 18] = [
    ("advertise-address", "advertise-api"),
    ("bind-address", "api"),
    ("cluster-init", "found"),
    ("container-runtime-endpoint", "runtime"),
    ("data-dir", "dir"),
    ("disable-network-policy", "disable"),
    ("flannel-backend", "pod-routes"),
    ("flannel-iface", "node-ip"),
    ("hostname-override", "name"),
    ("https-listen-port", "api-port"),
    ("https-listen-port", "api"),
    ("root-dir", "kubelet-dir"),
    ("secure-port", "api-port"),
    ("secure-port", "api"),
    ("server", "join"),
    ("service-cluster-ip-range", "service-cidr"),
    ("token", "token-file"),
    ("tracing", "otlp-endpoint"),
];
/// How their other keys begin. A flag with a similar name does something else.
const FOREIGN_PREFIXES: [&str; 21] = [
    "agent-token",
    "audit-log-maxage",
    "authorization-",
    "cluster-dns",
    "cluster-reset",
    "container-log-max-files",
    "datastore-",
    "default-local-storage-path",
    "disable-agent",
    "disable-helm-controller",
    "disable-kube-proxy",
    "embedded-registry",
    "etcd-",
    "flannel-",
    "protect-kernel-defaults",
    "registry-",
    "rootless",
    "secrets-encryption",
    "selinux",
    "system-default-registry",
    "write-kubeconfig",
];

#[derive(Debug, clap::Args)]
pub(crate) struct ConfigFlags {
    /// YAML file with settings. Its keys are the names of these flags, and a flag wins over its
    /// key.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// For the systemd units: the file to read without --config, if it exists.
    #[arg(long, value_name = "FILE", hide = true)]
    default_config: Option<PathBuf>,
    /// For the systemd units: a setting that the file may replace.
    #[arg(long, value_name = "KEY=VALUE", hide = true)]
    default: Vec<String>,
}

/// The arguments that set each flag, by the flag's id. A switch that is off has none.
type Settings = BTreeMap<String, Vec<String>>;

/// Returns the command line with the settings of its file. An invalid command line stays as it is,
/// so that the caller's parser reports it.
///
/// # Errors
/// If the file cannot be read, or has an unknown key or an invalid value.
pub(crate) fn add_settings(
    definition: &Command,
    mut arguments: Vec<String>,
) -> Result<Vec<String>, Failure> {
    if !arguments.iter().any(|argument| COMMANDS.contains(&argument.as_str())) {
        return Ok(arguments);
    }
    let program = with_optional_flags(definition);
    let Ok(matches) = program.clone().try_get_matches_from(&arguments) else {
        return Ok(arguments);
    };
    let Some((command, given)) = matches.subcommand().filter(|(name, _)| COMMANDS.contains(name))
    else {
        return Ok(arguments);
    };
    // Outside Linux, the commands run no member and no node, and so have no settings.
    if !crate::os::machine::runs_servers() {
        return Ok(arguments);
    }
    let flags = ConfigFlags::from_arg_matches(given).expect("each of the commands has these flags");
    let reader = Reader { program: &program, command };

    let defaults = flags.default.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
    let defaults = defaults.map(|(key, value)| (key.to_owned(), value.into())).collect();
    let mut settings = reader.level(&defaults, |_, failure| failure)?;
    // A file that may exist but cannot be examined is read, so that the error shows.
    let default_file = flags.default_config.filter(|path| path.try_exists().unwrap_or(true));
    if let Some(path) = flags.config.or(default_file) {
        settings.extend(reader.file(&path).map_err(|failure| {
            Failure::new(format!("{}: {}", path.display(), failure.what), failure.next)
        })?);
    }

    for (id, words) in settings {
        if matches!(given.value_source(&id), None | Some(ValueSource::DefaultValue)) {
            arguments.extend(words);
        }
    }
    Ok(arguments)
}

/// Returns the definition of `COMMANDS` without required flags, because the file may have those.
/// It has no other command, because it is copied for each key.
fn with_optional_flags(definition: &Command) -> Command {
    let commands = definition.get_subcommands().filter(|one| COMMANDS.contains(&one.get_name()));
    Command::new("rutter")
        .no_binary_name(true)
        .args(definition.get_arguments().cloned())
        .subcommands(commands.map(|command| command.clone().mut_args(|flag| flag.required(false))))
}

/// Turns keys into the flags of one command.
struct Reader<'a> {
    program: &'a Command,
    command: &'a str,
}

impl Reader<'_> {
    fn file(&self, path: &Path) -> Result<Settings, Failure> {
        let text = rt::input::read_text(path)
            .map_err(|error| Failure::new(error, "give --config a readable file"))?;
        let (value, document) = parse_document(&text)?;
        let mut top = as_map(value, "the file").map_err(|failure| document.locate("", failure))?;
        let has_section = top.contains_key(self.command);
        let mut take_section = |name: &str| {
            let keys =
                as_map(top.remove(name).unwrap_or_default(), &format!("the section `{name}`"));
            keys.map_err(|failure| document.locate(name, failure))
        };
        let section = take_section(self.command)?;
        // Each other command checks its own section, so that a mistake there stops only that one.
        for other in COMMANDS {
            let keys = take_section(other)?;
            // `up` runs members and nodes, so their sections would seem to have an effect. Beside a
            // section for `up`, they are clearly those of other services.
            if self.command == "up" && !has_section && !keys.is_empty() {
                let error = format!("the command `up` does not read the section `{other}`");
                let failure = Failure::new(error, "move its keys to the top level");
                return Err(document.locate(other, failure));
            }
        }

        let mut settings = self.level(&top, |key, failure| document.locate(key, failure))?;
        let locate =
            |key: &str, failure| document.locate(&format!("{}.{key}", self.command), failure);
        settings.extend(self.level(&section, locate)?);
        Ok(settings)
    }

    /// Reads the keys of the top level or of a section. `locate` adds a key's line to its error.
    fn level(
        &self,
        keys: &Map<String, Value>,
        locate: impl Fn(&str, Failure) -> Failure,
    ) -> Result<Settings, Failure> {
        let mut settings = Settings::new();
        for (key, value) in keys {
            self.add(&mut settings, key, value).map_err(|failure| locate(key, failure))?;
        }
        Ok(settings)
    }

    fn add(&self, settings: &mut Settings, key: &str, value: &Value) -> Result<(), Failure> {
        redaction::note_argument(key);
        let flag = self.find(self.command, key).ok_or_else(|| self.unknown(key))?;
        let words = arguments(flag, key, value)?;
        for word in &words {
            redaction::note_argument(word);
        }
        self.check(key, &words)?;
        if settings.insert(flag.get_id().to_string(), words).is_some() {
            let error = format!("`{key}` is also set under its other name");
            return Err(Failure::new(error, "remove one of the two keys"));
        }
        Ok(())
    }

    /// Parses the values of one key alone, so that their error can name the file and the line.
    fn check(&self, key: &str, words: &[String]) -> Result<(), Failure> {
        let line = [self.command].into_iter().chain(words.iter().map(String::as_str));
        match self.program.clone().try_get_matches_from(line) {
            // Another key may have a flag that this one requires.
            Err(error) if error.kind() != ErrorKind::MissingRequiredArgument => Err(Failure::new(
                format!("`{key}` has an invalid value: {}", reason_of(&error)),
                format!("see `{}`", shell::Command::new("rutter help").word(self.command)),
            )),
            _ => Ok(()),
        }
    }

    /// The flags of a command that the file can set, with the global ones.
    fn flags(&self, command: &str) -> impl Iterator<Item = &Arg> {
        let command = self.program.find_subcommand(command).expect("the command exists");
        let all = command.get_arguments().chain(self.program.get_arguments());
        let launch: &[&str] = if command.get_name() == "up" { &launch::FLAGS } else { &[] };
        all.filter(move |flag| {
            let name = flag.get_long().unwrap_or_default();
            !["config", "default-config", "default"].contains(&name) && !launch.contains(&name)
        })
    }

    fn find(&self, command: &str, key: &str) -> Option<&Arg> {
        self.flags(command).find(|flag| {
            flag.get_long() == Some(key)
                || flag.get_all_aliases().unwrap_or_default().contains(&key)
        })
    }

    fn unknown(&self, key: &str) -> Failure {
        let error = format!("`{}` is not a setting of the command `{}`", shown(key), self.command);
        let owner = |key| COMMANDS.into_iter().rfind(|command| self.find(command, key).is_some());
        let mut renamed =
            RENAMED_KEYS.iter().filter(|(name, _)| *name == key).map(|(_, ours)| *ours);
        let next = if let Some(owner) = owner(key) {
            if self.command == "up" {
                format!("remove it, or run `rutter {owner}`, which has it")
            } else {
                format!("remove it, or move it into the section `{owner}:`")
            }
        } else if key.ends_with("-arg") {
            "write each of its flags as a key of its own, such as `max-pods: 250`".to_owned()
        } else if let Some(ours) =
            renamed.clone().find(|ours| self.find(self.command, ours).is_some())
        {
            format!("did you mean `{ours}`?")
        } else if let Some((ours, owner)) = renamed.find_map(|ours| Some((ours, owner(ours)?))) {
            format!("its counterpart is `{ours}`, of the command `{owner}`")
        } else if FOREIGN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            "remove it, and see docs/guides/operations/configuration.md".to_owned()
        } else if let Some(similar) = self.similar(key) {
            format!("did you mean `{similar}`?")
        } else {
            "the keys are the flags that --help lists".to_owned()
        };
        Failure::new(error, next)
    }

    fn similar(&self, key: &str) -> Option<&str> {
        // The kubelet's file writes `max-pods` as `maxPods`.
        let letters = |name: &str| name.to_ascii_lowercase().replace(['-', '_'], "");
        let key = letters(key);
        let visible = self.flags(self.command).filter(|flag| !flag.is_hide_set());
        let names = visible.filter_map(Arg::get_long).chain(COMMANDS);
        let scored =
            names.map(|name| (strsim::normalized_damerau_levenshtein(&key, &letters(name)), name));
        let (similarity, name) = scored.max_by(|left, right| left.0.total_cmp(&right.0))?;
        (similarity > SIMILARITY_MIN).then_some(name)
    }
}

/// The document of the file that has the settings.
#[derive(Clone, Copy, Default)]
struct Document<'a> {
    text: &'a str,
    lines_before: usize,
}

impl Document<'_> {
    /// Begins `failure` with the line of a key, such as `node.max-pods`.
    fn locate(self, key: &str, failure: Failure) -> Failure {
        self.at(yaml::FieldLines::new(self.text).line(key), failure)
    }

    fn at(self, line: usize, failure: Failure) -> Failure {
        Failure { what: format!("line {}: {}", self.lines_before + line, failure.what), ..failure }
    }
}

/// Parses the file's only document. A file with nothing but comments is null.
fn parse(file: &str) -> Result<Value, Failure> {
    parse_document(file).map(|(value, _)| value)
}

/// Like [`parse`], but also returns the document.
fn parse_document(file: &str) -> Result<(Value, Document<'_>), Failure> {
    let mut found = (Value::Null, Document::default());
    let mut lines_before = 0;
    for text in yaml::documents(file) {
        let document = Document { text, lines_before };
        let parsed = yaml::parse_file(text).map_err(|error| {
            document.at(error.line, Failure::new(&error.message, "correct the YAML"))
        })?;
        if let Some(key) = parsed.duplicates.first() {
            let error = format!("`{}` is set twice", shown(key));
            return Err(document.locate(key, Failure::new(error, "keep one, or write a list")));
        }
        if found.0.is_null() {
            found = (parsed.value, document);
        } else if !parsed.value.is_null() {
            let failure = Failure::new("the file has several documents", "remove the line `---`");
            return Err(document.at(1, failure));
        }
        lines_before += text.matches('\n').count();
    }
    Ok(found)
}

/// Says why a flag refuses a value. Unlike clap's message, it lacks the value, which may be a
/// credential under the wrong key.
fn reason_of(error: &clap::Error) -> String {
    if let Some(ContextValue::Strings(choices)) = error.get(ContextKind::ValidValue)
        && !choices.is_empty()
    {
        return format!("expected one of {}", choices.join(", "));
    }
    let Some(cause) = std::error::Error::source(error) else {
        return "expected a value that is not empty".into();
    };
    let reason = cause.to_string();

    // Our parsers quote the value or a part of it, and clap begins with a number out of range.
    if let Some((before, rest)) = reason.split_once('"')
        && let Some((_, after)) = rest.rsplit_once('"')
    {
        return format!("{before}{REDACTED}{after}");
    }
    match error.get(ContextKind::InvalidValue) {
        Some(ContextValue::String(value)) if reason.starts_with(&format!("{value} ")) => {
            format!("it{}", &reason[value.len()..])
        }
        _ => reason,
    }
}

/// Cuts a key where a name cannot go on. YAML reads `{token:hunter2}` as one key.
fn shown(key: &str) -> String {
    let is_in_name = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    match key.split_once(|letter| !is_in_name(letter)) {
        Some((name, _)) => format!("{name}{REDACTED}"),
        None => key.to_owned(),
    }
}

fn as_map(value: Value, subject: &str) -> Result<Map<String, Value>, Failure> {
    match value {
        Value::Null => Ok(Map::new()),
        Value::Object(map) => Ok(map),
        _ => Err(Failure::new(format!("{subject} is not a map"), "write lines like `key: value`")),
    }
}

/// Returns the arguments that give `flag` this value.
fn arguments(flag: &Arg, key: &str, value: &Value) -> Result<Vec<String>, Failure> {
    let wrong = |problem: &str, next: &str| Err(Failure::new(format!("`{key}` {problem}"), next));
    let values = match (flag.get_action(), value) {
        (ArgAction::SetTrue, Value::Bool(true)) => return Ok(vec![format!("--{key}")]),
        (ArgAction::SetTrue, Value::Bool(false)) => return Ok(Vec::new()),
        (ArgAction::SetTrue, _) => return wrong("is a switch", "write true or false"),
        (ArgAction::Append, Value::Array(items)) => items.as_slice(),
        (_, value) => std::slice::from_ref(value),
    };

    let mut words = Vec::new();
    for value in values {
        words.push(match value {
            Value::String(text) => format!("--{key}={text}"),
            Value::Number(number) if !number.is_f64() => format!("--{key}={number}"),
            // YAML reads `no` as false and `1.10` as 1.1, so the operator's text is lost.
            Value::Bool(_) | Value::Number(_) => {
                return wrong("needs a text or a whole number", "put the value in quotes");
            }
            Value::Null => return wrong("has no value", "give it one, or remove the key"),
            Value::Array(_) | Value::Object(_) => {
                return wrong("cannot have this list or map", "write the value as for the flag");
            }
        });
    }
    Ok(words)
}
