//! Splits Rust code into tokens.

pub struct Token {
    /// A string literal keeps its quotes.
    pub text: String,
    pub line: usize,
    /// The index of the opening bracket around the token.
    pub parent: Option<usize>,
    /// For an opening bracket, the index of the closing one.
    pub end: usize,
}

/// Returns the tokens of `code`, without comments and `#[cfg(test)]` items.
pub fn tokens(mut code: &str) -> Vec<Token> {
    let mut tokens: Vec<Token> = Vec::new();
    let mut line = 1;
    let mut open = Vec::<usize>::new();
    let mut test_item = None;
    while !code.is_empty() {
        let at = tokens.len();
        if code.starts_with("#[cfg(test)]") {
            test_item.get_or_insert((at, open.len()));
        }
        let (text, rest) = code.split_at(token_length(code));
        code = rest;
        line += text.matches('\n').count();
        if text.trim().is_empty() || text.starts_with("//") {
            continue;
        }
        if matches!(text, ")" | "]" | "}") {
            tokens[open.pop().expect("brackets are balanced")].end = at;
        }
        let text = if text.contains('"') { text.trim_matches(['b', 'r', '#']) } else { text };
        tokens.push(Token { text: text.to_owned(), line, parent: open.last().copied(), end: at });
        if matches!(text, "(" | "[" | "{") {
            open.push(at);
        }
        if let Some((start, _)) =
            test_item.take_if(|(_, depth)| matches!(text, ";" | "}" | ",") && *depth == open.len())
        {
            tokens.truncate(start);
        }
    }
    tokens
}

/// Returns the length of the token, comment or white space at the start of `code`.
fn token_length(code: &str) -> usize {
    let word = code.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(code.len());
    let after_hashes = code[word..].trim_start_matches('#');
    let first = code.chars().next().expect("the code is not empty");
    if matches!(&code[..word], "r" | "br") && after_hashes.starts_with('"') {
        let quote = code.len() - after_hashes.len();
        let closing = format!("\"{}", &code[word..quote]);
        quote + 1 + after_hashes[1..].find(&closing).expect("the raw string ends") + closing.len()
    } else if first == '"'
        || code.starts_with("'\\")
        || first == '\'' && code.chars().nth(2) == Some('\'')
    {
        let mut escaped = false;
        let closing = code[1..].find(|c| {
            let closes = c == first && !escaped;
            escaped = c == '\\' && !escaped;
            closes
        });
        closing.expect("the literal ends") + 2
    } else if code.starts_with("//") {
        code.find('\n').unwrap_or(code.len())
    } else if ["==", "!=", "=>", "::", "||"].iter().any(|operator| code.starts_with(operator)) {
        2
    } else {
        word.max(first.len_utf8())
    }
}
