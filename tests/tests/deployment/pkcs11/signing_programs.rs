//! Unmodified programs sign code and certificates, and their results verify without the token.

use super::{KEYS, create_all_keys};
use anyhow::Context;
use kms_harness::pkcs11::{Host, P11Kit, start_region, tool_or_skip};
use kms_harness::summary::skipped;
use std::process::Command;

/// Each script gets the key's `$label`, its `$uri` and the `$module`. `$label.der` is its public key, from
/// GetPublicKey.
const OPENSSL: &str = r#"
    openssl dgst -engine pkcs11 -keyform engine -sign "$uri" -sha256 -out signature ca.pem
    openssl dgst -verify $label.der -sha256 -signature signature ca.pem"#;

const OPENSSL_PSS: &str = r#"
    pss=(-sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest)
    openssl dgst -engine pkcs11 -keyform engine -sign "$uri" "${pss[@]}" -out signature ca.pem
    openssl dgst -verify $label.der "${pss[@]}" -signature signature ca.pem"#;

/// `ssh-keygen -L` fails for a certificate with a wrong signature.
const OPENSSH: &str = r#"
    openssl pkey -pubin -inform DER -in $label.der | ssh-keygen -i -m PKCS8 -f /dev/stdin > ssh-ca.pub
    ssh-keygen -D "$module" -s ssh-ca.pub -I alice -n alice alice.pub
    ssh-keygen -L -f alice-cert.pub | grep -F "$(ssh-keygen -l -f ssh-ca.pub | cut -d ' ' -f 2)""#;

const CERTTOOL: &str = r#"
    printf 'cn = Test CA\nca\ncert_signing_key\n' > template
    certtool --generate-self-signed --load-privkey "$uri" --template template --outfile certtool.pem
    openssl verify -check_ss_sig -CAfile certtool.pem certtool.pem
    openssl x509 -in certtool.pem -noout -pubkey | openssl pkey -pubin -outform DER | cmp - $label.der"#;

const OSSLSIGNCODE: &str = r#"
    rm -f signed.efi
    osslsigncode sign -pkcs11module "$module" -key "$uri" -certs $label.pem -h sha256 -in program.efi -out signed.efi
    osslsigncode verify -CAfile $label.pem -in signed.efi"#;

const SBSIGN: &str = r#"
    sbsign --engine pkcs11 --key "$uri" --cert $label.pem --output signed.efi program.efi
    sbverify --cert $label.pem signed.efi"#;

/// The certificate is the token's own. `-strict` would reject it for signing itself, so its fingerprint is
/// compared.
const JARSIGNER: &str = r#"
    printf 'name = Concord\nlibrary = %s\nslotListIndex = 0\n' "$module" > java.conf
    rm -f app.jar && jar --create --file app.jar ca.pem
    jarsigner -keystore NONE -storetype PKCS11 -storepass any -addprovider SunPKCS11 -providerArg java.conf app.jar $label
    jarsigner -verify app.jar | grep 'jar verified'
    keytool -printcert -jarfile app.jar | grep -F "$(openssl x509 -in $label.pem -noout -fingerprint -sha256 | cut -d = -f 2)""#;

/// Returns whether the programs are in `PATH`, or reports a skip.
fn are_installed(programs: &[&str]) -> bool {
    let missing = programs
        .iter()
        .find(|program| Command::new(program).arg("--help").output().is_err());
    if let Some(program) = missing {
        skipped("PKCS#11", &format!("{program} is not installed"));
    }
    missing.is_none()
}

async fn run_with_key(host: &Host<'_>, label: &str, script: &str) -> anyhow::Result<()> {
    let module = host.p11_kit.proxy();
    let variables = format!("label={label} uri='pkcs11:token=concord;object={label}' module={module:?}");
    host.run(&format!("{variables}\n{script}")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn five_programs_sign_with_every_p11_kit() -> anyhow::Result<()> {
    let tools = P11Kit::all().zip(tool_or_skip("CONCORD_EFI_PROGRAM"));
    let Some((p11_kits, efi_program)) =
        tools.filter(|_| are_installed(&["osslsigncode", "sbsign", "certtool"]))
    else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-programs", 1).await?;
    let mut host = Host::with_user(&cluster, p11_kits[0].clone()).await?;
    create_all_keys(&host).await?;
    host.run(&format!(
        "cp {efi_program:?} program.efi; ssh-keygen -q -t ed25519 -N '' -f alice"
    ))
    .await?;

    for p11_kit in p11_kits {
        host.p11_kit = p11_kit;
        for (label, _) in KEYS {
            host.create_certificate(label).await?;
            for script in [OPENSSL, OPENSSH, CERTTOOL, OSSLSIGNCODE] {
                run_with_key(&host, label, script).await?;
            }
        }
        for script in [OPENSSL_PSS, SBSIGN] {
            run_with_key(&host, "rsa", script).await?;
        }
    }
    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn openssl_signs_through_its_provider() -> anyhow::Result<()> {
    let Some((p11_kits, provider)) = P11Kit::all().zip(tool_or_skip("CONCORD_PKCS11_PROVIDER")) else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-provider", 1).await?;
    let mut host = Host::with_user(&cluster, p11_kits[0].clone()).await?;
    create_all_keys(&host).await?;
    let with_provider = |script: &str| {
        script.replace(
            "-engine pkcs11 -keyform engine",
            "-provider pkcs11 -provider default",
        )
    };

    host.write("release.tar", "version 1")?;
    for p11_kit in p11_kits {
        host.environment = vec![
            ("OPENSSL_MODULES", provider.parent().context("no folder")?.into()),
            ("PKCS11_PROVIDER_MODULE", p11_kit.proxy().into()),
        ];
        host.p11_kit = p11_kit;

        for (label, _) in KEYS {
            let guide = host
                .block("## OpenSSL", "sh")?
                .replace("object=signer", &format!("object={label}"));
            let check = "openssl verify -check_ss_sig -CAfile etc/web.pem etc/web.pem";
            run_with_key(&host, label, &with_provider(&format!("{guide}{check}{OPENSSL}"))).await?;
        }
    }

    // For PSS, the provider needs the mechanisms that hash, which only the last p11-kit lets through.
    run_with_key(&host, "rsa", &with_provider(OPENSSL_PSS)).await?;

    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn jarsigner_signs_with_the_tokens_certificate() -> anyhow::Result<()> {
    let Some(p11_kit) = P11Kit::of_system().filter(|_| are_installed(&["jarsigner"])) else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-java", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    create_all_keys(&host).await?;
    host.create_certificate("rsa").await?;
    host.create_certificate("p256").await?;
    host.configure_token("--key alias/rsa=rsa.pem --key alias/p256=p256.pem")?;

    for label in ["rsa", "p256"] {
        run_with_key(&host, label, JARSIGNER).await?;
    }
    host.passed();
    cluster.passed();
    Ok(())
}
