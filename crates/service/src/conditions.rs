//! Extracts the values of condition keys from protobuf requests, using the member names that `kms-authz`
//! lists.

use kms_authz::{Parameter, Parameters, condition_parameters};
use kms_domain::Operation;
use kms_proto::kms::v1;
use std::collections::BTreeMap;

/// A request whose members can be looked up by name.
pub trait Members {
    /// Returns a member's value for conditions, or `None` if it is absent or of a type that conditions cannot
    /// read.
    fn member(&self, name: &str) -> Option<Parameter>;
}

/// Collects the condition key values of a request.
pub(crate) fn parameters_of(operation: Operation, request: &impl Members) -> Parameters {
    let mut parameters = Parameters::default();
    for (key, member, default) in condition_parameters(operation) {
        let given = request.member(member);
        if let Some(value) = given.or_else(|| default.map(|default| Parameter::One(default.into()))) {
            parameters.add(*key, value);
        }
    }
    parameters
}

/// Converts a request member to a condition key value.
trait Value {
    fn text(&self) -> Option<String> {
        None
    }

    fn parameter(&self) -> Option<Parameter> {
        self.text().map(|text| Parameter::One(text.into()))
    }
}

impl Value for String {
    fn text(&self) -> Option<String> {
        Some(self.clone()).filter(|text| !text.is_empty())
    }
}

macro_rules! impl_display_value {
    ($($type:ty),+) => {
        $(impl Value for $type {
            fn text(&self) -> Option<String> {
                Some(self.to_string())
            }
        })+
    };
}

impl_display_value!(bool, i32);

impl Value for prost_types::Timestamp {
    fn text(&self) -> Option<String> {
        Some(self.seconds.to_string())
    }
}

impl<T: Value> Value for Option<T> {
    fn text(&self) -> Option<String> {
        self.as_ref()?.text()
    }
}

impl<T: Value> Value for Vec<T> {
    fn parameter(&self) -> Option<Parameter> {
        let values: Vec<String> = self.iter().filter_map(Value::text).collect();
        (!values.is_empty()).then_some(Parameter::Many(values))
    }
}

/// Conditions cannot read blobs.
impl Value for u8 {}

impl<V> Value for BTreeMap<String, V> {}

macro_rules! members {
    ($($shape:ident { $($field:ident: $name:literal $($always:ident)?),* $(,)? })+) => {
        $(impl Value for v1::$shape {}

        impl Members for v1::$shape {
            fn member(&self, name: &str) -> Option<Parameter> {
                match name {
                    $(stringify!($field) => self.$field.parameter(),)*
                    _ => None,
                }
            }
        })+
    };
}

kms_proto::every_kms_shape!(members);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_parameter_gets_its_default() {
        let one = |text: &'static str| Parameter::One(text.into());
        let mut expected = Parameters::default();
        expected.add("kms:encryptionalgorithm", one("SYMMETRIC_DEFAULT"));
        assert_eq!(
            parameters_of(Operation::Encrypt, &v1::EncryptRequest::default()),
            expected
        );
        let request = v1::EncryptRequest {
            encryption_algorithm: Some("RSAES_OAEP_SHA_1".into()),
            ..Default::default()
        };
        let mut expected = Parameters::default();
        expected.add("kms:encryptionalgorithm", one("RSAES_OAEP_SHA_1"));
        assert_eq!(parameters_of(Operation::Encrypt, &request), expected);
        let rotation = v1::EnableKeyRotationRequest::default();
        assert_eq!(
            parameters_of(Operation::EnableKeyRotation, &rotation),
            Parameters::default()
        );
    }

    /// A typo in the table would silently leave a condition key absent.
    #[test]
    fn every_condition_parameter_is_a_request_member() {
        macro_rules! operations {
            ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
                $(for (_, member, _) in condition_parameters(Operation::$name) {
                    let fields = fields(stringify!($request));
                    assert!(member.is_empty() || fields.contains(member), "{}: {member}", stringify!($name));
                })+
            };
        }
        fn fields(shape: &str) -> &'static [&'static str] {
            macro_rules! shapes {
                ($($name:ident { $($field:ident: $member:literal $($always:ident)?),* $(,)? })+) => {
                    match shape {
                        $(stringify!($name) => &[$(stringify!($field)),*],)+
                        _ => &[],
                    }
                };
            }
            kms_proto::every_kms_shape!(shapes)
        }
        kms_proto::every_kms_operation!(operations);
    }
}
