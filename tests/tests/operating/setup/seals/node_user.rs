//! `kmsd seal init`, when root runs it for a node that has another user.

use super::init;
use super::site::Site;
use kms_harness::programs::shell;
use kms_harness::summary::skipped;
use kms_local_cluster::hsm::softhsm_module;
use std::os::unix::fs::MetadataExt;

const TEST: &str = "seals of another user";

#[tokio::test(flavor = "multi_thread")]
async fn init_accepts_only_seals_that_the_data_owner_can_open() -> anyhow::Result<()> {
    let Some(module) = softhsm_module() else {
        skipped(TEST, "SoftHSM is not installed");
        return Ok(());
    };
    if !nix::unistd::geteuid().is_root() {
        skipped(TEST, "only root can change its user");
        return Ok(());
    }

    let mut site = Site::new("seal-user")?;
    let folder = site.path("");
    let tokens = format!("directories.tokendir = {}\n", site.path("tokens").display());
    site.section = format!(
        "[seal.hsm]\nprovider = 'pkcs11'\nmodule = {module:?}\ntoken_label = 'a'\npin_file = {:?}\n\
         environment.SOFTHSM2_CONF = {:?}\n[seal.plain]\nprovider = 'file'\npath = {:?}\n",
        site.write("pin", "1234")?,
        site.write("softhsm.conf", &tokens)?,
        site.path("keys/root.key")
    );
    site.prefer_production()?;
    site.generate(&[1])?;
    let prepare = "mkdir -m 700 tokens keys out/us-east-1/node-1/data
        SOFTHSM2_CONF=softhsm.conf softhsm2-util --init-token --free --label a --pin 1234 --so-pin 5678
        chmod 755 . && chown -R nobody out softhsm.conf";
    shell(&folder, prepare).await?;

    for (cause, repair) in [
        ("PIN file", "chown nobody pin"),
        ("pkcs11 seal", "chown -R nobody tokens"),
        ("root key file", "chmod 755 keys"),
    ] {
        let error = site.error_of(&init(""));
        assert!(
            error.contains("does not work for user nobody") && error.contains(cause),
            "{error}"
        );
        shell(&folder, repair).await?;
    }
    site.run(&init(""))?;

    assert_ne!(site.path("keys/root.key").metadata()?.uid(), 0);
    assert_eq!(shell(&folder, "find tokens out -user root").await?, "");
    site.passed();
    Ok(())
}
