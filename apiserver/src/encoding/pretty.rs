//! Indents JSON as Go's encoder does. It works chunk by chunk, so a long list is indented while it
//! is sent.
use crate::http::request::{Content, Request, Response};
use crate::request::options::Parameters;
use bytes::Bytes;
use futures::StreamExt as _;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use serde_json::Value;

/// User agents that get indented JSON by default.
const INTERACTIVE_AGENTS: [&str; 3] = ["curl", "Wget", "Mozilla/5.0"];

/// Whether to indent, according to the `pretty` parameter or else the user agent.
#[must_use]
pub fn is_requested(request: &Request) -> bool {
    let accept = request.header(ACCEPT).unwrap_or_default();
    if accept.split([',', ';']).any(|part| part.trim() == "pretty=1") {
        return true;
    }
    let parameter = request.uri.query().filter(|query| query.contains("pretty"));
    let parameter = parameter.and_then(|query| Parameters::parse(Some(query)).ok());
    match parameter.as_ref().and_then(|query| query.get("pretty")) {
        // Go's strconv.ParseBool; invalid values are false.
        Some(parameter) => matches!(parameter, "1" | "t" | "T" | "true" | "TRUE" | "True"),
        None => INTERACTIVE_AGENTS.iter().any(|agent| request.agent().starts_with(agent)),
    }
}

/// Whether responses at `path` may be indented. Fixed documents are never reformatted.
#[must_use]
pub fn applies_to(path: &str) -> bool {
    let document = ["/openapi", "/.well-known/", "/metrics", "/rutter/"];
    !document.iter().any(|document| path.starts_with(document))
}

/// The response indented, if it is JSON.
#[must_use]
pub fn indent(mut response: Response) -> Response {
    let json =
        |value: &hyper::header::HeaderValue| value.as_bytes().starts_with(b"application/json");
    if !response.headers.get(CONTENT_TYPE).is_some_and(json) {
        return response;
    }
    response.content = match response.content {
        Content::Whole(bytes) => Content::Whole(Indenter::default().chunk(&bytes)),
        Content::Chunks(chunks) => {
            let mut indenter = Indenter::default();
            Content::Chunks(chunks.map(move |chunk| indenter.chunk(&chunk)).boxed())
        }
        Content::Relayed(chunks) => {
            let mut indenter = Indenter::default();
            Content::Relayed(chunks.map(move |chunk| Ok(indenter.chunk(&chunk?))).boxed())
        }
        other @ Content::Upgrade(_) => other,
    };
    response
}

/// A value as Go's `MarshalIndent` writes it.
#[must_use]
pub fn text(value: &Value) -> Bytes {
    Indenter::default().chunk(value.to_string().as_bytes())
}

/// Parser state that is carried from one chunk to the next.
#[derive(Debug, Default)]
struct Indenter {
    depth: usize,
    in_string: bool,
    escaped: bool,
    /// The previous byte was an opening bracket. Empty objects and arrays stay on one line.
    opened: bool,
}

impl Indenter {
    fn chunk(&mut self, bytes: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(bytes.len() * 2);
        for byte in bytes {
            self.byte(&mut out, *byte);
        }
        out.into()
    }

    fn byte(&mut self, out: &mut Vec<u8>, byte: u8) {
        if self.in_string {
            out.push(byte);
            self.in_string = self.escaped || byte != b'"';
            self.escaped = byte == b'\\' && !self.escaped;
            return;
        }
        match byte {
            b' ' | b'\n' | b'\r' | b'\t' => return,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                if !self.opened {
                    self.line(out);
                }
                self.opened = false;
                out.push(byte);
                return;
            }
            _ => {}
        }
        if std::mem::take(&mut self.opened) {
            self.line(out);
        }
        out.push(byte);
        match byte {
            b'{' | b'[' => {
                self.depth += 1;
                self.opened = true;
            }
            b',' => self.line(out),
            b':' => out.push(b' '),
            b'"' => self.in_string = true,
            _ => {}
        }
    }

    fn line(&self, out: &mut Vec<u8>) {
        out.push(b'\n');
        out.resize(out.len() + self.depth * 2, b' ');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn indentation_matches_go_for_any_chunking() {
        let value =
            json!({"a": [], "b": {}, "c": [1, {"d": "x\\\"}, {\n"}, [[]]], "e": null, "f": -1.5});
        let want = serde_json::to_string_pretty(&value).expect("text");
        assert_eq!(text(&value), want);
        let plain = value.to_string() + "\n";
        for cut in 0..plain.len() {
            let mut indenter = Indenter::default();
            let (first, second) = plain.as_bytes().split_at(cut);
            assert_eq!(
                [indenter.chunk(first), indenter.chunk(second)].concat(),
                want.as_bytes(),
                "{cut}"
            );
        }
        assert_eq!(Indenter::default().chunk(want.as_bytes()), want, "indenting is idempotent");
    }
}
