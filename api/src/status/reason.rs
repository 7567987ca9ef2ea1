//! The reasons of a `Status` and of its causes (Kubernetes' `StatusReason` and `CauseType`).
use std::fmt;

/// Defines an enum of reasons. The name of each listed variant is also its text in the API, so the
/// two cannot differ.
macro_rules! reasons {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
            /// No reason is given, and the JSON has no field `reason`.
            Unspecified,
            /// A reason that Rutter only passes on, such as `Gone` from a webhook. Make it with
            /// `from_text`, so that it never has the text of another variant.
            Foreign(&'static str),
        }

        impl $name {
            /// Returns the reason for which `as_str` returns `text`.
            #[must_use]
            pub fn from_text(text: &'static str) -> Self {
                match text {
                    $(stringify!($variant) => Self::$variant,)*
                    "" => Self::Unspecified,
                    _ => Self::Foreign(text),
                }
            }

            /// Returns the text that clients see. It is empty for `Unspecified`.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                    Self::Unspecified => "",
                    Self::Foreign(text) => text,
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.as_str())
            }
        }
    };
}

reasons! {
    /// Why a request has failed, in a form on which code can branch.
    ///
    /// Each variant names its usual HTTP code. A `Status` keeps its code separately, because a
    /// webhook may combine any code of an error with any reason.
    Reason {
        /// The name of a new object is in use (409).
        AlreadyExists,
        /// The request itself makes no sense, such as a body that cannot be decoded (400).
        BadRequest,
        /// The request contradicts the current state, for example with an old revision (409).
        Conflict,
        /// The requested revision is no longer kept (410).
        Expired,
        /// Authorization or admission has refused the request (403).
        Forbidden,
        /// The disk has no space for the write (507).
        InsufficientStorage,
        /// The server, or another server that it has called, has failed (500).
        InternalError,
        /// The object or the options break a rule of validation (422).
        Invalid,
        /// The resource does not have this verb (405).
        MethodNotAllowed,
        /// The server has none of the formats in the header `Accept` (406).
        NotAcceptable,
        /// The object, the resource or the path does not exist (404).
        NotFound,
        /// The request or its result exceeds a limit of size (413).
        RequestEntityTooLarge,
        /// The server cannot answer now, and the client may retry (503).
        ServiceUnavailable,
        /// The request did not end in time, so a write may or may not have happened (408, 504).
        Timeout,
        /// The client should wait, and then retry (429).
        TooManyRequests,
        /// The credentials are missing or invalid (401).
        Unauthorized,
        /// The server cannot read the format of the body (415).
        UnsupportedMediaType,
    }
}

reasons! {
    /// What one cause of a `Status` objects to.
    CauseReason {
        /// A PodDisruptionBudget does not allow the eviction.
        DisruptionBudget,
        /// An apply changes a field that another manager owns.
        FieldManagerConflict,
        /// The value must be unique, and is not.
        FieldValueDuplicate,
        /// The field may not be set or changed in this situation.
        FieldValueForbidden,
        /// The value has a wrong form, or is out of range.
        FieldValueInvalid,
        /// The value refers to something that does not exist.
        FieldValueNotFound,
        /// The value is not among the allowed ones.
        FieldValueNotSupported,
        /// The field is missing or empty.
        FieldValueRequired,
        /// The value exceeds its maximum length.
        FieldValueTooLong,
        /// The list or map has too many items.
        FieldValueTooMany,
        /// The value has the wrong JSON type.
        FieldValueTypeInvalid,
        /// The namespace of a new object is being deleted.
        NamespaceTerminating,
        /// The member has not reached the requested revision.
        ResourceVersionTooLarge,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_foreign_and_missing_reasons_keep_their_texts() {
        for (text, reason) in [
            ("AlreadyExists", Reason::AlreadyExists),
            ("Gone", Reason::Foreign("Gone")),
            ("", Reason::Unspecified),
        ] {
            assert_eq!(Reason::from_text(text), reason);
            assert_eq!(reason.as_str(), text);
        }
    }
}
