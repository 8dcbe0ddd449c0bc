//! [`enum_names!`]: one list of an enum's names, from which its conversions are derived.

use crate::error::{Error, ErrorCode};

/// Implements `as_str`, `from_name` and `Display`. Given also an error code and a description of
/// the value, it implements `FromStr`, whose error lists the names.
///
/// A name may be followed by `| "alias"`, which is accepted but never written.
#[macro_export]
macro_rules! enum_names {
    ($type:ident { $($variant:ident = $name:literal $(| $alias:literal)*),+ $(,)? }) => {
        impl $type {
            /// The stable name, as options and the language bindings spell it.
            pub fn as_str(self) -> &'static str {
                match self { $($type::$variant => $name,)+ }
            }

            /// The value that has this [name](Self::as_str) or alias.
            pub fn from_name(name: &str) -> Option<Self> {
                match name { $($name $(| $alias)* => Some($type::$variant),)+ _ => None }
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
    ($type:ident, $code:ident, $what:literal { $($variant:ident = $name:literal $(| $alias:literal)*),+ $(,)? }) => {
        $crate::enum_names!($type { $($variant = $name $(| $alias)*),+ });

        impl std::str::FromStr for $type {
            type Err = $crate::error::Error;

            fn from_str(name: &str) -> $crate::error::Result<Self> {
                let code = $crate::error::ErrorCode::$code;
                let unknown = || $crate::enum_names::unknown(code, $what, name, &[$($name),+]);
                $type::from_name(name).ok_or_else(unknown)
            }
        }
    };
}

pub fn unknown(code: ErrorCode, what: &str, name: &str, names: &[&str]) -> Error {
    let choices = match names {
        [one, other] => format!("{one:?} or {other:?}"),
        _ => format!("one of \"{}\"", names.join("\", \"")),
    };
    Error::new(code, format!("unknown {what} {name:?}; use {choices}"))
}
