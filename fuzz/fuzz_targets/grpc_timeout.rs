#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    kms_fuzz::grpc_timeout::grpc_timeout(bytes);
});
