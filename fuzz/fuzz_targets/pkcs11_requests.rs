#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kms_fuzz::pkcs11_requests::pkcs11_requests(bytes);
});
