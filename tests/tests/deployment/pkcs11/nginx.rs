//! nginx's handshakes follow the state of their key, and survive the loss of its site.

use super::HOME;
use anyhow::ensure;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::Endpoint;
use kms_harness::failover::SUCCESSOR;
use kms_harness::names::NodeName;
use kms_harness::pkcs11::{
    Host, Nginx, P11Kit, TlsClient, set_signing, start_protected_sites, start_region, tool_or_skip,
};
use kms_harness::ports::PortBlock;
use kms_harness::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn disabling_a_key_stops_only_its_handshakes() -> anyhow::Result<()> {
    const KEYS: &str = "--key alias/shop --key alias/blog";
    let Some((p11_kits, program)) = P11Kit::all().zip(tool_or_skip("CONCORD_NGINX")) else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-nginx", 1).await?;
    let mut host = Host::with_user(&cluster, p11_kits[0].clone()).await?;
    let shop_key = host.create_key("shop", "ECC_NIST_P256").await?;
    host.create_key("blog", "RSA_2048").await?;
    host.configure_token(KEYS)?;
    host.create_certificate("shop").await?;
    host.create_certificate("blog").await?;

    let ports = PortBlock::take()?;
    let cases = p11_kits
        .iter()
        .flat_map(|p11_kit| [(p11_kit, false), (p11_kit, true)]);
    for (index, (p11_kit, has_socket)) in (0..).zip(cases) {
        eprintln!("{p11_kit:?}, with a socket: {has_socket}");
        host.p11_kit = p11_kit.clone();
        host.environment.clear();
        host.configure_token(KEYS)?;
        let (token, log) = if has_socket {
            (
                Some(host.serve_socket(&format!("{KEYS} --allow-group")).await?),
                "token.log".to_owned(),
            )
        } else {
            (None, format!("nginx-{index}.log"))
        };

        let port = ports.base() + 2 * index;
        let servers = Nginx::server(&host, port, "shop", "shop.pem")?
            + &Nginx::server(&host, port + 1, "blog", "blog.pem")?;
        let nginx = Nginx::start(&host, &program, &format!("nginx-{index}"), &servers).await?;
        let shop = TlsClient::new(port, &host.path("shop.pem"))?;
        let blog = TlsClient::new(port + 1, &host.path("blog.pem"))?;
        blog.reach_all_workers().await?;
        nginx.reload(&shop).await?;
        shop.reach_all_workers().await?;

        // The second time, the workers are new and have never seen the key.
        for reloads in [false, true] {
            cluster.kmsctl(&["keys", "disable", &shop_key])?;
            if reloads {
                nginx.reload(&blog).await?;
            }
            for _ in 0..8 {
                ensure!(shop.handshake().await.is_err(), "a disabled key has signed");
            }
            blog.reach_all_workers().await?;
            ensure!(host.read(&log)?.contains("alias/shop: error: DisabledException"));

            cluster.kmsctl(&["keys", "enable", &shop_key])?;
            until("the handshakes to resume", SETTLED, || shop.reach_all_workers()).await?;
        }

        drop(nginx);
        if let Some(mut token) = token {
            token.kill().await?;
        }
    }
    host.passed();
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn nginx_needs_its_key_to_start_and_a_restart_for_another() -> anyhow::Result<()> {
    let Some((p11_kit, program)) = P11Kit::of_system().zip(tool_or_skip("CONCORD_NGINX")) else {
        return Ok(());
    };
    let cluster = start_region("pkcs11-alias", 1).await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    let new_key = host.create_key("next", "ECC_NIST_P256").await?;
    host.create_certificate("signer").await?;
    let ports = PortBlock::take()?;
    let start = async |name: &str, port| {
        let server = Nginx::server(&host, port, "signer", "signer.pem")?;
        let nginx = Nginx::start(&host, &program, name, &server).await?;
        anyhow::Ok((nginx, TlsClient::new(port, &host.path("signer.pem"))?))
    };

    set_signing(&cluster, "signer", "Deny")?;
    let error = start("refused", ports.base()).await.map(drop).unwrap_err();
    assert!(error.to_string().contains("AccessDeniedException"), "{error}");
    set_signing(&cluster, "signer", "Allow")?;

    // The new workers must refuse the handshake, and not sign with a key that the certificate does not have.
    let (nginx, client) = start("reloaded", ports.base()).await?;
    client.reach_all_workers().await?;
    cluster.kmsctl(&["aliases", "update", "alias/signer", &new_key])?;
    nginx.reload(&client).await?;
    let error = client.handshake().await.unwrap_err();
    assert!(error.to_string().contains("InternalError"), "{error}");
    drop(nginx);

    host.create_certificate("signer").await?;
    let (nginx, client) = start("restarted", ports.base() + 1).await?;
    client.reach_all_workers().await?;

    drop(nginx);
    host.passed();
    cluster.passed();
    Ok(())
}

/// `scripts/bench pkcs11` measures how long the first handshake takes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn nginx_serves_and_starts_while_its_site_is_down() -> anyhow::Result<()> {
    let Some((p11_kit, program)) = P11Kit::of_system().zip(tool_or_skip("CONCORD_NGINX")) else {
        return Ok(());
    };
    let cluster = start_protected_sites("pkcs11-outage").await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    host.create_certificate("signer").await?;
    host.until_partner_signs("signer").await?;

    let ports = PortBlock::take()?;
    let start = async |name: &str, port| {
        let server = Nginx::server(&host, port, "signer", "signer.pem")?;
        let nginx = Nginx::start(&host, &program, name, &server).await?;
        let client = TlsClient::new(port, &host.path("signer.pem"))?;
        client.reach_all_workers().await?;
        anyhow::Ok((nginx, client))
    };
    let (early, client) = start("early", ports.base()).await?;

    cluster.kill_all(&cluster.nodes_of(HOME))?;
    until("the handshakes to resume", SETTLED, || client.reach_all_workers()).await?;
    let partner = cluster.address(&NodeName::new(SUCCESSOR, 1), Endpoint::Http);
    ensure!(
        host.read("early.log")?
            .contains(&format!("calls go to {partner}, because"))
    );
    let late = start("late", ports.base() + 1).await?;

    cluster.start_all()?;
    let returned = format!(
        "calls go to {} again",
        cluster.address(&NodeName::new(HOME, 1), Endpoint::Http)
    );
    until("the workers to return to their site", SETTLED, || async {
        client.reach_all_workers().await?;
        ensure!(host.read("early.log")?.matches(&returned).count() >= 2);
        Ok(())
    })
    .await?;

    drop((early, late));
    host.passed();
    cluster.passed();
    Ok(())
}
