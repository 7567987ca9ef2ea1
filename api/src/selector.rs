//! Parses label and field selectors, from query strings and LabelSelector objects. Matching reads
//! an object's facet and does not decode its JSON.
use crate::status::Status;
use crate::validation::names;
use model::object::facet::{self, Facet};
use model::object::key::Key;
use serde_json::Value;
use std::fmt;

/// Requirements that must all match. An empty selector selects everything.
///
/// A selector can have tens of thousands of requirements and meet every pod, so matching costs
/// O(labels) and a logarithm, whatever the selector's size.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabelSelector {
    /// The requirements that need their label. Like `excluded`, they are sorted by key, and there
    /// is at most one for each key and operator.
    needed: Vec<Requirement>,
    /// The requirements that hold without their label.
    excluded: Vec<Requirement>,
    /// A selector object that was null selects nothing.
    nothing: bool,
}

/// The text that `parse` reads. The selector that selects nothing has none, and is shown as empty.
impl fmt::Display for LabelSelector {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text =
            |Requirement { key, operator, values }: &Requirement| match (operator, &values[..]) {
                (Operator::In, [value]) => format!("{key}={value}"),
                (Operator::In, _) => format!("{key} in ({})", values.join(",")),
                (Operator::NotIn, _) => format!("{key} notin ({})", values.join(",")),
                (Operator::Exists, _) => key.to_string(),
                (Operator::DoesNotExist, _) => format!("!{key}"),
                (Operator::GreaterThan, _) => format!("{key}>{}", values.concat()),
                (Operator::LessThan, _) => format!("{key}<{}", values.concat()),
            };
        out.write_str(&self.requirements().map(text).collect::<Vec<_>>().join(","))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement {
    pub key: Box<str>,
    pub operator: Operator,
    /// Sorted.
    pub values: Vec<Box<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    GreaterThan,
    LessThan,
}

impl LabelSelector {
    /// The selector that selects nothing.
    pub const NOTHING: Self = Self { needed: Vec::new(), excluded: Vec::new(), nothing: true };

    /// Adds requirements.
    #[must_use]
    pub fn and(self, further: impl IntoIterator<Item = Requirement>) -> Self {
        let mut all: Vec<_> = self.needed.into_iter().chain(self.excluded).chain(further).collect();
        all.sort_by(|one, other| (&one.key, one.operator).cmp(&(&other.key, other.operator)));
        all.dedup_by(|next, kept| kept.absorb(next));
        for requirement in &mut all {
            requirement.values.sort_unstable();
        }
        let (excluded, needed) = all.into_iter().partition(|requirement| requirement.holds(None));
        Self { needed, excluded, nothing: self.nothing }
    }

    /// Reads `a=b,c!=d,e in (f,g),h notin (i),j,!k,l>3`.
    ///
    /// # Errors
    /// 400 with what was found and what was expected.
    pub fn parse(text: &str) -> Result<Self, Status> {
        let mut parser = Parser { tokens: tokens(text), at: 0 };
        let mut requirements = Vec::new();
        loop {
            match parser.peek() {
                Token::End if requirements.is_empty() => break,
                Token::Bang | Token::Word(_) => {
                    let wrong = |detail: Status| {
                        bad_request(format!("unable to parse requirement: {}", detail.message))
                    };
                    requirements.push(parser.requirement().map_err(wrong)?);
                }
                found => {
                    return Err(bad_request(format!(
                        "found '{}', expected: !, identifier, or 'end of string'",
                        found.text()
                    )));
                }
            }
            match parser.next() {
                Token::End => break,
                Token::Comma if !matches!(parser.peek(), Token::Bang | Token::Word(_)) => {
                    return Err(bad_request(format!(
                        "found '{}', expected: identifier after ','",
                        parser.peek().text()
                    )));
                }
                Token::Comma => {}
                found => {
                    return Err(bad_request(format!(
                        "found '{}', expected: ',' or 'end of string'",
                        found.text()
                    )));
                }
            }
        }
        Ok(Self::default().and(requirements))
    }

    /// Reads a LabelSelector: `{"matchLabels": …, "matchExpressions": …}`. Null selects nothing,
    /// `{}` everything.
    ///
    /// # Errors
    /// 400 if an operator is unknown or has the wrong number of values.
    pub fn of(selector: &Value) -> Result<Self, Status> {
        let Some(fields) = selector.as_object() else { return Ok(Self::NOTHING) };
        let mut requirements = Vec::new();
        for (key, value) in
            fields.get("matchLabels").and_then(Value::as_object).into_iter().flatten()
        {
            requirements.push(Requirement::new(
                key,
                Operator::In,
                vec![value.as_str().unwrap_or_default().into()],
            )?);
        }
        for expression in
            fields.get("matchExpressions").and_then(Value::as_array).into_iter().flatten()
        {
            let operator = match expression["operator"].as_str().unwrap_or_default() {
                "In" => Operator::In,
                "NotIn" => Operator::NotIn,
                "Exists" => Operator::Exists,
                "DoesNotExist" => Operator::DoesNotExist,
                other => {
                    return Err(bad_request(format!(
                        "\"{other}\" is not a valid label selector operator"
                    )));
                }
            };
            let values = expression["values"].as_array().into_iter().flatten();
            let values = values.filter_map(Value::as_str).map(Into::into).collect();
            requirements.push(Requirement::new(
                expression["key"].as_str().unwrap_or_default(),
                operator,
                values,
            )?);
        }
        Ok(Self::default().and(requirements))
    }

    /// Builds a selector from a plain label map, as in Services and ReplicationControllers.
    #[must_use]
    pub fn of_map(map: &Value) -> Self {
        let fields = map.as_object().into_iter().flatten();
        let requirements = fields.map(|(key, value)| Requirement {
            key: key.as_str().into(),
            operator: Operator::In,
            values: vec![value.as_str().unwrap_or_default().into()],
        });
        Self { nothing: map.is_null(), ..Self::default() }.and(requirements)
    }

    /// The requirements, of which those with the same key and operator are merged.
    pub fn requirements(&self) -> impl Iterator<Item = &Requirement> {
        self.needed.iter().chain(&self.excluded)
    }

    /// Whether the selector selects everything, because it has no requirements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has_requirements() && !self.nothing
    }

    /// False for an empty selector, and for one that was null.
    #[must_use]
    pub fn has_requirements(&self) -> bool {
        self.requirements().next().is_some()
    }

    #[must_use]
    pub fn matches(&self, facet: &Facet) -> bool {
        let holds = |requirement: &Requirement| requirement.holds(facet.label(&requirement.key));
        if self.nothing || !self.needed.iter().all(holds) {
            return false;
        }
        if self.excluded.len() <= facet.labels.len() {
            return self.excluded.iter().all(holds);
        }
        facet.labels.iter().all(|(key, _)| {
            let first = self.excluded.partition_point(|requirement| requirement.key < *key);
            self.excluded[first..].iter().take_while(|found| found.key == *key).all(holds)
        })
    }

    /// Like `matches`, for a JSON map of labels, such as a pod template's.
    #[must_use]
    pub fn matches_map(&self, labels: &Value) -> bool {
        self.matches(&Facet { labels: facet::labels(labels), ..Facet::default() })
    }
}

impl Requirement {
    fn new(key: &str, operator: Operator, mut values: Vec<Box<str>>) -> Result<Self, Status> {
        if let Some(problem) = names::qualified(key).first() {
            return Err(bad_request(format!("key: Invalid value: \"{key}\": {problem}")));
        }
        let count = values.len();
        match operator {
            Operator::In | Operator::NotIn if count == 0 => {
                return Err(bad_request(
                    "values: Invalid value: []: for 'in', 'notin' operators, values set can't be \
                     empty",
                ));
            }
            Operator::Exists | Operator::DoesNotExist if count > 0 => {
                return Err(bad_request(
                    "values: Invalid value: values set must be empty for exists and does not exist",
                ));
            }
            Operator::GreaterThan | Operator::LessThan
                if values.first().is_none_or(|value| value.parse::<i64>().is_err()) =>
            {
                return Err(bad_request(
                    "values[0]: Invalid value: for 'Gt', 'Lt' operators, the value must be an \
                         integer",
                ));
            }
            _ => {}
        }
        for (at, value) in values.iter().enumerate() {
            if let Some(problem) = names::label_value(value).first() {
                return Err(bad_request(format!(
                    "values[{at}][{key}]: Invalid value: \"{value}\": {problem}"
                )));
            }
        }
        values.sort();
        Ok(Self { key: key.into(), operator, values })
    }

    /// Merges `other` into this requirement if both have the same key and operator, and returns
    /// whether it did. The values of `NotIn` must be sorted afterwards.
    fn absorb(&mut self, other: &mut Self) -> bool {
        if (&self.key, self.operator) != (&other.key, other.operator) {
            return false;
        }
        match self.operator {
            Operator::In => self.values.retain(|value| other.holds(Some(value))),
            Operator::NotIn => self.values.append(&mut other.values),
            Operator::Exists | Operator::DoesNotExist => {}
            // The stricter bound is the one that satisfies the other.
            Operator::GreaterThan | Operator::LessThan => {
                if self.holds(other.values.first().map(|bound| &**bound)) {
                    std::mem::swap(self, other);
                }
            }
        }
        true
    }

    /// Whether the requirement matches this label value. `None` means that the label is absent.
    #[must_use]
    pub fn holds(&self, label: Option<&str>) -> bool {
        let listed =
            |value: &str| self.values.binary_search_by(|known| (**known).cmp(value)).is_ok();
        let compared = |value: Option<&str>, compare: fn(i64, i64) -> bool| {
            let limit = self.values.first().and_then(|limit| limit.parse().ok());
            value
                .and_then(|value| value.parse().ok())
                .zip(limit)
                .is_some_and(|(value, limit)| compare(value, limit))
        };
        match self.operator {
            Operator::In => label.is_some_and(listed),
            Operator::NotIn => !label.is_some_and(listed),
            Operator::Exists => label.is_some(),
            Operator::DoesNotExist => label.is_none(),
            Operator::GreaterThan => compared(label, |value, limit| value > limit),
            Operator::LessThan => compared(label, |value, limit| value < limit),
        }
    }
}

/// Terms `path=value`, `path==value`, `path!=value` that must all hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSelector {
    pub terms: Vec<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    pub path: Box<str>,
    pub value: Box<str>,
    pub equal: bool,
}

impl FieldSelector {
    /// Parses a field selector. `known` lists the kind's selectable fields other than
    /// `metadata.name` and `metadata.namespace`.
    ///
    /// # Errors
    /// 400 if a term is malformed or names an unknown field.
    pub fn parse(text: &str, known: &[&str]) -> Result<Self, Status> {
        let mut terms = Vec::new();
        for part in split_terms(text) {
            let term = term(part)?;
            if !matches!(&*term.path, "metadata.name" | "metadata.namespace")
                && !known.contains(&&*term.path)
            {
                return Err(bad_request(if known.is_empty() {
                    format!(
                        "\"{}\" is not a known field selector: only \"metadata.name\", \
                         \"metadata.namespace\"",
                        term.path
                    )
                } else {
                    format!("field label not supported: {}", term.path)
                }));
            }
            terms.push(term);
        }
        Ok(Self { terms })
    }

    /// An absent field reads as empty text.
    #[must_use]
    pub fn matches(&self, key: &Key, facet: &Facet) -> bool {
        self.terms.iter().all(|term| {
            let value = match &*term.path {
                "metadata.name" => &*key.name,
                "metadata.namespace" => &*key.namespace,
                path => facet.field(path).unwrap_or_default(),
            };
            (value == &*term.value) == term.equal
        })
    }

    /// Returns the exact value that the selector requires for `path`, for index lookups.
    #[must_use]
    pub fn exact(&self, path: &str) -> Option<&str> {
        self.terms.iter().find(|term| term.equal && &*term.path == path).map(|term| &*term.value)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }
}

/// Splits at commas that no backslash escapes.
fn split_terms(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            ',' => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts.into_iter().filter(|part| !part.is_empty()).collect()
}

fn term(part: &str) -> Result<Term, Status> {
    let at = part.find(['=', '!']).ok_or_else(|| {
        bad_request(format!("invalid selector: '{part}'; can't understand '{part}'"))
    })?;
    let (path, rest) = part.split_at(at);
    let (equal, value) = if let Some(value) = rest.strip_prefix("!=") {
        (false, value)
    } else if let Some(value) = rest.strip_prefix("==").or_else(|| rest.strip_prefix('=')) {
        (true, value)
    } else {
        return Err(bad_request(format!("invalid selector: '{part}'; can't understand '{part}'")));
    };
    let mut plain = String::with_capacity(value.len());
    let mut escaped = false;
    for c in value.chars() {
        match c {
            ',' | '=' | '\\' if escaped => plain.push(c),
            _ if escaped => {
                return Err(bad_request(format!(
                    "invalid field selector: invalid escape sequence: \\{c}"
                )));
            }
            '\\' => {
                escaped = true;
                continue;
            }
            '=' => {
                return Err(bad_request(format!("invalid field selector: unescaped = in {value}")));
            }
            _ => plain.push(c),
        }
        escaped = false;
    }
    Ok(Term { path: path.into(), value: plain.into(), equal })
}

fn bad_request(message: impl Into<String>) -> Status {
    Status::bad_request(message)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(Box<str>),
    Bang,
    Comma,
    Open,
    Close,
    Equal(&'static str),
    NotEqual,
    Greater,
    Less,
    End,
}

impl Token {
    fn text(&self) -> &str {
        match self {
            Self::Word(word) => word,
            Self::Bang => "!",
            Self::Comma => ",",
            Self::Open => "(",
            Self::Close => ")",
            Self::Equal(text) => text,
            Self::NotEqual => "!=",
            Self::Greater => ">",
            Self::Less => "<",
            Self::End => "",
        }
    }
}

fn tokens(text: &str) -> Vec<Token> {
    let mut out = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let mut followed = |by: char| chars.next_if_eq(&by).is_some();
        out.push(match c {
            ' ' | '\t' | '\r' | '\n' => continue,
            ',' => Token::Comma,
            '(' => Token::Open,
            ')' => Token::Close,
            '>' => Token::Greater,
            '<' => Token::Less,
            '!' if followed('=') => Token::NotEqual,
            '!' => Token::Bang,
            '=' if followed('=') => Token::Equal("=="),
            '=' => Token::Equal("="),
            _ => {
                let mut word = String::from(c);
                while let Some(c) = chars.next_if(|c| {
                    !matches!(c, ' ' | '\t' | '\r' | '\n' | ',' | '(' | ')' | '>' | '<' | '!' | '=')
                }) {
                    word.push(c);
                }
                Token::Word(word.into())
            }
        });
    }
    out
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
}

impl Parser {
    fn peek(&self) -> Token {
        self.tokens.get(self.at).cloned().unwrap_or(Token::End)
    }

    fn next(&mut self) -> Token {
        let token = self.peek();
        self.at += 1;
        token
    }

    fn requirement(&mut self) -> Result<Requirement, Status> {
        let absent = self.peek() == Token::Bang;
        if absent {
            self.next();
        }
        let key = match self.next() {
            Token::Word(key) => key,
            found => {
                return Err(bad_request(format!("found '{}', expected: identifier", found.text())));
            }
        };
        if absent {
            return Requirement::new(&key, Operator::DoesNotExist, Vec::new());
        }
        match self.peek() {
            Token::End | Token::Comma => Requirement::new(&key, Operator::Exists, Vec::new()),
            Token::Equal(_) => self.one(&key, Operator::In),
            Token::NotEqual => self.one(&key, Operator::NotIn),
            Token::Greater => self.one(&key, Operator::GreaterThan),
            Token::Less => self.one(&key, Operator::LessThan),
            Token::Word(word) if &*word == "in" => self.many(&key, Operator::In),
            Token::Word(word) if &*word == "notin" => self.many(&key, Operator::NotIn),
            found => {
                let text = found.text();
                Err(bad_request(format!("found '{text}', expected: in, notin, =, ==, !=, gt, lt")))
            }
        }
    }

    fn one(&mut self, key: &str, operator: Operator) -> Result<Requirement, Status> {
        self.next();
        let value = match self.peek() {
            Token::Word(value) => {
                self.next();
                value
            }
            // `a=` asks for an empty value.
            Token::End | Token::Comma => "".into(),
            found => {
                return Err(bad_request(format!("found '{}', expected: identifier", found.text())));
            }
        };
        Requirement::new(key, operator, vec![value])
    }

    fn many(&mut self, key: &str, operator: Operator) -> Result<Requirement, Status> {
        self.next();
        if self.next() != Token::Open {
            self.at -= 1;
            return Err(bad_request(format!("found '{}', expected: '('", self.peek().text())));
        }
        let mut values = Vec::new();
        loop {
            match self.next() {
                Token::Word(value) => {
                    values.push(value);
                    match self.next() {
                        Token::Comma if self.peek() == Token::Close => values.push("".into()),
                        Token::Comma => {}
                        Token::Close => break,
                        found => {
                            return Err(bad_request(format!(
                                "found '{}', expected: ',' or ')'",
                                found.text()
                            )));
                        }
                    }
                }
                Token::Comma => values.push("".into()),
                Token::Close => break,
                found => {
                    return Err(bad_request(format!(
                        "found '{}', expected: ',', ')' or identifier",
                        found.text()
                    )));
                }
            }
        }
        if values.is_empty() {
            values.push("".into());
        }
        Requirement::new(key, operator, values)
    }
}

#[cfg(test)]
mod tests;
