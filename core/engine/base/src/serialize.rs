//! `Serialize` for the structs that the tool and the HTTP server write as JSON.

pub use serde::ser::{Serialize, SerializeStruct, Serializer};

use crate::problem::ProblemSeverity;
use crate::role::Role;
use crate::token::Rights;

/// Implements `Serialize` for a struct. It does not compile unless it names every field.
#[macro_export]
macro_rules! serialize_fields {
    ($type:ident: $($field:ident),+ $(,)?) => {
        impl $crate::serialize::Serialize for $type {
            fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
            where
                S: $crate::serialize::Serializer,
            {
                use $crate::serialize::SerializeStruct;
                let $type { $($field),+ } = self;
                let count = [$(stringify!($field)),+].len();
                let mut fields = serializer.serialize_struct(stringify!($type), count)?;
                $(fields.serialize_field(stringify!($field), $field)?;)+
                fields.end()
            }
        }
    };
}

/// Implements `Serialize` for enums, as their names in [`enum_names!`].
#[macro_export]
macro_rules! serialize_names {
    ($($type:ident),+) => {
        $(impl $crate::serialize::Serialize for $type {
            fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
            where
                S: $crate::serialize::Serializer,
            {
                serializer.serialize_str(self.as_str())
            }
        })+
    };
}

serialize_names!(ProblemSeverity, Rights, Role);
