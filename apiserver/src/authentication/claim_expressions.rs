//! The CEL expressions of an OIDC issuer in an AuthenticationConfiguration (KEP-3331): claim
//! mappings, and the validation rules for claims and for the user.
use super::config_error::AuthenticatorError::{self, Invalid};
use api::unstructured::{items, text};
use api::validation::names;
use cel::limits::OBJECT_COST_MAX;
use cel::{Bindings, Budget, Effort, Program};
use serde_json::Value;

/// The expressions of one entry of `jwt`.
#[derive(Debug, Default)]
pub struct ClaimExpressions {
    pub username: Option<ClaimExpression>,
    pub groups: Option<ClaimExpression>,
    pub uid: Option<ClaimExpression>,
    pub extra: Vec<(String, ClaimExpression)>,
    /// Each rule with its message.
    pub claim_rules: Vec<(ClaimExpression, String)>,
    pub user_rules: Vec<(ClaimExpression, String)>,
}

/// An expression with one variable, `claims` or `user`.
#[derive(Debug)]
pub struct ClaimExpression {
    variable: &'static str,
    source: String,
    program: Program,
}

/// Why an expression has no usable result for a token.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ExpressionError {
    #[error("expression '{expression}' resulted in error: {source}")]
    Failed { expression: String, source: cel::Error },
    #[error("expression must return a string")]
    NotString,
    #[error("expression must return a string or a list of strings")]
    NotStrings,
    #[error("validation expression '{expression}' failed: {message}")]
    NotTrue { expression: String, message: String },
}

/// The domains of the keys in `extra` that authenticators set, and that authorizers trust.
const RESERVED_DOMAINS: [&str; 3] = ["k8s.io", "kubernetes.io", "rutter.dev"];

impl ClaimExpressions {
    /// Compiles the CEL expressions of one issuer.
    ///
    /// # Errors
    /// A description of the invalid field.
    pub fn parse(jwt: &Value) -> Result<Self, AuthenticatorError> {
        let mut all = Self {
            username: mapping(jwt, "username")?,
            groups: mapping(jwt, "groups")?,
            uid: mapping(jwt, "uid")?,
            extra: Vec::new(),
            claim_rules: rules(jwt, "claimValidationRules", "claims")?,
            user_rules: rules(jwt, "userValidationRules", "user")?,
        };
        for (index, extra) in items(jwt, "/claimMappings/extra").iter().enumerate() {
            let path = format!("claimMappings.extra[{index}]");
            let key = text(extra, "/key");
            if let Some(defect) = defect_of_extra_key(key) {
                return Err(Invalid(format!("{path}.key: {key:?} {defect}")));
            }
            if all.extra.iter().any(|(known, _)| known == key) {
                return Err(Invalid(format!("{path}.key: duplicate value {key:?}")));
            }
            let source = text(extra, "/valueExpression");
            let path = format!("{path}.valueExpression");
            all.extra.push((key.to_owned(), ClaimExpression::new("claims", source, &path)?));
        }

        let rules = all.claim_rules.iter().map(|(rule, _)| rule);
        let mut checks = rules.chain(all.extra.iter().map(|(_, value)| value)).chain(&all.username);
        if all.username.as_ref().is_some_and(|username| username.reads("email"))
            && !checks.any(|expression| expression.reads("email_verified"))
        {
            return Err(Invalid(
                "claims.email_verified must be used in claimMappings.username.expression \
                or claimMappings.extra[*].valueExpression or claimValidationRules[*].expression \
                when claims.email is used in claimMappings.username.expression"
                    .into(),
            ));
        }
        Ok(all)
    }
}

impl ClaimExpression {
    fn new(variable: &'static str, source: &str, path: &str) -> Result<Self, AuthenticatorError> {
        let program = api::expressions::environment(&[variable]).compile(source);
        let program = program
            .map_err(|source| AuthenticatorError::Expression { path: path.into(), source })?;
        Ok(Self { variable, source: source.to_owned(), program })
    }

    /// Evaluates the expression on a token's claims.
    ///
    /// # Errors
    /// If the expression fails, or its result is not a string.
    pub fn string(&self, claims: &Value, effort: &Effort) -> Result<String, ExpressionError> {
        match self.evaluate(claims, effort)? {
            Value::String(text) => Ok(text),
            _ => Err(ExpressionError::NotString),
        }
    }

    /// Returns the strings that are not empty.
    ///
    /// # Errors
    /// If the expression fails, or its result is not null, a string or a list of strings.
    pub fn strings(&self, claims: &Value, effort: &Effort) -> Result<Vec<String>, ExpressionError> {
        let items = match self.evaluate(claims, effort)? {
            Value::Null => Vec::new(),
            Value::Array(items) => items,
            one => vec![one],
        };
        let string = |item: Value| match item {
            Value::String(text) => Ok(text),
            _ => Err(ExpressionError::NotStrings),
        };
        items.into_iter().filter(|item| item != "").map(string).collect()
    }

    /// Whether the expression may give a name that begins with `system:`. It must spell the name
    /// out, or begin with that prefix, so that the issuer does not choose such names by accident.
    #[must_use]
    pub fn allows_reserved(&self, name: &str) -> bool {
        ['\'', '"'].iter().any(|quote| {
            self.source.trim_start().starts_with(&format!("{quote}system:"))
                || self.source.contains(&format!("{quote}{name}{quote}")) && name != "system:"
        })
    }

    /// Whether the text has `claims.NAME` or `claims.?NAME`.
    fn reads(&self, name: &str) -> bool {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        self.source
            .split("claims.")
            .skip(1)
            .any(|rest| rest.trim_start_matches('?').split(is_separator).next() == Some(name))
    }

    fn evaluate(&self, value: &Value, effort: &Effort) -> Result<Value, ExpressionError> {
        let bindings = Bindings::default().with(self.variable, cel::Value::from_json(value));
        let result =
            self.program.evaluate_json(&bindings, &mut Budget::new(OBJECT_COST_MAX, effort));
        result.map_err(|source| ExpressionError::Failed { expression: self.source.clone(), source })
    }
}

/// Evaluates the validation rules of an issuer.
///
/// # Errors
/// The first rule that fails or is not true for `value`.
pub fn check_rules(
    rules: &[(ClaimExpression, String)],
    value: &Value,
    effort: &Effort,
) -> Result<(), ExpressionError> {
    for (rule, message) in rules {
        if rule.evaluate(value, effort)? != true {
            let expression = rule.source.clone();
            return Err(ExpressionError::NotTrue { expression, message: message.clone() });
        }
    }
    Ok(())
}

fn mapping(jwt: &Value, field: &str) -> Result<Option<ClaimExpression>, AuthenticatorError> {
    let mapping = &jwt["claimMappings"][field];
    let path = format!("claimMappings.{field}");
    match text(mapping, "/expression") {
        "" => Ok(None),
        _ if !text(mapping, "/claim").is_empty() => {
            Err(Invalid(format!("{path}: claim and expression can't both be set")))
        }
        _ if mapping["prefix"].is_string() => {
            Err(Invalid(format!("{path}.prefix: may not be specified when expression is set")))
        }
        source => ClaimExpression::new("claims", source, &format!("{path}.expression")).map(Some),
    }
}

/// Skips the rules for claims that name a claim instead of an expression.
fn rules(
    jwt: &Value,
    field: &str,
    variable: &'static str,
) -> Result<Vec<(ClaimExpression, String)>, AuthenticatorError> {
    let mut all = Vec::new();
    for (index, rule) in items(jwt, &format!("/{field}")).iter().enumerate() {
        let path = format!("{field}[{index}]");
        let source = text(rule, "/expression");
        match (text(rule, "/claim"), source) {
            ("", _) => {
                let expression =
                    ClaimExpression::new(variable, source, &format!("{path}.expression"))?;
                all.push((expression, text(rule, "/message").to_owned()));
            }
            (_, "") if variable == "claims" => {}
            _ => return Err(Invalid(format!("{path}: claim and expression can't both be set"))),
        }
    }
    Ok(all)
}

fn defect_of_extra_key(key: &str) -> Option<&'static str> {
    let (domain, path) = key.split_once('/').unwrap_or_default();
    if !names::subdomain(domain).is_empty() || path.is_empty() || key != key.to_lowercase() {
        return Some("must be a lowercase domain-prefixed path, such as example.com/team");
    }
    let is_below =
        |reserved: &&str| domain == *reserved || domain.ends_with(&format!(".{reserved}"));
    if RESERVED_DOMAINS.iter().any(is_below) {
        return Some("is reserved, as are all keys below k8s.io, kubernetes.io and rutter.dev");
    }
    None
}
