//! The start and the end of a program: its command line, logging, runtime, signals and exit code.
use crate::escape;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::log_format::{self, JsonLines, LogFormat};
use futures::future::LocalBoxFuture;
use rt::IgnoreError as _;
use std::process::ExitCode;
use tracing_subscriber::field::MakeExt as _;

/// The log filter of most commands.
pub const DEFAULT_LOG_FILTER: &str = "info,openraft=error";

/// Parses the arguments that follow the program's name.
///
/// # Errors
/// The exit code, after the help or an error has been printed.
pub fn parse<T: clap::FromArgMatches>(
    mut definition: clap::Command,
    arguments: &[String],
) -> Result<T, ExitCode> {
    let line = std::env::args().take(1).chain(arguments.iter().cloned());
    let matches = definition.try_get_matches_from_mut(line);
    let parsed = matches.and_then(|matches| T::from_arg_matches(&matches));
    parsed.map_err(|error| report_usage_error(&definition, &error, arguments))
}

/// Runs a command of the program `name`, prints its failure, and exits.
pub fn run(
    name: &str,
    output: Output,
    command: LocalBoxFuture<'_, Result<(), Failure>>,
) -> ExitCode {
    rt::process::raise_open_file_limit();
    // The blocking threads get this stack too.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().thread_stack_size(api::expressions::STACK_BYTES);
    // Idle threads get new work in turn. With tokio's default of ten seconds, those of a burst
    // would each get some in time, and never end.
    builder.thread_keep_alive(std::time::Duration::from_secs(1));
    let runtime = match builder.build() {
        Ok(runtime) => runtime,
        Err(error) => {
            Failure::new(
                format!("cannot start the async runtime: {error}"),
                "check the limits on threads and open files",
            )
            .print(name, output);
            return ExitCode::FAILURE;
        }
    };
    let result = runtime.block_on(command).and_then(|()| crate::output::require_whole_input());
    shut_down(runtime);
    if let Err(failure) = &result {
        failure.print(name, output);
    }
    exit_without_destructors(result.map_or_else(|failure| failure.code, |()| 0))
}

/// Cancels all tasks. tokio ends one on a blocking thread with a panic when it next uses a timer.
/// That is no failure, so it is not printed.
///
/// Only its text identifies that panic. If tokio changes the text, the test below fails.
fn shut_down(runtime: tokio::runtime::Runtime) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !panic.payload_as_str().is_some_and(|text| text.ends_with("it is being shutdown.")) {
            print(panic);
        }
    }));
    // A system call that hangs, such as a mount, must not prevent the exit.
    runtime.shutdown_timeout(std::time::Duration::from_secs(5));
}

/// Waits for SIGINT or SIGTERM.
pub async fn stopped() {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    futures::future::select(std::pin::pin!(interrupt.recv()), std::pin::pin!(terminate.recv()))
        .await;
}

/// Logs to standard error with the filter in `RUTTER_LOG`, or else with `default`.
pub fn init_logging(default: &str) {
    let filter = tracing_subscriber::EnvFilter::try_from_env("RUTTER_LOG")
        .unwrap_or_else(|_| default.into());
    let colours = std::io::IsTerminal::is_terminal(&std::io::stderr());
    // A value may come from a tenant, a node or a registry, and must not forge lines of the log.
    let fields = tracing_subscriber::fmt::format::debug_fn(|writer, field, value| {
        let value = escape::escape(&crate::redaction::redact(&format!("{value:?}")));
        match field.name() {
            "message" => write!(writer, "{value}"),
            name => write!(writer, "{name}={value}"),
        }
    });
    let builder = tracing_subscriber::fmt()
        .fmt_fields(fields.delimited(" "))
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        // It would report a failed write with a macro that panics. So a line that cannot be
        // written, as on a full disk, is dropped.
        .log_internal_errors(false);
    match log_format::current() {
        LogFormat::Text => builder.with_ansi(colours).with_target(false).init(),
        LogFormat::Json => builder.with_ansi(false).event_format(JsonLines).init(),
    }
}

/// RocksDB's threads may still use its global objects, whose destructors a normal exit would run.
fn exit_without_destructors(code: u8) -> ! {
    std::io::Write::flush(&mut std::io::stdout())
        .ignore_error("`output::write` has flushed and checked each result");
    // SAFETY: `_exit` has no preconditions.
    unsafe { nix::libc::_exit(code.into()) }
}

/// Returns the format for an error that comes before the arguments are parsed.
pub(crate) fn requested_output(arguments: &[String]) -> Output {
    let in_one_word = |word: &String| matches!(&**word, "--output=json" | "-o=json" | "-ojson");
    let in_two_words =
        |pair: &[String]| matches!(&*pair[0], "--output" | "-o") && pair[1] == "json";
    if arguments.iter().any(in_one_word) || arguments.windows(2).any(in_two_words) {
        Output::Json
    } else {
        Output::Text
    }
}

/// Reports an invalid command line in one line. `--help` and `--version` exit with success.
fn report_usage_error(
    definition: &clap::Command,
    error: &clap::Error,
    arguments: &[String],
) -> ExitCode {
    use clap::error::ErrorKind;
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return match error.print() {
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
                Failure::new(format!("standard output: {error}"), "redirect it to a writable file")
                    .print(definition.get_name(), Output::Text);
                ExitCode::FAILURE
            }
            _ => ExitCode::SUCCESS,
        };
    }
    let name = definition.get_name();
    let output = requested_output(arguments);
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        if output == Output::Text {
            error.print().ignore_error("the exit code reports the mistake");
        }
        Failure::new("no command given", format!("`{name} help` lists the commands"))
            .print(name, output);
        return ExitCode::from(EXIT_USAGE);
    }
    let command =
        arguments.iter().find(|text| *text != "help" && definition.find_subcommand(text).is_some());
    let can_print_script = command.is_some_and(|name| name == "undo" || name == "restore");
    if can_print_script && arguments.iter().any(|text| text == "--print") {
        crate::output::begin_script();
    }
    Failure::from_clap(error, name, command.map(String::as_str)).print(name, output);
    ExitCode::from(EXIT_USAGE)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use std::sync::mpsc::channel;
    use std::time::Duration;

    #[test]
    fn a_task_that_uses_a_timer_during_the_shutdown_prints_no_panic() {
        let (print, printed) = channel();
        std::panic::set_hook(Box::new(move |panic| _ = print.send(panic.to_string())));
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let (start, started) = channel();
        let task = runtime.spawn_blocking(move || {
            start.send(()).expect("the test waits");
            loop {
                rt::sleep(Duration::from_secs(60)).now_or_never();
            }
        });
        started.recv().expect("the task starts");

        super::shut_down(runtime);
        drop(std::panic::take_hook());
        assert!(task.is_finished());
        assert_eq!(printed.try_recv().ok(), None);
    }
}
