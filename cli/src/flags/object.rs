//! The argument OBJECT: `KIND/NAME`, or `KIND NAME`, as kubectl takes it.
use crate::failure::{EXIT_USAGE, Failure};

#[derive(Debug, clap::Args)]
pub(crate) struct ObjectArgument {
    /// The object, as KIND/NAME or KIND NAME: deployment/web, cm settings.
    #[arg(value_name = "OBJECT", num_args = 0..=2)]
    pub(crate) words: Vec<String>,
}

impl ObjectArgument {
    /// Returns the words in the server's syntax, or `None` without any. One word stays as it is.
    pub(crate) fn text(&self) -> Option<String> {
        (!self.words.is_empty()).then(|| self.words.join("/"))
    }

    /// As `text`, for a command that needs the argument.
    pub(crate) fn required(&self) -> Result<String, Failure> {
        self.text().ok_or_else(|| {
            Failure::new("no object given", "name one, as in deployment/web").with_code(EXIT_USAGE)
        })
    }
}
