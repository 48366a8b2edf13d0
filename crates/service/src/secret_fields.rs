//! Zeroizes the fields of a response that proto/ marks as secret.

use zeroize::Zeroize;

/// A message of the public APIs, or one of its secret fields.
pub trait SecretFields {
    /// Overwrites the secrets with zeros, including those of nested messages.
    fn zeroize_secrets(&mut self);
}

/// A response whose secrets are zeroized when it is dropped, whether or not it was sent.
pub struct ZeroizingResponse<M: SecretFields>(pub M);

impl<M: SecretFields> Drop for ZeroizingResponse<M> {
    fn drop(&mut self) {
        self.0.zeroize_secrets();
    }
}

impl SecretFields for Vec<u8> {
    fn zeroize_secrets(&mut self) {
        // Slices are zeroized in bulk, whereas a vector would be written one byte at a time.
        self.as_mut_slice().zeroize();
        self.spare_capacity_mut().zeroize();
    }
}

impl SecretFields for String {
    fn zeroize_secrets(&mut self) {
        self.zeroize();
    }
}

impl<T: SecretFields> SecretFields for Vec<T> {
    fn zeroize_secrets(&mut self) {
        self.iter_mut().for_each(T::zeroize_secrets);
    }
}

impl<T: SecretFields> SecretFields for Option<T> {
    fn zeroize_secrets(&mut self) {
        self.iter_mut().for_each(T::zeroize_secrets);
    }
}

macro_rules! messages {
    ($($api:ident::$message:ident { $($field:ident)* })+) => {
        $(impl SecretFields for kms_proto::$api::v1::$message {
            fn zeroize_secrets(&mut self) {
                $(self.$field.zeroize_secrets();)*
            }
        })+
    };
}

kms_proto::every_secret_field!(messages);

#[cfg(test)]
mod tests {
    use super::*;
    use kms_proto::kms::v1;

    impl<T: SecretFields> SecretFields for &mut T {
        fn zeroize_secrets(&mut self) {
            T::zeroize_secrets(self);
        }
    }

    #[test]
    fn dropped_response_zeroizes_its_own_and_nested_secrets() {
        let mut single = v1::GenerateDataKeyResponse {
            plaintext: vec![7; 2],
            ciphertext_blob: vec![8],
            ..Default::default()
        };
        drop(ZeroizingResponse(&mut single));
        assert_eq!(single.plaintext, [0, 0]);
        assert_eq!(single.ciphertext_blob, [8]);

        let mut batch = v1::BatchDecryptResponse::default();
        batch.results.resize_with(2, Default::default);
        batch.results[1].plaintext = Some(vec![7]);
        drop(ZeroizingResponse(&mut batch));
        assert_eq!(batch.results[1].plaintext, Some(vec![0]));
    }
}
