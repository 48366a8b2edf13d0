//! Maps the fields of each protobuf message to the members of AWS's service model, as declared in proto/.

use super::codec::{ObjectWriter, Reader, Shape, WrongType};
use super::value::Members;
use kms_proto::kms::v1;

macro_rules! shown_always {
    () => {
        false
    };
    (always) => {
        true
    };
}

/// Implements [`Shape`] from entries of the form `field: "Member"`. A trailing `always` makes a list required
/// in a request, and written in a response even when it is empty.
macro_rules! shapes {
    ($($shape:ident { $($field:ident: $name:literal $($always:ident)?),* $(,)? })+) => {
        $(impl Shape for v1::$shape {
            const MEMBERS: &'static [(&'static str, &'static str)] = &[$((stringify!($field), $name)),*];

            #[allow(unused_variables, reason = "some shapes have no members")]
            fn read_members(given: &mut Members<'_>, reader: &mut Reader) -> Result<Self, WrongType> {
                Ok(Self {
                    $($field: reader.member(given, $name, shown_always!($($always)?))?,)*
                })
            }

            #[allow(unused_variables, reason = "some shapes have no members")]
            fn write_members(&self, writer: &mut ObjectWriter<'_>) {
                let Self { $($field),* } = self;
                $(writer.member($name, $field, shown_always!($($always)?));)*
            }
        })+

        /// Every message, with its field and member names.
        #[cfg(test)]
        pub(super) const ALL: &[(&str, &[(&str, &str)])] =
            &[$((stringify!($shape), <v1::$shape as Shape>::MEMBERS)),+];
    };
}

kms_proto::every_kms_shape!(shapes);
