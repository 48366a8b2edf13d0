//! Implements Debug for messages with a `debug_redact` field. It prints only the type's name.

use std::fmt::{Debug, Formatter, Result};

use crate::{admin, kms};

macro_rules! redacted {
    ($($api:ident::$message:ident),+ $(,)?) => {
        $(
            impl Debug for $api::v1::$message {
                fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
                    formatter.write_str(concat!(stringify!($message), " { .. }"))
                }
            }
        )+

        /// The Debug output of every secret message.
        #[cfg(test)]
        fn shown() -> Vec<String> {
            vec![$(format!("{:?}", $api::v1::$message::default())),+]
        }
    };
}

every_secret_message!(redacted);

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::field_descriptor_proto::Type;

    /// The names and types of secret fields in the public APIs.
    const SECRET: [(&str, Type); 12] = [
        ("shares", Type::String),
        ("passphrase", Type::String),
        ("json", Type::String),
        ("material", Type::Bytes),
        ("root_key_file", Type::Bytes),
        ("plaintext", Type::Bytes),
        ("private_key_plaintext", Type::Bytes),
        ("message", Type::Bytes),
        ("shared_secret", Type::Bytes),
        ("secret_access_key", Type::String),
        ("key_store_password", Type::String),
        ("raw_secret_access_key", Type::String),
    ];

    /// Lists the messages in a descriptor set that have a secret field.
    fn messages_with_secrets(descriptors: &[u8]) -> Vec<String> {
        let set = prost_types::FileDescriptorSet::decode(descriptors)
            .expect("the descriptors were encoded by the build");
        set.file
            .iter()
            .flat_map(|file| &file.message_type)
            .filter(|message| {
                message
                    .field
                    .iter()
                    .any(|field| SECRET.contains(&(field.name(), field.r#type())))
            })
            .map(|message| message.name().to_owned())
            .collect()
    }

    #[test]
    fn debug_of_a_message_with_secrets_shows_only_its_name() {
        let apis = [crate::admin::FILE_DESCRIPTOR_SET, crate::kms::FILE_DESCRIPTOR_SET];
        let expected: Vec<String> = apis
            .into_iter()
            .flat_map(messages_with_secrets)
            .map(|name| format!("{name} {{ .. }}"))
            .collect();
        assert_eq!(super::shown(), expected);
    }
}
