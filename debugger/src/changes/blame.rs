//! Prints an object as YAML, and finds the change that gave each field its value.
use crate::changes::log::{Origin, versions};
use crate::changes::selection::{ListRequest, Page};
use crate::describe::{self, Detail, HIDDEN};
use crate::limits::{BLAME_LINES_MAX, BLAME_PATH_BYTES_MAX};
use crate::past::Past;
use crate::reference;
use crate::scan::{Scan, ScanStep};
use api::codec::yaml;
use api::format::shell::Command;
use api::server_side_apply::difference::{FieldPath, children};
use api::server_side_apply::schema_path::SchemaPath;
use api::status::{Reason, Status};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

/// One version of an object, with the origins of its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blame {
    /// As `describe::short_name`.
    pub object: String,
    /// The revision of this version.
    pub revision: Revision,
    /// Whether the object no longer existed at the moment of the question.
    pub deleted: bool,
    pub lines: Vec<Line>,
    /// The changes that the lines name, newest first.
    pub origins: Vec<Origin>,
    /// A field without a revision has had its value since this revision, or longer.
    pub searched: Revision,
}

/// A line of YAML.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    pub text: String,
    /// The field whose value starts in this line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<FieldPath>,
    /// The change that gave the field its value, if it was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
}

/// Returns the selected object as it was at `until`, or its last version before that.
///
/// # Errors
/// 404 for an unknown object, 413 for one with too many lines, and the errors of `moment::resolve`.
pub fn list(past: Past<'_>, request: &ListRequest) -> Result<Page<Blame>, Status> {
    let mut page = Page::new();
    if let Some(name) = &request.selection.object {
        page.push(blame(past, request, name)?);
    }
    Ok(page)
}

fn blame(past: Past<'_>, request: &ListRequest, name: &str) -> Result<Blame, Status> {
    let key = reference::find(past, request.home(), name)?.key.clone();
    let until = request.until(past)?;
    let detail = request.selection.detail();
    let (object, deleted) = version_at(past, &key, until)?;

    // A Secret whose key is forgotten still has the names of its fields.
    let opened = past.access.open(&object).unwrap_or_else(|| object.clone());
    let value = describe::without_hidden(opened.value(), detail);
    let mut printer = Printer { key: &key, lines: Vec::new(), values: Vec::new(), path_bytes: 0 };
    if !printer.print(describe::schema(past.kinds, &key), &FieldPath::default(), &value, 0)? {
        let next = "a field has too long a name; use `rutter log` instead";
        return Err(Status::new(413, Reason::RequestEntityTooLarge, next));
    }

    let Printer { lines, values, .. } = printer;
    let name = describe::short_name(past.kinds, &key);
    let revision = object.revision;
    let mut blame =
        Blame { object: name, revision, deleted, lines, origins: Vec::new(), searched: revision };
    blame.find_origins(past, &object, values, detail)?;
    Ok(blame)
}

/// Returns the version, and whether it is the last one of a deleted object.
fn version_at(past: Past<'_>, key: &Key, until: Revision) -> Result<(Arc<Object>, bool), Status> {
    if let Some(object) = past.object_at(key, until)?.filter(|object| past.access.may_read(object))
    {
        return Ok((object, false));
    }
    let query = ChangeQuery { through: until, ..ChangeQuery::newest(Scope::object(key), 1) };
    let deletion = Scan::new(past, query).next().transpose()?.ok_or_else(|| {
        let name = describe::short_name(past.kinds, key);
        let log = Command::new("rutter log").word(&name);
        let next = format!("`{log}` shows when it was created");
        Status::new(
            404,
            Reason::NotFound,
            format!("{name} did not exist at revision {until}; {next}"),
        )
    })?;
    Ok((deletion.event.object.clone(), true))
}

impl Blame {
    /// Goes back through the versions until each of the `open` lines has had another value.
    fn find_origins(
        &mut self,
        past: Past<'_>,
        object: &Object,
        mut open: Vec<(usize, &Value)>,
        detail: Detail,
    ) -> Result<(), Status> {
        let wanted = |change: &RecordedChange| {
            versions(change).new.is_some() && versions(change).may_differ(detail)
        };
        let query = ChangeQuery::newest(Scope::object(&object.key), usize::MAX);
        let mut scan =
            Scan::filtered(past, ChangeQuery { through: object.revision, ..query }, &wanted);
        // `searched` tells how far the search has come.
        while !open.is_empty()
            && let ScanStep::Change(change) = scan.step()?
        {
            self.searched = change.event.revision;
            let before = match &change.event.before {
                None => Value::Null,
                Some(before) => match past.access.open(before) {
                    Some(opened) if past.access.may_read(before) => opened.value(),
                    _ => return Ok(()),
                },
            };
            let before = describe::without_hidden(before, detail);
            let mut values = BTreeMap::new();
            collect(
                describe::schema(past.kinds, &object.key),
                FieldPath::default(),
                &before,
                &mut values,
            );

            let count = open.len();
            open.retain(|(at, value)| {
                let line = &mut self.lines[*at];
                let is_older = line.path.as_ref().and_then(|path| values.get(path)) == Some(value);
                line.revision = (!is_older).then_some(change.event.revision);
                is_older
            });
            if open.len() < count {
                self.origins.push(Origin::of(&change));
            }
        }
        let oldest = scan.rest().unwrap_or_else(|| past.history.oldest());
        self.searched = self.searched.min(oldest);
        Ok(())
    }
}

/// Adds the values that are one field each.
fn collect<'v>(
    schema: SchemaPath<'_>,
    path: FieldPath,
    value: &'v Value,
    values: &mut BTreeMap<FieldPath, &'v Value>,
) {
    match children(schema, &path, value).filter(|children| !children.is_empty()) {
        None => {
            values.insert(path, value);
        }
        Some(children) => {
            for (path, schema, value) in children {
                collect(schema, path, value, values);
            }
        }
    }
}

struct Printer<'v> {
    key: &'v Key,
    lines: Vec<Line>,
    /// The index of each line that starts a value, with that value.
    values: Vec<(usize, &'v Value)>,
    /// The answer repeats the whole path in each line.
    path_bytes: usize,
}

impl<'v> Printer<'v> {
    /// Prints the fields or items of `value`. Returns `false` if it is one field.
    fn print(
        &mut self,
        schema: SchemaPath<'_>,
        path: &FieldPath,
        value: &'v Value,
        indent: usize,
    ) -> Result<bool, Status> {
        let Some(children) = children(schema, path, value).filter(|all| !all.is_empty()) else {
            return Ok(false);
        };
        let mut names = value.as_object().into_iter().flat_map(serde_json::Map::keys);
        for (path, schema, value) in children {
            let name = names.next();
            let first = self.lines.len();
            if let Some(name) = name {
                let header = yaml::print(&json!({name: 0}))?;
                // A long key has a line for itself, and another for its colon.
                for line in header.trim_end().trim_end_matches([' ', '0']).lines() {
                    self.add(indent, line)?;
                }
            }
            let inner = if value.is_array() && name.is_some() { indent } else { indent + 2 };
            if !self.print(schema, &path, value, inner)? {
                self.lines.truncate(first);
                self.print_value(name, path, value, indent)?;
            } else if name.is_none() {
                self.lines[first].text.replace_range(indent..=indent, "-");
            }
        }
        Ok(true)
    }

    fn print_value(
        &mut self,
        name: Option<&String>,
        path: FieldPath,
        value: &'v Value,
        indent: usize,
    ) -> Result<(), Status> {
        self.path_bytes += path.to_string().len();
        if self.path_bytes > BLAME_PATH_BYTES_MAX {
            let message = "the fields have too long names; use `rutter log --field` instead";
            return Err(Status::new(413, Reason::RequestEntityTooLarge, message));
        }

        let shown =
            if describe::is_secret(self.key, &path) { json!(HIDDEN) } else { value.clone() };
        let first = self.lines.len();
        let text = yaml::print(&name.map_or_else(|| json!([shown]), |name| json!({name: shown})))?;
        for line in text.lines() {
            self.add(indent, line)?;
        }
        self.lines[first].path = Some(path);
        self.values.push((first, value));
        Ok(())
    }

    fn add(&mut self, indent: usize, text: &str) -> Result<(), Status> {
        if self.lines.len() >= BLAME_LINES_MAX {
            let message = format!(
                "the object has more than {BLAME_LINES_MAX} lines; use `rutter log --field` instead"
            );
            return Err(Status::new(413, Reason::RequestEntityTooLarge, message));
        }
        self.lines.push(Line { text: format!("{:indent$}{text}", ""), path: None, revision: None });
        Ok(())
    }
}
