//! Encodes a `Result` as the protocol does: a field `error` that is empty on success. After an
//! error, the fields of the value are empty or 0.
use model::revision::Millis;
use serde::{Deserialize, Deserializer, Serializer};

/// A service account token for a pod's volume.
#[derive(Debug, PartialEq, Eq)]
pub struct IssuedToken {
    pub token: String,
    pub expires: Millis,
}

pub(super) fn serialize<S: Serializer>(
    result: &Result<(), String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(result.as_ref().err().map_or("", String::as_str))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Result<(), String>, D::Error> {
    let error = String::deserialize(deserializer)?;
    Ok(if error.is_empty() { Ok(()) } else { Err(error) })
}

/// A token, or the reason for refusing it.
pub(super) mod token {
    use crate::message::error_field::IssuedToken;
    use model::revision::Millis;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Fields {
        token: String,
        expires: Millis,
        #[serde(with = "super")]
        error: Result<(), String>,
    }

    pub fn serialize<S: Serializer>(
        result: &Result<IssuedToken, String>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let (token, expires, error) = match result {
            Ok(issued) => (issued.token.clone(), issued.expires, Ok(())),
            Err(error) => (String::new(), Millis(0), Err(error.clone())),
        };
        Fields { token, expires, error }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Result<IssuedToken, String>, D::Error> {
        let Fields { token, expires, error } = Fields::deserialize(deserializer)?;
        Ok(error.map(|()| IssuedToken { token, expires }))
    }
}

/// An exit code, or the reason why the command did not run.
pub(super) mod exit {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Fields {
        code: i32,
        #[serde(with = "super")]
        error: Result<(), String>,
    }

    pub fn serialize<S: Serializer>(
        result: &Result<i32, String>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let code = *result.as_ref().unwrap_or(&0);
        Fields { code, error: result.clone().map(drop) }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Result<i32, String>, D::Error> {
        let Fields { code, error } = Fields::deserialize(deserializer)?;
        Ok(error.map(|()| code))
    }
}

#[cfg(test)]
mod tests {
    use crate::message::{ExecExit, FromNode, IssuedToken, ToNode};
    use model::revision::Millis;
    use serde::{Serialize, de::DeserializeOwned};

    fn check<T: Serialize + DeserializeOwned + std::fmt::Debug>(message: T, json: &str) {
        assert_eq!(serde_json::to_string(&message).expect("encodes"), json);
        let decoded: T = serde_json::from_str(json).expect("decodes");
        assert_eq!(format!("{decoded:?}"), format!("{message:?}"));
    }

    #[test]
    fn success_is_encoded_as_an_empty_error() {
        check(
            FromNode::Reclaimed { name: "v".into(), revision: 2, result: Ok(()) },
            r#"{"reclaimed":{"name":"v","revision":2,"error":""}}"#,
        );
        check(
            ToNode::Reported { id: 1, revision: 2, result: Ok(()) },
            r#"{"reported":{"id":1,"revision":2,"error":""}}"#,
        );
        check(
            ToNode::Token {
                id: 1,
                result: Ok(IssuedToken { token: "t".into(), expires: Millis(9) }),
            },
            r#"{"token":{"id":1,"token":"t","expires":9,"error":""}}"#,
        );
        check(ExecExit(Ok(7)), r#"{"code":7,"error":""}"#);
    }

    #[test]
    fn a_failure_is_encoded_with_empty_values() {
        check(
            FromNode::Reclaimed { name: "v".into(), revision: 2, result: Err("no".into()) },
            r#"{"reclaimed":{"name":"v","revision":2,"error":"no"}}"#,
        );
        check(
            ToNode::Reported { id: 1, revision: 0, result: Err("no".into()) },
            r#"{"reported":{"id":1,"revision":0,"error":"no"}}"#,
        );
        check(
            ToNode::Token { id: 1, result: Err("no".into()) },
            r#"{"token":{"id":1,"token":"","expires":0,"error":"no"}}"#,
        );
        check(ExecExit(Err("no".into())), r#"{"code":0,"error":"no"}"#);
    }
}
