//! Parses the configuration of external authenticators: an AuthenticationConfiguration
//! (apiserver.config.k8s.io) for OIDC issuers, and a kubeconfig for a token webhook. The caller
//! reads the files.
use super::authenticator::Authenticator;
use super::claim_expressions::ClaimExpressions;
use super::config_error::AuthenticatorError::{self, Invalid};
use super::oidc::{ClaimMapping, IssuerConfig, Oidc};
use super::webhook::Webhook;
use crate::extension::outbound_https::HttpsClient;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use https::Identity;
use serde_json::Value;
use std::sync::Arc;

/// Maximum number of issuers, as in Kubernetes.
const ISSUERS_MAX: usize = 64;

/// Builds the authenticators of an AuthenticationConfiguration. The machine's CAs verify an issuer
/// that has none of its own.
///
/// # Errors
/// A one-line description of the invalid field.
pub fn issuers(text: &str) -> Result<Vec<Arc<dyn Authenticator>>, AuthenticatorError> {
    let config = yaml(text)?;
    if config["kind"] != "AuthenticationConfiguration" {
        return Err(Invalid("kind must be AuthenticationConfiguration".into()));
    }
    let list = config["jwt"].as_array().map(Vec::as_slice).unwrap_or_default();
    if list.len() > ISSUERS_MAX {
        return Err(Invalid(format!(
            "jwt has {} issuers; at most {ISSUERS_MAX} are allowed",
            list.len()
        )));
    }
    let mut all: Vec<Arc<dyn Authenticator>> = Vec::with_capacity(list.len());
    for (number, jwt) in list.iter().enumerate() {
        let wrong = |error| AuthenticatorError::Issuer { number, source: Box::new(error) };
        let issuer = issuer(jwt).map_err(wrong)?;
        let own = jwt["issuer"]["certificateAuthority"]
            .as_str()
            .filter(|pem| !pem.is_empty())
            .map(str::as_bytes);
        let client = HttpsClient::new(own, None).map_err(|error| wrong(error.into()))?;
        all.push(Arc::new(Oidc::new(issuer, client)));
    }
    Ok(all)
}

/// Parses one entry of `jwt`.
///
/// # Errors
/// A description of the invalid field.
pub(crate) fn issuer(jwt: &Value) -> Result<IssuerConfig, AuthenticatorError> {
    let text =
        |pointer: &str| jwt.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
    let url = text("/issuer/url");
    if !url.starts_with("https://") {
        return Err(Invalid("issuer.url must begin with https://".into()));
    }
    let audiences = jwt["issuer"]["audiences"].as_array().into_iter().flatten();
    let audiences: Vec<String> = audiences.filter_map(Value::as_str).map(str::to_owned).collect();
    if audiences.is_empty() {
        return Err(Invalid("issuer.audiences: at least one is required".into()));
    }
    let claim = |field: &str| -> Result<ClaimMapping, AuthenticatorError> {
        let name = text(&format!("/claimMappings/{field}/claim"));
        let prefix = jwt["claimMappings"][field]["prefix"].as_str();
        // Unprefixed names can collide with the cluster's own users, so an empty prefix must be
        // explicit.
        if !name.is_empty() && prefix.is_none() {
            return Err(Invalid(format!(
                "claimMappings.{field}.prefix is required when claim is set; it may be empty"
            )));
        }
        Ok(ClaimMapping { name, prefix: prefix.unwrap_or_default().to_owned() })
    };
    let username = claim("username")?;
    let expressions = ClaimExpressions::parse(jwt)?;
    if username.name.is_empty() && expressions.username.is_none() {
        return Err(Invalid("claimMappings.username: claim or expression is required".into()));
    }
    let rules = jwt["claimValidationRules"].as_array().into_iter().flatten();
    let mut required = Vec::new();
    for rule in rules {
        match (rule["claim"].as_str(), rule["requiredValue"].as_str()) {
            (Some(claim), Some(value)) => required.push((claim.to_owned(), value.to_owned())),
            (None, None) => {}
            _ => {
                return Err(Invalid(
                    "claimValidationRules: claim and requiredValue need each other".into(),
                ));
            }
        }
    }
    Ok(IssuerConfig {
        url,
        discovery: text("/issuer/discoveryURL"),
        audiences,
        username,
        groups: claim("groups")?,
        uid: text("/claimMappings/uid/claim"),
        required,
        expressions,
    })
}

/// Builds a webhook authenticator from the kubeconfig's current context, or else its first cluster
/// and user. `read` reads a file that the kubeconfig refers to.
///
/// # Errors
/// A one-line description of the invalid field.
pub fn webhook<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
    text: &str,
    read: &dyn Fn(&str) -> Result<String, E>,
) -> Result<Arc<dyn Authenticator>, AuthenticatorError> {
    let config = yaml(text)?;
    let named = |list: &str, name: &Value| -> Value {
        let items = config[list].as_array().map(Vec::as_slice).unwrap_or_default();
        let found = items.iter().find(|item| item["name"] == *name).or(items.first());
        found.cloned().unwrap_or_default()
    };
    let context = named("contexts", &config["current-context"])["context"].clone();
    let cluster = named("clusters", &context["cluster"])["cluster"].clone();
    let user = named("users", &context["user"])["user"].clone();
    let server = cluster["server"].as_str().filter(|server| server.starts_with("https://"));
    let server = server.ok_or_else(|| Invalid("cluster.server must begin with https://".into()))?;
    let pem = |of: &Value, field| -> Result<Option<Vec<u8>>, AuthenticatorError> {
        if let Some(data) = of[format!("{field}-data")].as_str() {
            return STANDARD.decode(data).map(Some).or(Err(AuthenticatorError::Base64 { field }));
        }
        let text = of[field].as_str().map(read).transpose();
        let text =
            text.map_err(|error| AuthenticatorError::File { field, source: error.into() })?;
        Ok(text.map(String::into_bytes))
    };
    let authority = pem(&cluster, "certificate-authority")?;
    let own = pem(&user, "client-certificate")?.zip(pem(&user, "client-key")?);
    let own = own.as_ref().map(|(certificate, key)| (certificate.as_slice(), key.as_slice()));
    let client = HttpsClient::new(
        authority.as_deref(),
        own.map(|(certificate, key)| Identity { certificate, key }),
    )?;
    let bearer = user["token"].as_str().unwrap_or_default().to_owned();
    Ok(Arc::new(Webhook::new(server.to_owned(), client, bearer)))
}

fn yaml(text: &str) -> Result<Value, AuthenticatorError> {
    let parsed = api::codec::yaml::parse_file(text).map_err(AuthenticatorError::Yaml)?;
    Ok(parsed.value)
}
