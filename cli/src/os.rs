//! What the command line does differently on Linux and on other operating systems
//! (`docs/CONTRIBUTING.md`).
//!
//! The modules `linux` and `other` have the same items. Outside Linux, a placeholder stands in for
//! each command that needs Linux, so that the command says so and is not merely unknown.
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
pub(crate) mod lock;
pub(crate) mod machine;
#[cfg(not(target_os = "linux"))]
mod other;

use crate::failure::Failure;
use clap::{Arg, Command};
#[cfg(target_os = "linux")]
pub(crate) use linux::{
    LinuxCommand, run_internal_command, tune_allocator, volume_files::VolumeFiles,
};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{
    ContainerCommand as LinuxCommand, run_internal_command, tune_allocator,
    volume_files::NoFiles as VolumeFiles,
};

#[cfg(not(target_os = "linux"))]
pub(crate) mod lock {
    /// No `rutter up` runs on this system.
    pub(crate) fn is_locked(_: &std::path::Path) -> bool {
        false
    }
}

/// The names of the variants that `LinuxCommand` has only on Linux.
pub(crate) const NEED_LINUX: [&str; 9] =
    ["control", "node", "ingress", "recover", "fork", "member", "retire", "cloud", "purge"];

/// Outside Linux, gives `definition` a placeholder for each command that needs Linux.
pub(crate) fn with_placeholders(mut definition: Command) -> Command {
    if rt::os::is_linux() {
        return definition;
    }
    for name in NEED_LINUX {
        let anything = Arg::new("arguments").num_args(0..).allow_hyphen_values(true).hide(true);
        let placeholder =
            Command::new(name).about("Needs Linux.").disable_help_flag(true).arg(anything);
        definition = match definition.find_subcommand(name) {
            Some(_) => definition.mut_subcommand(name, |_| placeholder),
            None => definition.subcommand(placeholder),
        };
    }
    definition
}

/// Returns the error for arguments that choose a placeholder.
pub(crate) fn refusal(definition: &Command, arguments: &[String]) -> Option<Failure> {
    if rt::os::is_linux() {
        return None;
    }
    // The next parse reports any other mistake.
    let matches = definition.clone().no_binary_name(true).try_get_matches_from(arguments).ok()?;
    let name = matches.subcommand_name().filter(|name| NEED_LINUX.contains(name))?;
    Some(Failure::new(
        format!("`rutter {name}` needs Linux"),
        "run it in a Linux virtual machine; `rutter help` lists the commands that work here",
    ))
}

/// Returns the program that opens a URL in the user's browser, or `None` without a display.
pub(crate) fn browser_opener() -> Option<&'static str> {
    if !rt::os::is_linux() {
        return Some("open");
    }
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    (is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")).then_some("xdg-open")
}
