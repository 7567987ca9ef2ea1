//! URLs as Go's `net/url` reads them (upstream: `library.URLs`).
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::value::{Map, Opaque, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::any::Any;
use std::collections::BTreeMap;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("url", 1, url),
        Function::global("isURL", 1, |only, meter| {
            meter.charge(2 + only[0].size_bytes() as u64 / 10)?;
            Ok(Value::Bool(check_url(only[0].as_str()?).is_ok()))
        }),
    ],
    methods: &[
        ("getScheme", 0),
        ("getHost", 0),
        ("getHostname", 0),
        ("getPort", 0),
        ("getEscapedPath", 0),
        ("getQuery", 0),
    ],
};

/// The bytes that are escaped in a path.
const PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// A valid URL. Each method splits it again.
struct Url(Box<str>);

#[derive(Default)]
struct Parts<'t> {
    scheme: &'t str,
    host: &'t str,
    path: &'t str,
    query: &'t str,
}

/// Checks that `text` is an absolute URL or an absolute path, as Go's `ParseRequestURI` does.
///
/// # Errors
/// Go's message.
pub fn check_url(text: &str) -> Result<(), String> {
    split(text).map(|_| ()).map_err(|problem| format!("parse {text:?}: {problem}"))
}

impl Opaque for Url {
    fn type_name(&self) -> &'static str {
        "kubernetes.URL"
    }

    fn call<'a>(&self, method: &str, _: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        meter.charge(2 + self.0.len() as u64 / 5)?;
        let text = self.0.split('#').next().unwrap_or_default();
        // Unlike the check, the methods see a host in `//host/path`.
        let has_only_host = text.starts_with("//") && !text.starts_with("///");
        let text = if has_only_host { format!("x:{text}") } else { text.to_owned() };
        let parts = split(&text).map_err(Error::failed)?;

        let (name, port) = match parts.host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (name, port),
            _ => (parts.host, ""),
        };
        let result = match method {
            "getScheme" if has_only_host => String::new(),
            "getScheme" => parts.scheme.to_ascii_lowercase(),
            "getHost" => decode(parts.host),
            "getHostname" => decode(name.trim_start_matches('[').trim_end_matches(']')),
            "getPort" => port.to_owned(),
            "getEscapedPath" => escape_path(parts.path),
            "getQuery" => return query(parts.query, meter),
            _ => return Err(Error::NoSuchOverload),
        };
        Value::new_string(&result, meter)
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        other.downcast::<Self>().is_ok_and(|other| self.0 == other.0)
    }

    fn size_bytes(&self) -> usize {
        self.0.len()
    }
}

fn url<'a>(only: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
    let text = only[0].as_str()?;
    meter.allocate(2 + text.len() / 10)?;
    check_url(text).map_err(|problem| {
        Error::failed(format!("URL parse error during conversion from string: {problem}"))
    })?;
    Ok(Value::opaque(Url(text.into())))
}

fn split(text: &str) -> Result<Parts<'_>, String> {
    match text {
        _ if text.bytes().any(|byte| byte.is_ascii_control()) => {
            return Err("net/url: invalid control character in URL".into());
        }
        _ if text.starts_with(':') => return Err("missing protocol scheme".into()),
        "" => return Err("empty url".into()),
        "*" => return Ok(Parts { path: text, ..Parts::default() }),
        _ => {}
    }

    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && first_outside(scheme, "+-.").is_none()
    };
    let (scheme, rest) =
        text.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", text));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut parts = Parts { scheme, query, ..Parts::default() };
    match (rest.strip_prefix("//"), scheme) {
        (_, "") if !rest.starts_with('/') => return Err("invalid URI for request".into()),
        _ if !rest.starts_with('/') => {}
        (None, _) | (_, "") => parts.path = rest,
        (Some(rest), _) => {
            let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            parts.host = host(authority)?;
            parts.path = path;
        }
    }
    check_escapes(parts.path)?;
    Ok(parts)
}

fn host(authority: &str) -> Result<&str, String> {
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let port = match host.strip_prefix('[') {
        Some(rest) => {
            let (address, port) = rest.rsplit_once(']').ok_or("missing ']' in host")?;
            let address = address.split("%25").next().unwrap_or_default();
            address.parse::<core::net::Ipv6Addr>().map_err(|_| "invalid IP-literal")?;
            port
        }
        None => host.rfind(':').map_or("", |at| &host[at..]),
    };
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    if !port.is_empty() && !port.strip_prefix(':').is_some_and(is_number) {
        return Err(format!("invalid port {port:?} after host"));
    }

    check_escapes(authority)?;
    let ascii: String = host.chars().filter(char::is_ascii).collect();
    if let Some(character) = first_outside(&ascii, "-_.~!$&'()*+,;=:[]<>\"%") {
        return Err(format!("invalid character {:?} in host name", character.to_string()));
    }
    if first_outside(user, "-._:~!$&'()*+,;=%@").is_some() {
        return Err("net/url: invalid userinfo".into());
    }
    Ok(host)
}

/// The first character that is no ASCII letter or digit, and not in `allowed`.
fn first_outside(text: &str, allowed: &str) -> Option<char> {
    text.chars().find(|one| !one.is_ascii_alphanumeric() && !allowed.contains(*one))
}

fn check_escapes(text: &str) -> Result<(), String> {
    for (at, _) in text.match_indices('%') {
        let digits = text.as_bytes().get(at + 1..at + 3);
        if !digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            let escape: String = text[at..].chars().take(3).collect();
            return Err(format!("invalid URL escape {escape:?}"));
        }
    }
    Ok(())
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Keeps a path that is escaped already.
fn escape_path(path: &str) -> String {
    if first_outside(path, "-_.~$&+,/:;=@!'()*[]%").is_none() {
        return path.to_owned();
    }
    percent_encode(&percent_decode_str(path).collect::<Vec<u8>>(), PATH).to_string()
}

/// The values of each parameter. Invalid parameters are left out.
fn query<'a>(query: &str, meter: &mut Meter) -> Result<Value<'a>, Error> {
    let mut parameters = BTreeMap::<String, Vec<Value<'a>>>::new();
    for pair in query.split('&') {
        meter.allocate(5)?;
        if pair.is_empty() || pair.contains(';') || check_escapes(pair).is_err() {
            continue;
        }
        let pair = pair.replace('+', " ");
        let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
        parameters.entry(decode(name)).or_default().push(Value::new_string(&decode(value), meter)?);
    }

    let mut entries = Vec::new();
    for (name, values) in parameters {
        entries.push((Value::new_string(&name, meter)?, Value::list(values, meter)?));
    }
    Map::build(entries, None, meter)
}
