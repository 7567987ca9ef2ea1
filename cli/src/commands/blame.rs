//! `rutter blame`: prints an object with the revision and the author of each field.
use crate::failure::{Failure, Output};
use crate::flags::object::ObjectArgument;
use crate::flags::scope::ScopeFlags;
use crate::flags::when::When;
use crate::listing::Listing;
use crate::{local_time, output};
use debugger::changes::blame::{Blame, Line};
use debugger::changes::selection::Selection;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct BlameFlags {
    #[command(flatten)]
    object: ObjectArgument,
    /// The object as it was at this moment: a revision, 15m, 14:02, yesterday, or a mark.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    at: Option<When>,
    /// Also the status.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(flags: &BlameFlags, output: Output) -> Result<(), Failure> {
    let selection = Selection {
        object: Some(flags.object.required()?),
        until: flags.at.clone().map(|when| when.0),
        all: flags.all,
        ..Selection::default()
    };
    let listing = Listing { plural: "blames", selection, objects: None };
    for blame in listing.read::<Blame>(&mut flags.scope.connect().await?, 1).await?.items {
        output::print(output, &json!(blame), |_| format(&blame));
        if blame.deleted && output == Output::Text {
            let Blame { object, revision, .. } = blame;
            eprintln!("this is the last version of {object}, which revision {revision} deleted");
        }
    }
    Ok(())
}

fn format(blame: &Blame) -> String {
    let row = |line: &Line| {
        let origin = blame.origins.iter().find(|origin| Some(origin.revision) == line.revision);
        let mut cells = match (origin, &line.path) {
            (Some(origin), _) => vec![
                origin.revision.to_string(),
                local_time::format(&origin.time),
                origin.who.clone(),
                origin.author.program.clone(),
            ],
            (None, Some(_)) => vec![format!("<={}", blame.searched)],
            (None, None) => Vec::new(),
        };
        cells.resize(4, String::new());
        cells.push(line.text.clone());
        cells
    };
    output::columns(&blame.lines.iter().map(row).collect::<Vec<_>>())
}
