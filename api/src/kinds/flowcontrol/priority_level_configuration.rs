//! PriorityLevelConfiguration: the concurrency share and the queues of a priority level.
use crate::kinds::field_setters::{object_mut, set, set_if_zero};
use crate::kinds::flowcontrol::flow_schema;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::unstructured::text;
use crate::validation::checks::{child_path, number, one_of};
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(object, errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| flow_schema::validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    generation: true,
    ..Strategy::NONE
};

const QUEUES_MAX: i64 = 10_000_000;
/// The hash bits available for shuffle sharding.
const HASH_BITS_MAX: u32 = 60;

fn default(spec: &mut Value) {
    if spec["type"] == "Exempt" {
        let exempt = object_mut(spec, "exempt");
        set(exempt, "nominalConcurrencyShares", json!(0));
        set(exempt, "lendablePercent", json!(0));
    }
    if !spec["limited"].is_object() {
        return;
    }
    let limited = object_mut(spec, "limited");
    set(limited, "nominalConcurrencyShares", json!(30));
    set(limited, "lendablePercent", json!(0));
    let response = object_mut(limited, "limitResponse");
    if response["queuing"].is_object() {
        let queuing = object_mut(response, "queuing");
        for (field, default) in [("handSize", 8), ("queues", 64), ("queueLengthLimit", 50)] {
            set_if_zero(queuing, field, json!(default));
        }
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let name = text(&value["metadata"], "name");
    let kind = text(spec, "type");
    if (name == "exempt") != (kind == "Exempt") {
        errors.invalid_text(
            "spec.type",
            kind,
            "type must be 'Exempt' if and only if name is 'exempt'",
        );
    }
    let limited = &spec["limited"];
    let exempt = &spec["exempt"];
    match kind {
        "Exempt" => {
            if limited.is_object() {
                errors.forbidden("spec.limited", "must be nil if the type is not Limited");
            }
            validate_shares(exempt, "spec.exempt", errors);
        }
        "Limited" => {
            if exempt.is_object() {
                errors.forbidden("spec.exempt", "must be nil if the type is Limited");
            }
            if limited.is_object() {
                validate_limited(limited, errors);
            } else {
                errors.required("spec.limited", "must not be empty when type is Limited");
            }
        }
        other => one_of("spec.type", other, &["Exempt", "Limited"], errors),
    }
}

fn validate_shares(value: &Value, path: &str, errors: &mut FieldErrors) {
    let shares = number(value, "nominalConcurrencyShares");
    if shares < 0 {
        errors.invalid(
            child_path(path, "nominalConcurrencyShares"),
            &shares.into(),
            "must be a non-negative integer",
        );
    }
    let lent = number(value, "lendablePercent");
    if !(0..=100).contains(&lent) {
        errors.invalid(
            child_path(path, "lendablePercent"),
            &lent.into(),
            "must be between 0 and 100, inclusive",
        );
    }
}

fn validate_limited(limited: &Value, errors: &mut FieldErrors) {
    let path = "spec.limited";
    validate_shares(limited, path, errors);
    let borrowed = number(limited, "borrowingLimitPercent");
    if borrowed < 0 {
        let detail = "if specified, must be a non-negative integer";
        errors.invalid(child_path(path, "borrowingLimitPercent"), &borrowed.into(), detail);
    }
    let response = &limited["limitResponse"];
    let path = "spec.limited.limitResponse";
    let queuing = &response["queuing"];
    match text(response, "type") {
        "Reject" if queuing.is_object() => {
            let detail = "must be nil if limited.limitResponse.type is not Limited";
            errors.forbidden(child_path(path, "queuing"), detail);
        }
        "Queue" if !queuing.is_object() => {
            let detail = "must not be empty if limited.limitResponse.type is Limited";
            errors.required(child_path(path, "queuing"), detail);
        }
        "Reject" => {}
        "Queue" => validate_queuing(queuing, &child_path(path, "queuing"), errors),
        other => one_of(&child_path(path, "type"), other, &["Queue", "Reject"], errors),
    }
}

fn validate_queuing(queuing: &Value, path: &str, errors: &mut FieldErrors) {
    let of = |field: &str| number(queuing, field);
    let length = of("queueLengthLimit");
    let queues = of("queues");
    let hand = of("handSize");
    if length <= 0 {
        errors.invalid(child_path(path, "queueLengthLimit"), &length.into(), "must be positive");
    }
    if queues <= 0 {
        errors.invalid(child_path(path, "queues"), &queues.into(), "must be positive");
    } else if queues > QUEUES_MAX {
        errors.invalid(
            child_path(path, "queues"),
            &queues.into(),
            &format!("must not be greater than {QUEUES_MAX}"),
        );
    }
    if hand <= 0 {
        errors.invalid(child_path(path, "handSize"), &hand.into(), "must be positive");
    } else if hand > queues {
        errors.invalid(
            child_path(path, "handSize"),
            &hand.into(),
            &format!("should not be greater than queues ({queues})"),
        );
    } else if required_entropy_bits(queues, hand) > HASH_BITS_MAX {
        let detail = format!(
            "required entropy bits of deckSize {queues} and handSize {hand} should not be greater \
             than {HASH_BITS_MAX}"
        );
        errors.invalid(child_path(path, "handSize"), &hand.into(), &detail);
    }
}

/// Returns the hash bits that shuffle sharding needs for this number of queues and hand size.
fn required_entropy_bits(queues: i64, hand: i64) -> u32 {
    let mut hands: u128 = 1;
    for dealt in 0..hand {
        hands = hands.saturating_mul(u128::try_from(queues - dealt).unwrap_or(1));
        if hands > 1 << HASH_BITS_MAX {
            return HASH_BITS_MAX + 1;
        }
    }
    u128::BITS - hands.saturating_sub(1).leading_zeros()
}
