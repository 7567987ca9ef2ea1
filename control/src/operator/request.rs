//! The requests of the operator's API, which the member and the command line share.
use crate::backup::record::BackupCompletion;
use crate::backup::volumes::VolumeCompletion;
use api::status::Status;
use apiserver::interfaces::operator::Operation;
use pki::token::Role;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value, json};

/// A request of the operator. Each variant has its method and its path below `/rutter/v1/`. Its
/// fields are in the query or in the body.
///
/// ```
/// use control::operator::request::OperatorRequest;
///
/// let read = OperatorRequest::Log { from: Some(7), to: None, after: None };
/// assert_eq!(read.path(), "/rutter/v1/log?from=7");
/// assert_eq!(read.body(), None);
///
/// let change = OperatorRequest::RemoveMember { name: "m3".into() };
/// assert_eq!(change.path(), "/rutter/v1/member/remove");
/// assert_eq!(change.body(), Some(serde_json::json!({"name": "m3"})));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "route", rename_all_fields = "camelCase")]
pub enum OperatorRequest {
    #[serde(rename = "GET status")]
    Status,
    #[serde(rename = "GET token")]
    ListTokens,
    #[serde(rename = "POST token")]
    CreateToken {
        role: Role,
        #[serde(default, deserialize_with = "number")]
        valid_seconds: Option<u64>,
        /// The only name under which the token admits a node. That Node may exist.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<String>,
    },
    #[serde(rename = "GET member")]
    ListMembers,
    #[serde(rename = "POST member/remove")]
    RemoveMember { name: String },
    #[serde(rename = "POST member/replace")]
    ReplaceMember {
        name: String,
        #[serde(default)]
        force: bool,
    },
    #[serde(rename = "POST member/upgrade")]
    RaiseFormat,
    #[serde(rename = "POST member/lead")]
    TransferLeadership { name: Option<String> },
    #[serde(rename = "GET authority")]
    AuthorityStatus,
    #[serde(rename = "POST authority/rotate")]
    BeginRotation,
    #[serde(rename = "POST authority/finish")]
    FinishRotation {
        #[serde(default)]
        force: bool,
    },
    #[serde(rename = "GET secrets")]
    EncryptionProgress,
    #[serde(rename = "GET secrets/holders")]
    KeyHolders,
    #[serde(rename = "POST secrets/rotate")]
    RotateKey,
    #[serde(rename = "POST secrets/forget")]
    ForgetKeys,
    #[serde(rename = "GET backup/keys")]
    BackupKeys,
    #[serde(rename = "GET backup/base")]
    BackupBase,
    #[serde(rename = "GET backup/entries")]
    BackupEntries {
        cluster: String,
        #[serde(deserialize_with = "number")]
        next: u64,
        chain: String,
    },
    #[serde(rename = "POST backup/completed")]
    BackupCompleted(BackupCompletion),
    #[serde(rename = "POST backup/volumes")]
    VolumesCopied(VolumeCompletion),
    /// `step` is a `messages::volume_copy::CopyStep`.
    #[serde(rename = "POST backup/copy")]
    CopyStep { node: String, step: Value },
    #[serde(rename = "POST backup/certificate")]
    BackupCertificate { public_key: String },
    #[serde(rename = "GET log")]
    Log {
        #[serde(default, deserialize_with = "number")]
        from: Option<u64>,
        #[serde(default, deserialize_with = "number")]
        to: Option<u64>,
        #[serde(default, deserialize_with = "number")]
        after: Option<u64>,
    },
    #[serde(rename = "GET decisions")]
    Decisions {
        #[serde(default, deserialize_with = "number")]
        after: Option<u64>,
    },
    #[cfg(feature = "load-generator")]
    #[serde(rename = "POST load")]
    Load(super::load_generator::Load),
    #[serde(other)]
    Unknown,
}

impl OperatorRequest {
    /// Reads a request. Unknown parameters of the query are ignored, because kubectl adds some.
    ///
    /// # Errors
    /// 400 if a field is missing, malformed or unknown.
    pub(super) fn parse(operation: &Operation) -> Result<Self, Status> {
        let invalid = |error: &dyn std::fmt::Display| {
            Status::bad_request(format!("invalid request for {}: {error}", operation.verb))
        };
        let body = Option::<Map<String, Value>>::deserialize(&operation.body);
        let body = body.map_err(|error| invalid(&error))?.unwrap_or_default();
        let mut fields = body.clone();
        fields.extend(operation.query.iter().map(|(name, value)| (name.clone(), json!(value))));
        if fields.contains_key("dryRun") {
            return Err(invalid(&"it has no dry run"));
        }
        // This comes last, so that no field can name another route than the authorized one.
        let method = if operation.change { "POST" } else { "GET" };
        fields.insert("route".into(), format!("{method} {}", operation.verb).into());
        let request = Self::deserialize(&Value::Object(fields)).map_err(|error| invalid(&error))?;

        let (_, known) = request.route_and_fields();
        match body.keys().find(|name| !known.contains_key(*name)) {
            Some(name) if request != Self::Unknown => {
                Err(invalid(&format!("unknown field `{name}`")))
            }
            _ => Ok(request),
        }
    }

    /// The path, with the query of a GET.
    #[must_use]
    pub fn path(&self) -> String {
        let (route, fields) = self.route_and_fields();
        let (method, verb) = route.split_once(' ').unwrap_or_default();
        let mut path = format!("/rutter/v1/{verb}");
        // The values are numbers and hashes, which need no escaping.
        for (name, value) in fields.iter().filter(|(_, value)| method == "GET" && !value.is_null())
        {
            let separator = if path.contains('?') { '&' } else { '?' };
            path += &format!("{separator}{name}={}", value.to_string().trim_matches('"'));
        }
        path
    }

    /// The body of a POST; `None` for a GET.
    #[must_use]
    pub fn body(&self) -> Option<Value> {
        let (route, fields) = self.route_and_fields();
        route.starts_with("POST").then(|| fields.into())
    }

    fn route_and_fields(&self) -> (String, Map<String, Value>) {
        let Value::Object(mut fields) = json!(self) else { unreachable!("a request is an object") };
        let route = fields.remove("route").unwrap_or_default();
        (route.as_str().unwrap_or_default().to_owned(), fields)
    }
}

/// Reads a number, which a query has as a text.
fn number<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<T, D::Error> {
    let value = Value::deserialize(input)?;
    let parsed = value.as_str().and_then(|text| text.parse::<u64>().ok());
    T::deserialize(parsed.map_or(value, Value::from)).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(path: &str, body: Option<Value>) -> Result<OperatorRequest, u16> {
        let path = path.trim_start_matches("/rutter/v1/");
        let (verb, query) = path.split_once('?').unwrap_or((path, ""));
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let operation = Operation {
            verb: verb.into(),
            change: body.is_some(),
            query: pairs.map(|(name, value)| (name.into(), value.into())).collect(),
            body: body.unwrap_or_default(),
            ..Operation::default()
        };
        OperatorRequest::parse(&operation).map_err(|status| status.code)
    }

    #[test]
    fn a_request_reads_back() {
        for request in [
            OperatorRequest::Status,
            OperatorRequest::RaiseFormat,
            OperatorRequest::Log { from: Some(3), to: None, after: Some(9) },
            OperatorRequest::CreateToken { role: Role::Member, valid_seconds: None, node: None },
            OperatorRequest::BackupEntries { cluster: "12".into(), next: 4, chain: "007".into() },
            OperatorRequest::BackupCompleted(BackupCompletion::default()),
        ] {
            assert_eq!(parse(&request.path(), request.body()), Ok(request));
        }
    }

    #[test]
    fn a_malformed_or_unknown_field_is_refused() {
        for (path, body) in [
            ("log?from=x", None),
            ("log?to=-1", None),
            ("secrets/rotate?dryRun=All", Some(Value::Null)),
            ("token", Some(json!({"role": "node", "validSeconds": 1.5}))),
            ("token", Some(json!({"role": "node", "validSecond": 1}))),
            ("authority/finish", Some(json!({"force": "yes"}))),
            ("member/remove", Some(Value::Null)),
            ("member/upgrade", Some(json!([]))),
        ] {
            assert_eq!(parse(path, body), Err(400), "{path}");
        }
    }

    #[test]
    fn only_the_method_and_the_path_select_the_operation() {
        assert_eq!(parse("status?route=GET backup/keys", None), Ok(OperatorRequest::Status));
        assert_eq!(parse("secrets/rotate", None), Ok(OperatorRequest::Unknown));
    }
}
