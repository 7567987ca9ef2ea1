//! The internal command with which the installation script and the package write `config.yaml`:
//!
//! ```text
//! rutter save-settings COMMAND CONFIG VARIABLES [FLAG...]
//! ```
//!
//! It moves `FLAGS` out of VARIABLES, a unit's `EnvironmentFile`, into the section COMMAND of
//! CONFIG, and then adds the given flags. Each flag replaces the key of the same setting. Other
//! keys, comments and variables stay. If the service could read the result differently than the
//! flags, the command fails and changes nothing. It writes UTF-8, whatever the files had.
mod section;
#[cfg(test)]
mod tests;
mod variables;

use super::{COMMANDS, Reader, with_optional_flags};
use crate::failure::Failure;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use rt::durable::{self, Readers};
use serde_json::{Map, Value};
use std::io::{self, ErrorKind};
use std::path::Path;
use variables::UnitVariables;

pub(crate) const COMMAND: &str = "save-settings";

/// Runs the command with the arguments after its name.
///
/// # Errors
/// If a flag is invalid, or a file cannot be read, understood or written.
pub(crate) fn run(definition: &Command, arguments: &[String]) -> Result<(), Failure> {
    let usage = || Failure::new("wrong arguments", "give COMMAND CONFIG VARIABLES [FLAG...]");
    let [command, config_path, variables_path, new_flags @ ..] = arguments else {
        return Err(usage());
    };
    if !COMMANDS.contains(&command.as_str()) {
        return Err(usage());
    }
    let config_path = Path::new(config_path);
    let variables_path = Path::new(variables_path);
    let program = with_optional_flags(definition);
    let reader = Reader { program: &program, command };

    let variables = UnitVariables::parse(&read(variables_path)?)
        .map_err(|failure| in_file(variables_path, &failure))?;
    let old_flags = variables.flags.as_deref().unwrap_or_default();
    let mut keys = to_keys(&reader, old_flags, &variables)
        .map_err(|failure| in_file(variables_path, &failure))?;
    keys.extend(to_keys(&reader, new_flags, &variables)?);

    // The file may have a setting under its other name.
    let is_replaced = |key: &str| {
        let name = reader.find(command, key).and_then(Arg::get_long);
        name.is_some_and(|name| keys.contains_key(name))
    };
    let text = section::update(&read(config_path)?, command, &keys, &is_replaced)
        .map_err(|failure| in_file(config_path, &failure))?;

    // The settings are written first, so after an interruption they are in both files.
    replace(config_path, &text).map_err(|error| unwritable(config_path, &error))?;
    if variables.flags.is_none() {
        return Ok(());
    }
    let moved = if variables.rest.trim().is_empty() {
        durable::remove(variables_path)
    } else {
        replace(variables_path, &variables.rest)
    };
    moved.map_err(|error| unwritable(variables_path, &error))
}

/// Returns the keys that have the same effect as `flags`, each under its flag's main name.
fn to_keys(
    reader: &Reader<'_>,
    flags: &[String],
    variables: &UnitVariables,
) -> Result<Map<String, Value>, Failure> {
    for word in flags {
        crate::redaction::note_argument(word);
    }
    let line = [reader.command].into_iter().chain(flags.iter().map(String::as_str));
    // A key of the file may have a flag that one of these requires.
    let program = reader.program.clone();
    let parsed = match program.clone().try_get_matches_from(line.clone()) {
        Err(error) if error.kind() == clap::error::ErrorKind::MissingRequiredArgument => {
            program.ignore_errors(true).try_get_matches_from(line)
        }
        parsed => parsed,
    };
    let matches =
        parsed.map_err(|error| Failure::from_clap(&error, "rutter", Some(reader.command)))?;
    let given = matches.subcommand_matches(reader.command).expect("the line names the command");
    let is_given = |id: &str| {
        given.ids().any(|known| known == id)
            && given.value_source(id) == Some(ValueSource::CommandLine)
    };
    if ["config", "default_config", "default"].into_iter().any(is_given) {
        let next = "write those settings into config.yaml";
        return Err(Failure::new("--config and --default cannot be saved", next));
    }

    let mut keys = Map::new();
    for flag in reader.flags(reader.command).filter(|flag| is_given(flag.get_id().as_str())) {
        let name = flag.get_long().expect("the commands have only long flags");
        // A variable loses against a flag, but wins over a key.
        let variable = flag.get_env().and_then(|variable| variable.to_str());
        if let Some(variable) = variable.filter(|variable| variables.names.contains(*variable)) {
            let error = format!("the variable {variable} would win over the setting `{name}`");
            return Err(Failure::new(error, "remove the variable"));
        }
        keys.insert(name.to_owned(), value_of(flag, given));
    }
    reader.level(&keys, |_, failure| failure)?;
    Ok(keys)
}

/// Returns the value that the command line has given to `flag`.
fn value_of(flag: &Arg, given: &ArgMatches) -> Value {
    let words = given.get_raw(flag.get_id().as_str()).into_iter().flatten();
    let words = Vec::from_iter(words.map(|word| word.to_string_lossy().into_owned()));
    match flag.get_action() {
        ArgAction::SetTrue => true.into(),
        ArgAction::Append => words.into_iter().map(scalar).collect(),
        _ => scalar(words.join(&flag.get_value_delimiter().unwrap_or(',').to_string())),
    }
}

/// Returns a number if it is written exactly like `word`, and otherwise the text.
fn scalar(word: String) -> Value {
    match word.parse::<i32>() {
        Ok(number) if number.to_string() == word => number.into(),
        _ => word.into(),
    }
}

/// A missing file is empty.
fn read(path: &Path) -> Result<String, Failure> {
    match rt::input::read_text(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        result => result.map_err(|error| in_file(path, &Failure::new(error, "make it readable"))),
    }
}

/// Writes through a symlink, and keeps the file's mode. Only its owner may read a new file.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let target = match path.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return durable::write(path, text.as_bytes(), Readers::Owner);
        }
        target => target?,
    };
    let permissions = std::fs::metadata(&target)?.permissions();
    durable::write(&target, text.as_bytes(), Readers::Owner)?;
    std::fs::set_permissions(&target, permissions)
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    in_file(path, &Failure::new(error, "make it writable"))
}

fn in_file(path: &Path, failure: &Failure) -> Failure {
    Failure::new(format!("{}: {}", path.display(), failure.what), &failure.next)
}
