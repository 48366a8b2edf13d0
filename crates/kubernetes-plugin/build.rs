//! Compiles the Kubernetes KMS v2 API.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    tonic_prost_build::configure()
        .emit_rerun_if_changed(false)
        // These messages hold the API server's seed.
        .skip_debug([".v2.EncryptRequest", ".v2.DecryptResponse"])
        // `Bytes` can own a buffer that is zeroized on drop.
        .bytes(".v2.DecryptResponse.plaintext")
        .compile_fds(protox::compile(["api.proto"], ["proto"])?)?;
    Ok(())
}
