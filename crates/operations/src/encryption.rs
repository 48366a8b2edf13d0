//! Encryption, decryption, data keys and random bytes.

mod batch;
mod batch_decrypt;
mod batch_encrypt;
mod batch_generate_data_key;
mod batch_re_encrypt;
mod cipher;
mod data_key;
mod data_key_pair;
mod decrypt;
mod encrypt;
mod generate_data_key;
mod generate_data_key_pair;
mod generate_data_key_pair_without_plaintext;
mod generate_data_key_without_plaintext;
mod generate_random;
mod loaded_key;
mod re_encrypt;
mod read_through;

pub(crate) use batch_decrypt::batch_decrypt;
pub(crate) use batch_encrypt::batch_encrypt;
pub(crate) use batch_generate_data_key::batch_generate_data_key;
pub(crate) use batch_re_encrypt::batch_re_encrypt;
pub(crate) use decrypt::decrypt;
pub(crate) use encrypt::encrypt;
pub(crate) use generate_data_key::generate_data_key;
pub(crate) use generate_data_key_pair::generate_data_key_pair;
pub(crate) use generate_data_key_pair_without_plaintext::generate_data_key_pair_without_plaintext;
pub(crate) use generate_data_key_without_plaintext::generate_data_key_without_plaintext;
pub(crate) use generate_random::generate_random;
pub(crate) use re_encrypt::re_encrypt;
