//! The flags of a command that asks before it writes.
use crate::failure::{EXIT_USAGE, Failure, Output};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};

#[derive(Debug, clap::Args)]
pub(crate) struct ConsentFlags {
    /// Write without asking.
    #[arg(short, long, conflicts_with = "dry_run")]
    pub(crate) yes: bool,
    /// Only show what would happen. kubectl's values server and client mean the same here.
    #[arg(long, value_name = "MODE", action = clap::ArgAction::Set, num_args = 0..=1)]
    #[arg(require_equals = true, default_value = "none", default_missing_value = "server")]
    #[arg(value_parser = PossibleValuesParser::new(DRY_RUN_MODES).map(|mode| mode != "none"))]
    pub(crate) dry_run: bool,
}

const DRY_RUN_MODES: [&str; 3] = ["none", "server", "client"];

impl ConsentFlags {
    /// Fails if a question would be mixed into output that a program reads.
    pub(crate) fn check(&self, output: Output) -> Result<(), Failure> {
        if output == Output::Text || self.yes || self.dry_run {
            return Ok(());
        }
        let failure = Failure::new("--output json or yaml cannot ask", "add --yes or --dry-run");
        Err(failure.with_code(EXIT_USAGE))
    }
}
