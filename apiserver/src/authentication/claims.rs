//! The claims of bound service account tokens (KEP-1205, KEP-4193) and of legacy tokens in Secrets.
use super::authenticator::TokenError::{self, Invalid};
use super::jwt::audiences;
use model::revision::Millis;
use serde_json::{Map, Value, json};

/// The issuer of legacy tokens, which have no expiry and no audience.
pub(crate) const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";
const LEGACY: &str = "kubernetes.io/serviceaccount/";

/// An object by name and uid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameAndUid {
    pub name: String,
    /// Empty matches any uid.
    pub uid: String,
}

/// The service account of a token and the objects to which the token is bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    /// Empty in legacy tokens, which have a fixed one.
    pub issuer: String,
    pub audiences: Vec<String>,
    /// Seconds since the epoch. `expires` is absent from legacy tokens only.
    pub issued: u64,
    pub not_before: u64,
    pub expires: Option<u64>,
    pub id: String,
    pub namespace: String,
    pub account: NameAndUid,
    pub pod: Option<NameAndUid>,
    pub node: Option<NameAndUid>,
    pub secret: Option<NameAndUid>,
}

impl Claims {
    /// The JWT payload.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let subject = format!("system:serviceaccount:{}:{}", self.namespace, self.account.name);
        let encoded = |named: &NameAndUid| {
            let mut encoded = Map::from_iter([("name".to_owned(), named.name.as_str().into())]);
            if !named.uid.is_empty() {
                encoded.insert("uid".into(), named.uid.as_str().into());
            }
            Value::Object(encoded)
        };
        let Some(expires) = self.expires else {
            let secret = self.secret.as_ref().map_or("", |secret| secret.name.as_str());
            return json!({
                "iss": LEGACY_ISSUER, "sub": subject, "jti": self.id,
                format!("{LEGACY}namespace"): self.namespace,
                format!("{LEGACY}secret.name"): secret,
                format!("{LEGACY}service-account.name"): self.account.name,
                format!("{LEGACY}service-account.uid"): self.account.uid,
            });
        };
        let mut private =
            json!({"namespace": self.namespace, "serviceaccount": encoded(&self.account)});
        for (field, bound) in [("pod", &self.pod), ("node", &self.node), ("secret", &self.secret)] {
            if let Some(bound) = bound {
                private[field] = encoded(bound);
            }
        }
        json!({
            "iss": self.issuer, "sub": subject, "aud": self.audiences, "iat": self.issued,
            "nbf": self.not_before, "exp": expires, "jti": self.id, "kubernetes.io": private,
        })
    }

    /// Parses a verified JWT payload; `None` if it is not a service account token.
    #[must_use]
    pub fn read(claims: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let named =
            |value: &Value| NameAndUid { name: text(&value["name"]), uid: text(&value["uid"]) };
        let optional = |value: &Value| value.is_object().then(|| named(value));
        // Timestamps may have a fraction.
        let seconds = |value: &Value| {
            value.as_u64().or_else(|| value.as_f64().map(|seconds| seconds.max(0.0) as u64))
        };
        let read = if claims["iss"] == LEGACY_ISSUER {
            let legacy = |field: &str| text(&claims[format!("{LEGACY}{field}")]);
            let account = NameAndUid {
                name: legacy("service-account.name"),
                uid: legacy("service-account.uid"),
            };
            let secret = Some(NameAndUid { name: legacy("secret.name"), uid: String::new() });
            Self { namespace: legacy("namespace"), account, secret, ..Self::default() }
        } else {
            let private = &claims["kubernetes.io"];
            Self {
                issuer: text(&claims["iss"]),
                audiences: audiences(claims),
                issued: seconds(&claims["iat"]).unwrap_or(0),
                not_before: seconds(&claims["nbf"]).unwrap_or(0),
                // Every bound token that Rutter signs has an expiry.
                expires: Some(seconds(&claims["exp"])?),
                id: text(&claims["jti"]),
                namespace: text(&private["namespace"]),
                account: named(&private["serviceaccount"]),
                pod: optional(&private["pod"]),
                node: optional(&private["node"]),
                secret: optional(&private["secret"]),
            }
        };
        let complete = !read.namespace.is_empty()
            && !read.account.name.is_empty()
            && !read.account.uid.is_empty();
        let subject = format!("system:serviceaccount:{}:{}", read.namespace, read.account.name);
        (complete && claims["sub"] == subject).then_some(read)
    }

    /// Checks `exp` and `nbf`, allowing one minute of clock skew.
    ///
    /// # Errors
    /// Kubernetes' message.
    pub(crate) fn check_validity_period(&self, now: Millis) -> Result<(), TokenError> {
        let now = now.0 / 1_000;
        let leeway = crate::limits::TOKEN_LEEWAY.as_secs();
        if self.expires.is_some_and(|expires| now > expires.saturating_add(leeway)) {
            return Err(Invalid("service account token has expired".into()));
        }
        if self.not_before > now.saturating_add(leeway) {
            return Err(Invalid("service account token is not valid yet".into()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str, uid: &str) -> NameAndUid {
        NameAndUid { name: name.into(), uid: uid.into() }
    }

    #[test]
    fn claims_round_trip() {
        let bound = Claims {
            issuer: "i".into(),
            audiences: vec!["a".into()],
            issued: 5,
            not_before: 5,
            expires: Some(9),
            id: "j".into(),
            namespace: "n".into(),
            account: named("s", "1"),
            pod: Some(named("p", "2")),
            node: Some(named("w", "")),
            secret: None,
        };
        let value = bound.to_value();
        assert_eq!(Claims::read(&value), Some(bound.clone()));
        let want = json!({
            "aud": ["a"],
            "exp": 9, "iat": 5, "iss": "i", "jti": "j", "nbf": 5,
            "sub": "system:serviceaccount:n:s",
            "kubernetes.io": {
                "namespace": "n",
                "node": {"name": "w"},
                "pod": {"name": "p", "uid": "2"},
                "serviceaccount": {"name": "s", "uid": "1"},
            },
        });
        assert_eq!(value, want);
        let secret = Some(named("t", ""));
        let legacy =
            Claims { namespace: "n".into(), account: named("s", "1"), secret, ..Claims::default() };
        assert_eq!(Claims::read(&legacy.to_value()), Some(legacy));
        for (field, bad) in
            [("exp", Value::Null), ("sub", json!("admin")), ("kubernetes.io", json!({}))]
        {
            let mut other = value.clone();
            other[field] = bad;
            assert_eq!(Claims::read(&other), None, "{field}");
        }
        let at = |seconds: u64| bound.check_validity_period(Millis(seconds * 1_000));
        assert!(at(5).is_ok() && at(69).is_ok());
        assert_eq!(
            at(70).expect_err("it is late").to_string(),
            "service account token has expired"
        );
    }
}
