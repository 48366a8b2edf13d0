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
