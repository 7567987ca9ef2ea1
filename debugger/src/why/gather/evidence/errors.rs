//! Evidence from the way in which a container fails, and from its errors.
use super::kind::{AboutChange, Kinds};
use super::timing::{run_failed_without_it, run_worked_with_it};
use crate::limits::{WHY_FIELDS_MAX, WHY_STABLE_RUN, WHY_SURVIVED_RUN};
use crate::why::gather::candidate::{Baseline, Candidate, Route};
use crate::why::gather::case::Case;
use crate::why::gather::inputs;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::observation::{FailureClass, Observation};
use crate::why::gather::problem::Problem;
use crate::why::gather::text::mentions;
use std::collections::BTreeSet;
use symptoms::words::has_any;

pub(super) const KINDS: Kinds<AboutChange> = kinds![
    Proof: error_names_input,
    Proof: image_is_refused,
    Proof: limit_is_below_need,
    Proof: changed_probe_fails,
    Proof: credentials_are_refused,
    Proof: error_names_lost_right,
    Proof: error_names_service_variable,
    For: error_fits_route,
    Against: failure_is_of_other_class,
];

/// The words that any line of output may have, whatever a setting says.
const COMMON_WORDS: &str =
    "trace|debug|info|warn|warning|error|fatal|true|false|none|null|http|https";
/// Parts of the names and values of the settings that say where a server is.
pub(super) const ADDRESS_WORDS: &str = "host|addr|url|uri|dsn|endpoint|server|port|proxy|dns\
    |upstream|://|profile|region|_env|environment";
/// The same for the other settings of a connection.
pub(super) const CONNECTION_WORDS: &str =
    "timeout|tls|ssl|cert|pool|conn|db|database|backend|broker";
/// The same for the settings that say which files a program uses, and as whom.
const FILE_WORDS: &str = "/|path|dir|file|home|data|user|uid|gid|group|mask|socket";
/// The same for those that say which requests a server accepts, or where it sends them.
const REQUEST_WORDS: &str =
    "/|path|route|prefix|auth|key|token|secret|allow|deny|origin|limit|version";
/// How a program says that it does not accept a setting.
const REJECTIONS: &str = "invalid|illegal|unknown|unrecognized|unsupported|unexpected|bad |wrong\
    |missing|must|required|not a |not set|not defined|undefined|empty|pars|syntax|malformed\
    |keyerror|valueerror|not found|no such|not exist|authentication failed";
/// How a registry says that it lacks an image, or that the client may not have it.
const IMAGE_REFUSALS: &str = "not found|unknown|denied|unauthorized|invalid|not present|no match\
    |not exist|no such image| 404| 401| 403";

/// The last error rejects the input by its name, or by a word that only its new value has. To
/// mention it is not enough: a stack trace names each file, and a number fits many settings.
fn error_names_input(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    // The kernel and the node end a container whatever it has printed. An error of a pull always
    // names the image, also if the registry is down.
    if matches!(case.diagnosis.problem?, Problem::Memory | Problem::Eviction | Problem::Image) {
        return None;
    }
    if run_failed_without_it(case, candidate).is_some() {
        return None;
    }
    let is_rejection = case.diagnosis.problem == Some(Problem::Start)
        || has_any(&case.errors.last_message(), REJECTIONS);
    let mut rejected = untested(case, candidate).iter().filter(|input| {
        // A failed connection rejects a replaced address. A new setting may just share its host.
        if case.errors.is_about_connection() { input.field.old.is_some() } else { is_rejection }
    });
    let word = rejected.find_map(|input| named_word(case, input))?;
    Some(Observation::ErrorNamesWord(word))
}

/// A new tag is no proof while its registry is down, because any release would fail then.
fn image_is_refused(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    if case.diagnosis.problem != Some(Problem::Image) {
        return None;
    }
    let message = &case.diagnosis.evidence;
    untested(case, candidate).iter().find_map(|input| {
        let [old, new] = input.texts();
        Some(if input.object.is_some() || input.is_in_spec("imagePullSecrets") {
            has_any(message, "denied|unauthorized| 401| 403")
                .then_some(Observation::PullCredentialsRefused)?
        } else if !new.iter().any(|image| image.contains([':', '/']) && message.contains(image)) {
            return None;
        } else if has_any(message, IMAGE_REFUSALS) {
            Observation::ImageNotSupplied
        } else if registry_of(old.first()?) != registry_of(new.first()?) {
            Observation::OtherRegistry
        } else {
            return None;
        })
    })
}

/// A limit that is only a little lower is no proof: a leak would have reached the old one too.
fn limit_is_below_need(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let limit = match case.diagnosis.problem? {
        Problem::Memory => "limits.memory",
        Problem::Eviction if case.diagnosis.evidence.contains("ephemeral") => "limits.ephemeral",
        _ => return None,
    };
    if candidate.route == Route::ReadAtStart(Baseline::Short)
        || run_failed_without_it(case, candidate).is_some()
    {
        return None;
    }
    let [old, new] =
        untested(case, candidate).iter().find(|input| input.is_in_spec(limit))?.amounts();
    let new = new?;
    old.is_none_or(|old| new <= old / 4 * 3).then_some(Observation::LowersLimit)
}

/// Only the request of the probe counts. Other periods or thresholds may be harmless.
fn changed_probe_fails(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let failure = case.failure.as_ref().filter(|failure| failure.problem == Problem::Probe)?;
    // A program that reports a failed connection would not have passed the old probe either.
    if case.errors.is_about_connection() || run_failed_without_it(case, candidate).is_some() {
        return None;
    }
    let probe = match case.diagnosis.evidence.split(' ').next() {
        Some("Liveness") => "livenessProbe",
        Some("Startup") => "startupProbe",
        _ if failure.current.as_ref()?.ready.is_some() => return None,
        _ => "readinessProbe",
    };
    // A closed port and a server's own error are the same for each path.
    let is_path_refused = case.diagnosis.evidence.contains("statuscode: 4");
    let changed = untested(case, candidate).iter().filter(|input| input.is_in_spec(probe));
    changed
        .filter(|input| is_path_refused || !input.is_in_spec("httpGet.path"))
        .any(|input| !input.is_in_spec("Seconds") && !input.is_in_spec("Threshold"))
        .then_some(Observation::ChangesProbe(probe))
}

/// Client and server disagree about a password, and one of them has just read a new one.
fn credentials_are_refused(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let inputs = match candidate.route {
        Route::SharedValue => &candidate.inputs,
        _ if run_failed_without_it(case, candidate).is_some() => return None,
        _ => untested(case, candidate),
    };
    let error = case.errors.text();
    let mut names = inputs.iter().flat_map(|input| &input.names);
    (case.errors.is_about_login() && names.any(|name| is_password_of(&error, name)))
        .then_some(Observation::ChangesPassword)
}

/// Whether a setting may be the password that the error is about. `SMTP_PASSWORD` is not that of a
/// database.
fn is_password_of(error: &str, name: &str) -> bool {
    let name = name.to_lowercase();
    let Some((owner, _)) = name.split_once("pass") else { return false };
    match owner.split(['_', '-', '.']).next().unwrap_or_default() {
        // PostgreSQL and MySQL both use these words.
        "db" | "database" | "pg" | "postgres" | "mysql" => has_any(error, "for user"),
        owner => has_any(error, owner),
    }
}

/// Any server can answer "403 Forbidden", so the error must name the resource too.
fn error_names_lost_right(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let Route::Right(resources) = &candidate.route else { return None };
    let refusals = case.errors.lines.iter().filter(|line| has_any(line, "forbidden"));
    let refusals: Vec<_> = refusals.collect();
    let is_named = |resource: &&String| refusals.iter().any(|line| mentions(line, resource));
    let resource = resources.iter().find(is_named)?;
    Some(Observation::RequestRefusedFor(resource.clone()))
}

/// A Service `db` gives each new container `DB_PORT=tcp://…`, where a program may expect a number.
fn error_names_service_variable(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let Route::ServiceLink { variable, address } = &candidate.route else { return None };
    let message = case.errors.last_message();
    (mentions(&message, variable) || message.contains(&format!("tcp://{address}:")))
        .then(|| Observation::ErrorAboutVariable(variable.clone()))
}

/// The error is what this route would cause, but other causes give the same error.
fn error_fits_route(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let errors = &case.errors;
    match &candidate.route {
        Route::Dependency(service) if case.servers.services.contains_key(service) => {
            Some(Observation::ErrorNamesService(service.clone()))
        }
        Route::Right(_) if errors.is_about_rights() => Some(Observation::RequestsRefused),
        // A policy drops packets, so it never leads to a refused connection.
        Route::Egress if has_any(&errors.text(), "timed out|timeout|unreachable") => {
            Some(Observation::NoAnswer)
        }
        Route::Part if errors.is_about_lookup() => Some(Observation::LookupFailed),
        Route::ServiceLink { variable, .. } if errors.lines.is_empty() => {
            let pod = case.log.decode(&case.failure.as_ref()?.pod);
            mentions(&inputs::commands(&pod), variable).then_some(Observation::CommandUsesVariable)
        }
        // The file has been in place for too long for a proof, or another container has read it.
        Route::ReadWhileRunning | Route::Dependency(_) if untested(case, candidate).is_empty() => {
            let word = candidate.inputs.iter().find_map(|input| named_word(case, input))?;
            Some(Observation::ErrorNamesWord(word))
        }
        _ => None,
    }
}

/// A database that refuses connections, a file that may not be written and a path that is not found
/// have few causes, and most variables are none of them. An image, a command or a file can be any.
fn failure_is_of_other_class(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let lacks = |concerns: &dyn Fn(&ChangedInput) -> bool| {
        candidate.is_own_input() && !candidate.inputs.iter().any(concerns)
    };
    let (class, is_unrelated) = if case.errors.is_about_connection() {
        let is_unrelated = match &candidate.route {
            Route::Dependency(service) => case.servers.are_other_than(service),
            Route::Right(_) | Route::SharedData => true,
            _ => lacks(&|input| concerns(input, CONNECTION_WORDS) || concerns_addresses(input)),
        };
        (FailureClass::Connection, is_unrelated)
    } else if case.diagnosis.problem == Some(Problem::Refusals) {
        // A scanner hardly begins in the very moment at which a change takes effect.
        let is_later = case.began().since(candidate.arrived) > WHY_SURVIVED_RUN;
        (FailureClass::Refusal, is_later && lacks(&concerns_requests))
    } else if case.errors.is_about_file_access() {
        (FailureClass::FileAccess, lacks(&|input| concerns(input, FILE_WORDS)))
    } else {
        return None;
    };
    is_unrelated.then_some(Observation::Unconcerned(class))
}

/// The container's own changed inputs, unless it has worked with them. If it has, a symptom proves
/// nothing: "TOKEN has expired" names a token that was right when it was set.
fn untested<'c>(case: &Case<'_>, candidate: &'c Candidate) -> &'c [ChangedInput] {
    let is_untested = match candidate.route {
        Route::ReadAtStart(_) if case.failure.is_some() => {
            run_worked_with_it(case, candidate).is_none()
        }
        Route::ReadAtStart(_) | Route::ReadWhileRunning => {
            case.began().since(candidate.arrived) < WHY_STABLE_RUN
        }
        _ => false,
    };
    if is_untested { &candidate.inputs } else { &[] }
}

/// Whether the input may say which requests a server accepts, or where it sends them.
pub(super) fn concerns_requests(input: &ChangedInput) -> bool {
    concerns(input, REQUEST_WORDS) || concerns_addresses(input)
}

/// Whether the input may say where a server is.
pub(super) fn concerns_addresses(input: &ChangedInput) -> bool {
    let has_port = |line: &&str| {
        line.split(':').skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
    };
    if input.names.is_empty() {
        let is_argument = input.is_in_spec("].args") || input.is_in_spec("].command");
        return ["dns", "hostAliases", "hostNetwork"].iter().any(|part| input.is_in_spec(part))
            || (is_argument && has_words(input, ADDRESS_WORDS));
    }
    // Only its name tells what a Secret holds, and a connection string has the address too.
    if input.is_secret() {
        return has_words(input, ADDRESS_WORDS) || !has_words(input, "pass|token|key|secret|crt");
    }
    has_words(input, ADDRESS_WORDS) || changed_lines(input).iter().any(has_port)
}

/// Whether the input has one of these words, or its value says nothing about its effect.
fn concerns(input: &ChangedInput, words: &str) -> bool {
    input.names.is_empty() || input.is_secret() || has_words(input, words)
}

pub(super) fn has_words(input: &ChangedInput, words: &str) -> bool {
    let names = input.names.iter().map(String::as_str);
    names.chain(changed_lines(input)).any(|text| has_any(text, words))
}

/// The lines that only the old or only the new value has.
fn changed_lines(input: &ChangedInput) -> Vec<&str> {
    let [old, new] =
        input.texts().map(|all| BTreeSet::from_iter(all.into_iter().flat_map(str::lines)));
    old.symmetric_difference(&new).copied().collect()
}

/// Returns the word by which the errors name an input.
fn named_word(case: &Case<'_>, input: &ChangedInput) -> Option<String> {
    // Programs print their version with each error, and their settings with a failed connection.
    if input.is_in_spec("].image")
        || (case.errors.is_about_connection() && !concerns_addresses(input))
    {
        return None;
    }
    let message = case.errors.last_message();
    let path = input.field.path.to_string();
    let mut names: Vec<&str> = input.names.iter().map(String::as_str).collect();
    if case.diagnosis.problem == Some(Problem::Start) {
        // The node's errors name fields of the spec, such as `runAsUser`.
        names.extend(path.rsplit('.').next());
    }
    // A program names its file of settings with each error about a thing that the file refers to.
    let is_file = names.iter().any(|name| name.contains('.')) && input.field.new.is_some();
    if is_file && !has_any(&message, "pars|syntax|unexpected") {
        names.clear();
    }
    let mut added = added_words(input);
    // Only the host and the port decide whether a connection succeeds.
    if case.errors.is_about_connection() {
        names.clear();
        let lines = changed_lines(input);
        added.retain(|word| lines.iter().any(|line| host_and_port(line).contains(word)));
    }
    let mut words = names.into_iter().chain(added);
    let word = words.find(|word| word.len() > 2 && is_distinctly_named(&message, word));
    word.map(String::from)
}

/// Removes the scheme, the user, the path and the query from a URL. Other text stays as it is.
fn host_and_port(text: &str) -> &str {
    let Some((_, rest)) = text.split_once("://") else { return text };
    let authority = rest.split(['/', '?']).next().unwrap_or(rest);
    authority.rsplit('@').next().unwrap_or(authority)
}

/// The words that only the new value has.
fn added_words(input: &ChangedInput) -> Vec<&str> {
    let ends_word = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    let [old, new] = input.texts().map(|texts| {
        let words = texts.into_iter().flat_map(|text| text.split(ends_word));
        BTreeSet::from_iter(words.map(|word| word.trim_matches('.')))
    });
    let is_common =
        |word: &str| COMMON_WORDS.split('|').any(|common| word.eq_ignore_ascii_case(common));
    let added = new.difference(&old).copied().filter(|word| !is_common(word));
    added.take(WHY_FIELDS_MAX).collect()
}

/// A plain word, a number or a version may be in a sentence by chance. It counts only in quotes, in
/// a path or an address, or as a key.
fn is_distinctly_named(message: &str, word: &str) -> bool {
    let is_plain = word.chars().skip(1).all(char::is_lowercase)
        || (word.trim_start_matches('v').starts_with(|first: char| first.is_ascii_digit())
            && word.parse::<core::net::Ipv4Addr>().is_err());
    let is_marked = ["\"", "'", "`", "/", ":", "key "]
        .iter()
        .any(|mark| message.contains(&format!("{mark}{word}")));
    mentions(message, word) && (is_marked || !is_plain)
}

/// The host in the name of an image. `None` stands for the default registry.
fn registry_of(image: &str) -> Option<&str> {
    let (first, _) = image.split_once('/')?;
    (first.contains(['.', ':']) || first == "localhost").then_some(first)
}
