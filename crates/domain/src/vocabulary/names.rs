//! A macro for the string enums of the AWS API.

/// Defines an enum that converts to and from one fixed string per variant. A variant after `hidden` is not part of
/// the API: it has a name, but is neither listed nor parsed.
macro_rules! names {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $text:literal),+ $(,)? } $(hidden { $(#[$hdoc:meta])* $hidden:ident = $htext:literal })? $reason:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$vdoc])* $variant,)+ $($(#[$hdoc])* $hidden)? }

        impl $name {
            /// Every value, in the order of the service model.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The name that the AWS API uses.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ $(Self::$hidden => $htext)? }
            }
        }

        impl FromStr for $name {
            type Err = Malformed;

            fn from_str(text: &str) -> Result<Self, Malformed> {
                match text { $($text => Ok(Self::$variant),)+ _ => Err(malformed($reason)) }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

pub(super) use names;
