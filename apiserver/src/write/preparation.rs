//! The step of a write in which the server completes the object.
//!
//! The kind's strategy does nearly all of that. The exception is the token of a Secret, because the
//! signing key never enters `api`. Such a token is also the only value that a write stores without
//! showing it, so the step returns what the later steps must hide.
use super::commit::Written;
use super::token_secret;
use crate::attempt::Attempt;
use api::status::Status;
use serde_json::Value;
use std::borrow::Cow;

/// The part of a prepared object that neither admission nor the object's creator may see.
#[derive(Clone, Copy)]
pub(super) enum Withheld {
    Nothing,
    /// The token of a service account's Secret, which the client has left to the server.
    Token,
}

/// Completes an object that has passed mutating admission.
///
/// # Errors
/// The refusal of the kind's strategy.
pub(super) fn prepare(attempt: &Attempt<'_>, object: &mut Value) -> Result<Withheld, Status> {
    attempt.prepare(object)?;
    let lacked_token = token_secret::prepare(attempt.request, attempt.view, object);
    Ok(if lacked_token { Withheld::Token } else { Withheld::Nothing })
}

impl Withheld {
    /// Returns `object` as validating admission sees it. A webhook must not receive a credential
    /// that the server has just signed.
    pub(super) fn hide_from_admission(self, object: &Value) -> Cow<'_, Value> {
        let mut shown = Cow::Borrowed(object);
        if let Self::Token = self {
            token_secret::hide_token(shown.to_mut());
        }
        shown
    }

    /// Returns the result of a create as the client sees it. The permission to create Secrets does
    /// not imply the permission to read them.
    ///
    /// # Errors
    /// 500 if the object cannot be encoded again, which would be a bug.
    pub(super) fn hide_from_creator(self, mut written: Written) -> Result<Written, Status> {
        if let Self::Token = self {
            match &mut written {
                Written::Stored(secret) => *secret = token_secret::without_token(secret)?,
                Written::NotStored(secret) => token_secret::hide_token(secret),
            }
        }
        Ok(written)
    }
}
