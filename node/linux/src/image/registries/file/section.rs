//! Reads the maps of `registries.yaml` as Go's yaml.v2 fills k3s' structs, and notes each line that
//! this leaves without effect.
use api::codec::yaml::{self, Content, Node};

/// A line on which the node cannot act.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct Mistake {
    pub(super) line: usize,
    pub(super) problem: String,
}

/// The lines without effect, each with its cause and remedy.
#[derive(Default)]
pub(super) struct Warnings(Vec<(usize, String)>);

/// The entries of a map in the order of the file. A key may occur several times.
pub(super) struct Section<'a> {
    pub(super) line: usize,
    entries: Vec<(&'a str, &'a Node)>,
}

impl Warnings {
    pub(super) fn add(&mut self, line: usize, text: impl Into<String>) {
        self.0.push((line, text.into()));
    }

    pub(super) fn into_sentences(mut self) -> Vec<String> {
        // An alias repeats the lines of its anchor.
        self.0.sort();
        self.0.dedup();
        self.0.into_iter().map(|(line, text)| format!("line {line}: {text}")).collect()
    }
}

impl<'a> Section<'a> {
    /// A key without a value is an empty section. `name` is for the error.
    pub(super) fn of(node: &'a Node, name: &str) -> Result<Self, Mistake> {
        let entries = match &node.content {
            Content::Null => Vec::new(),
            Content::Map(entries) => entries.iter().map(|(key, node)| (&**key, node)).collect(),
            _ => return Err(wrong_type(node, name, "a map, with lines like `key: value`")),
        };
        Ok(Self { line: node.line, entries })
    }

    /// Refuses all other keys. It does not repeat them, because YAML reads `{password:hunter2}` as
    /// one key.
    pub(super) fn expect_keys(&self, known: &[&str]) -> Result<(), Mistake> {
        let Some((_, node)) = self.entries.iter().find(|(key, _)| !known.contains(key)) else {
            return Ok(());
        };
        let problem = format!("unknown key; use one of: {}", known.join(", "));
        Err(Mistake { line: node.line, problem })
    }

    /// Returns each key once, with its last value.
    pub(super) fn distinct(&self, warnings: &mut Warnings) -> Vec<(&'a str, &'a Node)> {
        let mut last = std::collections::BTreeMap::new();
        for (index, (key, node)) in self.entries.iter().enumerate() {
            if let Some(earlier) = last.insert(*key, index) {
                warnings.add(self.entries[earlier].1.line, replaced_by(node));
            }
        }
        let entries = self.entries.iter().enumerate();
        entries.filter(|(index, (key, _))| last[key] == *index).map(|(_, entry)| *entry).collect()
    }

    /// Returns the entries of all maps that `key` has, as after `cat more.yaml >> registries.yaml`.
    pub(super) fn section(&self, key: &str) -> Result<Option<Self>, Mistake> {
        let mut merged: Option<Self> = None;
        for node in self.values(key).filter(|node| !matches!(node.content, Content::Null)) {
            let section = Self::of(node, &format!("`{key}`"))?;
            match &mut merged {
                Some(merged) => merged.entries.extend(section.entries),
                None => merged = Some(section),
            }
        }
        Ok(merged)
    }

    pub(super) fn list(&self, key: &str, warnings: &mut Warnings) -> Result<&'a [Node], Mistake> {
        match self.last(key, warnings) {
            None | Some(Node { content: Content::Null, .. }) => Ok(&[]),
            Some(Node { content: Content::List(items), .. }) => Ok(items),
            Some(node) => Err(wrong_type(node, &format!("`{key}`"), "a list, such as [a, b]")),
        }
    }

    /// Tools that generate the file write an empty text for a field that is not set, so that is
    /// `None` too.
    pub(super) fn text(
        &self,
        key: &str,
        warnings: &mut Warnings,
    ) -> Result<Option<&'a str>, Mistake> {
        let Some(node) = self.last(key, warnings) else { return Ok(None) };
        Ok(Some(text_of(node, &format!("`{key}`"))?).filter(|text| !text.is_empty()))
    }

    pub(super) fn is_on(&self, key: &str, warnings: &mut Warnings) -> Result<bool, Mistake> {
        let Some(node) = self.last(key, warnings) else { return Ok(false) };
        let value = match &node.content {
            Content::Null => Some(false),
            Content::Text(text) => yaml::boolean(text),
            _ => None,
        };
        value.ok_or_else(|| wrong_type(node, &format!("`{key}`"), "true or false"))
    }

    fn last(&self, key: &str, warnings: &mut Warnings) -> Option<&'a Node> {
        self.values(key).reduce(|earlier, later| {
            warnings.add(earlier.line, replaced_by(later));
            later
        })
    }

    fn values(&self, key: &str) -> impl Iterator<Item = &'a Node> {
        self.entries.iter().filter(move |(name, _)| *name == key).map(|(_, node)| *node)
    }
}

/// Returns a scalar as it is written, so the password `0123` is no number. `name` is for the error.
pub(super) fn text_of<'a>(node: &'a Node, name: &str) -> Result<&'a str, Mistake> {
    match &node.content {
        Content::Null => Ok(""),
        Content::Text(text) => Ok(text),
        _ => Err(wrong_type(node, name, "a text; put it in quotes")),
    }
}

fn replaced_by(later: &Node) -> String {
    format!("this entry has no effect, because line {} has the same key; keep one", later.line)
}

fn wrong_type(node: &Node, name: &str, expected: &str) -> Mistake {
    Mistake { line: node.line, problem: format!("{name} must be {expected}") }
}
