//! No field of a built-in kind is ignored silently. It gets a warning, or `field_readers.txt` calls
//! it data, or names code that mentions it. A mention is no proof of the right effect, but a
//! forgotten field has none.
use api::kind::Kind;
use api::schema::structure::{Message, MessageField, Shape, message};
use api::validation::errors::RuleSet;
use api::validation::feature_gates;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const DATA: &str = "data";

#[derive(Default)]
struct Walk {
    readers: BTreeMap<String, String>,
    /// The words of the code of each list of readers.
    words: BTreeMap<String, BTreeSet<String>>,
    used: BTreeSet<String>,
    ignored: BTreeSet<String>,
}

/// The same for a JSON name and for its Rust name.
fn normalized(name: &str) -> String {
    name.replace(['_', '-', '$'], "").to_lowercase()
}

fn add_words(dir: &Path, prefix: &str, words: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).expect("a directory of the table").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with(prefix)
            || ["tests", "coverage", "validation"].iter().any(|part| name.contains(part))
        {
            continue;
        }
        let Ok(text) = std::fs::read_to_string(entry.path()) else {
            add_words(&entry.path(), "", words);
            continue;
        };
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        for line in lines.filter(|line| !line.trim_start().starts_with("//")) {
            let line = normalized(line);
            words.extend(line.split(|c: char| !c.is_alphanumeric()).map(str::to_owned));
        }
    }
}

fn has_warning(kind: &Kind, path: &[&MessageField]) -> bool {
    let mut object = path.iter().rfold(Value::Bool(true), |inner, field| match field.shape {
        Shape::List => json!({field.name: [inner]}),
        _ => json!({field.name: inner}),
    });
    !api::unimplemented::warnings(kind, &object).is_empty()
        || !feature_gates::drop_disabled(kind, None, &mut object, RuleSet::Rutter).is_empty()
}

impl Walk {
    fn readers_of(&mut self, name: String) -> Option<String> {
        let readers = self.readers.get(&name)?.clone();
        self.used.insert(name);
        Some(readers)
    }

    fn is_mentioned(&mut self, readers: &str, field: &str) -> bool {
        let words = self.words.entry(readers.into()).or_insert_with(|| {
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
            let mut words = BTreeSet::from(["metadata", "spec", "status"].map(String::from));
            for (dir, prefix) in readers.split(' ').filter_map(|path| path.rsplit_once('/')) {
                add_words(&root.join(dir), prefix, &mut words);
            }
            words
        });
        words.contains(&normalized(field))
    }

    fn visit(&mut self, kind: &Kind, of: &'static Message, readers: &str, above: &[&MessageField]) {
        let inherited = self.readers_of(of.short().into()).unwrap_or(readers.into());
        if inherited == DATA {
            return;
        }
        for field in of.json_fields() {
            let name = format!("{}.{}", of.short(), field.name);
            let own = self.readers_of(name.clone());
            let own = own.or_else(|| self.readers_of(format!("*.{}", field.name)));
            let readers = own.as_ref().unwrap_or(&inherited);
            let path = [above, &[field]].concat();
            if readers == DATA || has_warning(kind, &path) {
                continue;
            }
            if !self.is_mentioned(readers, field.name) {
                self.ignored.insert(format!("{name} of {}", kind.kind));
            } else if let Some(inner) = field.message().filter(|inner| inner.name != of.name) {
                self.visit(kind, inner, readers, &path);
            }
        }
    }
}

#[test]
fn each_field_is_read_or_is_data_or_gets_a_warning() {
    let mut walk = Walk::default();
    let table = include_str!("field_readers.txt").replace("\n ", "");
    let lines = table.lines().filter(|line| !line.starts_with('#'));
    for (names, readers) in lines.filter_map(|line| line.split_once(": ")) {
        walk.readers.extend(names.split(' ').map(|name| (name.into(), readers.into())));
    }

    for kind in api::kinds::builtin() {
        if let Some(root) = kind.message().and_then(message) {
            walk.visit(kind, root, "", &[]);
        }
    }
    assert!(walk.ignored.is_empty(), "add these to unimplemented.tsv: {:#?}", walk.ignored);
    walk.readers.retain(|name, _| !walk.used.contains(name));
    assert!(walk.readers.is_empty(), "no such messages or fields: {:?}", walk.readers.keys());
}
