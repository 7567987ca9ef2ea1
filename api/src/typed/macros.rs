//! The macros that declare a view and the names of a kind.

/// Declares a view. Each field has a method name, a JSON name and a type.
macro_rules! view {
    ($name:ident; $($method:ident $json:literal: $type:ty,)*) => {
        #[doc = concat!("A view of the message `", stringify!($name), "`.")]
        #[derive(Clone, Copy)]
        pub struct $name<'a>(&'a serde_json::Value);

        impl<'a> $name<'a> {
            /// The start of the paths to this message's fields.
            pub const FIELD: $crate::typed::field::Field<Self> = $crate::typed::field::Field::ROOT;

            /// Views `json` as this message. A value of another type reads as empty.
            #[inline]
            pub fn new(json: &'a serde_json::Value) -> Self {
                Self(json)
            }

            /// The message as JSON; null if it is missing.
            #[inline]
            pub fn json(self) -> &'a serde_json::Value {
                self.0
            }

            /// Returns `None` if the message is missing.
            #[inline]
            pub fn present(self) -> Option<Self> {
                if self.0.is_null() { None } else { Some(self) }
            }

            $(
                #[inline]
                pub fn $method(self) -> $type {
                    $crate::typed::values::read(self.0, $json)
                }
            )*
        }

        impl<'a> $crate::typed::values::FromJson<'a> for $name<'a> {
            #[inline]
            fn from_json(json: &'a serde_json::Value) -> Self {
                Self(json)
            }
        }

        impl<'a> $crate::typed::field::Field<$name<'a>> {
            $(
                #[inline]
                pub const fn $method(self) -> $crate::typed::field::Field<$type> {
                    self.child($json)
                }
            )*
        }
    };
}

/// Declares the names of a kind.
macro_rules! kind {
    ($name:ident, $api_version:literal, $resource:literal) => {
        impl $name<'_> {
            /// The value of `apiVersion`.
            pub const API_VERSION: &'static str = $api_version;
            /// The value of `kind`.
            pub const KIND: &'static str = stringify!($name);
            /// The storage resource.
            pub const RESOURCE: &'static str = $resource;
        }
    };
}

pub(super) use {kind, view};
