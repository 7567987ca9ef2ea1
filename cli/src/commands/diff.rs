//! `rutter diff`: prints how the objects differ between two moments.
//!
//! Of a long value, it prints the lines that differ, after `old |` and `new |`. A moment before the
//! cluster began counts as its first revision.
use crate::escape::escape;
use crate::failure::{EXIT_USAGE, Failure, Output};
use crate::flags::scope::{ScopeFlags, SelectionFlags};
use crate::flags::when::When;
use crate::listing::Listing;
use crate::output;
use api::server_side_apply::difference::FieldPath;
use debugger::changes::selection::Selection;
use debugger::changes::summary::{Action, ObjectDifference};
use debugger::describe::VisibleField;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub(crate) struct Diff {
    /// The earlier moment: a revision, 15m, 14:02, yesterday, or a mark.
    #[arg(value_name = "WHEN")]
    since: When,
    /// The later moment, which is now by default. Then KIND/NAME, or after two moments a KIND.
    #[arg(value_name = "WHEN|OBJECT", num_args = 0..=3)]
    words: Vec<String>,
    /// Only this field: data.MODE, spec.template.spec.containers.image.
    #[arg(long, value_name = "PATH")]
    field: Option<FieldPath>,
    /// Also the status, Events, Leases, and objects that belong to a controller.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    objects: SelectionFlags,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(flags: &Diff, output: Output) -> Result<(), Failure> {
    let (until, object) = split(&flags.words)?;
    let selection = Selection {
        object: (!object.is_empty()).then(|| object.join("/")),
        since: Some(flags.since.0.clone()),
        until: until.map(|when| when.0),
        field: flags.field.clone(),
        all: flags.all,
        ..Selection::default()
    };
    let listing = Listing { plural: "differences", selection, objects: Some(&flags.objects) };
    let listed =
        listing.read::<ObjectDifference>(&mut flags.scope.connect().await?, usize::MAX).await?;
    for difference in &listed.items {
        output::print(output, &json!(difference), |_| format(difference, &flags.objects));
    }
    if listed.items.is_empty() && output == Output::Text {
        let hint = if flags.all { "" } else { "; --all adds the status and what controllers own" };
        eprintln!("nothing differs{hint}");
    }
    Ok(())
}

/// Splits the words into the later moment and the object. The name of a built-in kind is not taken
/// as a mark.
fn split(words: &[String]) -> Result<(Option<When>, &[String]), Failure> {
    let kinds = api::kinds::registry::KindRegistry::new([]);
    match words.split_first() {
        Some((first, object)) if !first.contains('/') && kinds.by_name(first).is_none() => {
            let invalid =
                |error| Failure::new(error, "see `rutter help diff`").with_code(EXIT_USAGE);
            Ok((Some(first.parse().map_err(invalid)?), object))
        }
        _ => Ok((None, words)),
    }
}

fn format(difference: &ObjectDifference, objects: &SelectionFlags) -> String {
    let ObjectDifference { object, namespace, action, fields, more_fields, .. } = difference;
    let namespace = namespace.as_ref().filter(|_| objects.all_namespaces);
    let place = namespace.map(|namespace| format!(" in {namespace}")).unwrap_or_default();
    let mut lines = vec![match action {
        Action::Created => format!("+ {object}{place}"),
        Action::Deleted => format!("- {object}{place}"),
        Action::Updated | Action::Terminating => format!("~ {object}{place}"),
        Action::Replaced => format!("~ {object}{place} was deleted and created again"),
    }];
    lines.extend(fields.iter().flat_map(format_field));
    if *more_fields > 0 {
        lines.push(format!("    {more_fields} more fields; select them with --field"));
    }
    lines.iter().map(|line| escape(line) + "\n").collect()
}

/// Prints a short change in one line, and else the lines from the first to the last that differ.
fn format_field(field: &VisibleField) -> Vec<String> {
    let text = |value: &Option<Value>| match value {
        None => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(value) => api::codec::yaml::print(value).unwrap_or_else(|_| value.to_string()),
    };
    let old = text(&field.old);
    let new = text(&field.new);
    let mut old: Vec<&str> = old.lines().collect();
    let mut new: Vec<&str> = new.lines().collect();
    let is_short = |lines: &[&str]| {
        lines.len() <= 1 && lines.concat().len() <= debugger::limits::SENTENCE_VALUE_CHARS_MAX
    };
    if is_short(&old) && is_short(&new) || old == new {
        return vec![format!("    {field}")];
    }

    let same = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    while old.len() > same && new.len() > same && old.last() == new.last() {
        old.pop();
        new.pop();
    }
    let removed = old[same..].iter().map(|line| format!("      old | {line}"));
    let added = new[same..].iter().map(|line| format!("      new | {line}"));
    [format!("    {}:", field.path)].into_iter().chain(removed).chain(added).collect()
}
