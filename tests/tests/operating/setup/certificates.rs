//! The certificates of `kmsctl setup` pass OpenSSL's strict verification, which Python 3.13 uses by default.

use super::write_plan;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use std::process::Command;

const SETUP: &str = "kmsctl setup plan.toml --out out";

const VERIFY: &str = r#"
for purpose in sslserver sslclient; do
    verify="openssl verify -x509_strict -check_ss_sig -auth_level 3 -purpose $purpose -trusted"
    for name in out/us-east-1/node-1/tls/{client,admin,raft,replication}; do
        $verify $name-ca.pem $name.pem
    done
    $verify out/authorities/admin-ca.pem out/operators/alice/operator.pem
    $verify out/authorities/client-ca.pem out/operators/alice/caller.pem
done
"#;

/// Gives the CA another key identifier, as a renewal with another tool does, and removes the Authority Key
/// Identifier from the node's certificate.
const CHANGE_IDENTIFIERS: &str = "
ca=out/authorities/client-ca
node=out/us-east-1/node-1/tls/client
openssl x509 -in $ca.pem -key $ca-key.pem -days 3650 -extfile <(echo subjectKeyIdentifier=01:02) -out new.pem
mv new.pem $ca.pem
openssl req -new -key $node-key.pem -subj /CN=node -out request.pem
openssl x509 -req -in request.pem -CA $ca.pem -CAkey $ca-key.pem -days 365 -out $node.pem -extfile <(
    echo authorityKeyIdentifier=none
    echo subjectAltName=DNS:localhost,URI:spiffe://paper/region/us-east-1/node/1)
rm out/operators/alice/caller.pem
";

#[tokio::test]
async fn new_and_renewed_certificates_pass_strict_verification() -> anyhow::Result<()> {
    if Command::new("openssl").arg("version").output().is_err() {
        skipped("strict verification of certificates", "there is no openssl");
        return Ok(());
    }
    let mut scratch = Scratch::new("setup-strict")?;
    // No node is started, so the ports stay unused.
    write_plan(&scratch.path().join("plan.toml"), 7_100, 1)?;
    for script in [SETUP, VERIFY, CHANGE_IDENTIFIERS, SETUP, VERIFY] {
        shell(scratch.path(), script).await?;
    }
    scratch.passed();
    Ok(())
}
