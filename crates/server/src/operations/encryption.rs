//! Encryption, decryption, data keys and random bytes.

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
mod re_encrypt;
