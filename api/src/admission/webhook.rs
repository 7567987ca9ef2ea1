//! One admission webhook, read from a MutatingWebhookConfiguration or a
//! ValidatingWebhookConfiguration. The API server calls it.
use crate::admission::match_conditions::MatchConditions;
use crate::admission::matching::Matcher;
use crate::format::base64;
use crate::typed::admissionregistration_v1::{
    MutatingWebhook, MutatingWebhookConfiguration, WebhookClientConfig,
};
use crate::typed::{FailurePolicy, ReinvocationPolicy, SideEffectClass};
use serde_json::Value;
use std::time::Duration;

#[derive(Debug)]
pub struct Webhook {
    /// The name of the configuration. `name` is unique only within it.
    pub configuration: String,
    pub name: String,
    pub matcher: Matcher,
    pub conditions: MatchConditions,
    pub client: ClientConfig,
    /// From 1 to 30 seconds.
    pub timeout: Duration,
    /// Any value but `Ignore` means `Fail`.
    pub failure_policy: FailurePolicy,
    /// `Unset` for a validating webhook.
    pub reinvocation_policy: ReinvocationPolicy,
    pub side_effects: SideEffectClass,
    /// The versions of AdmissionReview that the webhook accepts, the preferred one first.
    pub review_versions: Vec<String>,
}

/// Where a webhook is, and which authorities sign its certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientConfig {
    pub address: Address,
    /// PEM. If it is empty, the machine's authorities are used.
    pub ca_bundle: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    Url(String),
    /// `path` is empty or starts with a slash.
    Service {
        namespace: String,
        name: String,
        port: u16,
        path: String,
    },
}

impl Webhook {
    /// Reads the webhooks of a configuration of either kind. A validating webhook has the fields of
    /// a mutating one, except `reinvocationPolicy`.
    #[must_use]
    pub fn all_of(configuration: &Value) -> Vec<Self> {
        let configuration = MutatingWebhookConfiguration::new(configuration);
        let name = configuration.metadata().name();
        configuration.webhooks().iter().map(|webhook| Self::new(name, webhook)).collect()
    }

    fn new(configuration: &str, webhook: MutatingWebhook<'_>) -> Self {
        let seconds = webhook.timeout_seconds().unwrap_or(10).clamp(1, 30);
        Self {
            configuration: configuration.to_owned(),
            name: webhook.name().to_owned(),
            matcher: Matcher::of_webhook(webhook),
            conditions: MatchConditions::of(webhook.json()),
            client: ClientConfig::new(webhook.client_config()),
            timeout: Duration::from_secs(seconds.unsigned_abs()),
            failure_policy: webhook.failure_policy(),
            reinvocation_policy: webhook.reinvocation_policy(),
            side_effects: webhook.side_effects(),
            review_versions: webhook.admission_review_versions().iter().map(Into::into).collect(),
        }
    }
}

impl ClientConfig {
    /// The `clientConfig` of a conversion webhook has the same fields.
    #[must_use]
    pub fn new(config: WebhookClientConfig<'_>) -> Self {
        let address = match config.service().present() {
            None => Address::Url(config.url().to_owned()),
            Some(service) => Address::Service {
                namespace: service.namespace().to_owned(),
                name: service.name().to_owned(),
                port: service.port().and_then(|port| port.try_into().ok()).unwrap_or(443),
                path: service.path().to_owned(),
            },
        };
        // Text that is not base64 holds no certificate, so no server is trusted.
        let text = config.ca_bundle();
        Self { address, ca_bundle: base64::decode(text).unwrap_or_else(|| text.into()) }
    }
}
