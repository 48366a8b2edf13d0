//! Set-ups that were written for LocalStack work against `kmsd dev --any-credentials`.

use super::Dev;
use anyhow::Context;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

const REGION: &str = "eu-west-1";
const SECOND_REGION: &str = "eu-west-2";
const KEY_ID: &str = "00000000-0000-0000-0000-000000000001";
const MAC_KEY: [u8; 32] = [0xfb; 32];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn localstack_set_ups_work_with_any_credentials() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("dev-emulator")?;
    let seed = scratch.path().join("seed.toml");
    let entry = format!(
        "[[keys]]\nkey_id = 'mrk-{:032}'\naliases = ['alias/seeded']\nkey_spec = 'HMAC_256'\n\
         key_usage = 'GENERATE_VERIFY_MAC'\nmaterial = '{}'\n",
        0,
        STANDARD.encode(MAC_KEY)
    );
    std::fs::write(&seed, entry)?;

    let port = ports.base() + 1;
    let line = format!(
        "--listen 127.0.0.1:{port} --any-credentials --regions {REGION},{SECOND_REGION} --seed {}",
        seed.display()
    );
    let dev = Dev::start(&ports, &Vec::from_iter(line.split(' ')))?;
    let client = AwsClient::at_port(port, REGION);

    check_health(port)?;
    check_mac_key(&client, "alias/seeded").await?;
    check_custom_id(&client).await?;
    check_custom_material(&client).await?;
    check_invalid_tags(&client).await?;
    check_unusable_keys(&client).await?;
    check_credentials(&client).await?;
    check_regions(port).await?;

    dev.stop().await?;
    scratch.passed();
    Ok(())
}

fn made_up(id: &str) -> Credentials {
    Credentials::from_keys(id, "test", None)
}

async fn call(client: &AwsClient, operation: &str, request: Value) -> anyhow::Result<Value> {
    client.kms(&made_up("test"), operation, &request).await
}

fn id_tag(id: &str) -> Value {
    json!({ "TagKey": "_custom_id_", "TagValue": id })
}

fn material_tag(material: &[u8]) -> Value {
    json!({ "TagKey": "_custom_key_material_", "TagValue": STANDARD.encode(material) })
}

async fn create_key(client: &AwsClient, request: Value) -> anyhow::Result<String> {
    let response = call(client, "CreateKey", request).await?;
    let key_id = response["KeyMetadata"]["KeyId"].as_str();
    key_id.map(str::to_owned).with_context(|| response.to_string())
}

fn assert_error(response: &Value, exception: &str, words: &str) {
    let message = response["message"].as_str().unwrap_or_default();
    assert!(
        response["__type"] == exception && message.contains(words),
        "expected {words:?}: {response}"
    );
}

/// Sends a GET with these header lines, and returns the whole response.
fn get(port: u16, target: &str, headers: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    write!(
        stream,
        "GET {target} HTTP/1.1\r\nHost: kms\r\nConnection: close\r\n{headers}\r\n"
    )?;

    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn check_health(port: u16) -> anyhow::Result<()> {
    let response = get(port, "/_localstack/health", "")?;
    assert!(
        response.starts_with("HTTP/1.1 200") && response.contains(r#""kms": "running""#),
        "{response}"
    );

    let (_, body) = response.split_once("\r\n\r\n").context("no body")?;
    assert_eq!(serde_json::from_str::<Value>(body)?["services"]["sts"], "running");
    Ok(())
}

/// Checks that a key's material is [`MAC_KEY`].
async fn check_mac_key(client: &AwsClient, key_id: &str) -> anyhow::Result<()> {
    let request =
        json!({ "KeyId": key_id, "MacAlgorithm": "HMAC_SHA_256", "Message": STANDARD.encode("text") });
    let response = call(client, "GenerateMac", request).await?;

    let expected = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &MAC_KEY), b"text");
    assert_eq!(response["Mac"], STANDARD.encode(expected), "{response}");
    Ok(())
}

async fn check_custom_id(client: &AwsClient) -> anyhow::Result<()> {
    // The material has 16 bytes, and the script runs twice.
    let request = json!({ "Description": "orders", "Tags": [id_tag(KEY_ID), material_tag(&[7; 16])] });
    for _ in 0..2 {
        let response = call(client, "CreateKey", request.clone()).await?;
        assert_eq!(response["KeyMetadata"]["KeyId"], KEY_ID, "{response}");
        assert_eq!(response["KeyMetadata"]["Description"], "orders");
    }

    let tags = call(client, "ListResourceTags", json!({ "KeyId": KEY_ID })).await?;
    assert_eq!(tags["Tags"], json!([id_tag(KEY_ID)]));

    let mut encrypted = call(client, "Encrypt", json!({ "KeyId": KEY_ID, "Plaintext": "AQID" })).await?;
    let request = json!({ "CiphertextBlob": encrypted["CiphertextBlob"].take() });
    assert_eq!(call(client, "Decrypt", request).await?["Plaintext"], "AQID");

    let key_id = format!("mrk-{:032}", 1);
    let request = json!({ "Origin": "EXTERNAL", "MultiRegion": true, "Tags": [id_tag(&key_id)] });
    let response = call(client, "CreateKey", request).await?;
    assert_eq!(response["KeyMetadata"]["KeyId"], key_id, "{response}");
    assert_eq!(response["KeyMetadata"]["KeyState"], "PendingImport");
    Ok(())
}

async fn check_custom_material(client: &AwsClient) -> anyhow::Result<()> {
    let request =
        json!({ "KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC", "Tags": [material_tag(&MAC_KEY)] });
    let key_id = create_key(client, request).await?;
    check_mac_key(client, &key_id).await?;

    // Set-ups have private keys in both SEC1 and PKCS#8.
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING)?;
    let sec1 = pair.private_key().as_der()?.as_ref().to_vec();
    let pkcs8 = pair.to_pkcs8v1()?.as_ref().to_vec();
    let public_key = STANDARD.encode(pair.public_key().as_der()?.as_ref());
    for private_key in [sec1, pkcs8] {
        let tags = [material_tag(&private_key)];
        let request =
            json!({ "CustomerMasterKeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY", "Tags": tags });
        let key_id = create_key(client, request).await?;
        let response = call(client, "GetPublicKey", json!({ "KeyId": key_id })).await?;
        assert_eq!(response["PublicKey"], public_key, "{response}");
    }
    Ok(())
}

async fn check_invalid_tags(client: &AwsClient) -> anyhow::Result<()> {
    let not_base64 = json!({ "TagKey": "_custom_key_material_", "TagValue": "?" });
    let cases = [
        (json!({ "Tags": [id_tag("my-key")] }), "must be a UUID"),
        (
            json!({ "Tags": [id_tag(KEY_ID)], "MultiRegion": true }),
            "must begin with mrk-",
        ),
        (
            json!({ "Tags": [id_tag(KEY_ID)], "KeySpec": "RSA_2048" }),
            "needs a KeyUsage",
        ),
        (
            json!({ "Tags": [id_tag(KEY_ID)], "CustomKeyStoreId": "cks-1" }),
            "custom key store",
        ),
        (
            json!({ "Tags": [id_tag(KEY_ID)], "Origin": "EXTERNAL" }),
            "a different kind of key",
        ),
        (
            json!({ "Tags": [id_tag(KEY_ID), material_tag(&[8; 32])] }),
            "exists with other material",
        ),
        (json!({ "Tags": [material_tag(&[8; 31])] }), "must be 32 bytes"),
        (json!({ "Tags": [not_base64] }), "must be base64"),
    ];
    for (request, cause) in cases {
        assert_error(
            &call(client, "CreateKey", request).await?,
            "ValidationException",
            cause,
        );
    }
    Ok(())
}

/// LocalStack would replace the key. Returning the old one would pass for that, until the first Encrypt.
async fn check_unusable_keys(client: &AwsClient) -> anyhow::Result<()> {
    let request = json!({ "Tags": [id_tag("00000000-0000-0000-0000-000000000002")] });
    let named = json!({ "KeyId": create_key(client, request.clone()).await? });

    for (operation, cause) in [
        ("ScheduleKeyDeletion", "pending deletion"),
        ("CancelKeyDeletion", "a disabled key"),
    ] {
        call(client, operation, named.clone()).await?;
        let response = call(client, "CreateKey", request.clone()).await?;
        assert_error(&response, "ValidationException", cause);
    }

    call(client, "EnableKey", named.clone()).await?;
    assert_eq!(create_key(client, request).await?, named["KeyId"]);
    Ok(())
}

async fn check_credentials(client: &AwsClient) -> anyhow::Result<()> {
    let describe = json!({ "KeyId": KEY_ID });
    for id in [
        "AKIAIOSFODNN7EXAMPLE",
        "ASIAIOSFODNN7EXAMPLE",
        "111122223333",
        "000000000000",
    ] {
        let response = client.kms(&made_up(id), "DescribeKey", &describe).await?;
        assert_eq!(response["KeyMetadata"]["KeyId"], KEY_ID, "{response}");
    }

    let other_account = made_up("222222222222");
    let response = client.kms(&other_account, "DescribeKey", &describe).await?;
    assert_error(&response, "InvalidSignatureException", "--account 222222222222");

    // Credentials that the server has issued are verified, and cannot use the tags.
    let session = client.sts(Some(&made_up("test")), "GetSessionToken", &[]).await?;
    let response = client.kms(&session, "DescribeKey", &describe).await?;
    assert_eq!(response["KeyMetadata"]["KeyId"], KEY_ID, "{response}");

    let token = session.session_token().map(str::to_owned);
    let wrong_secret = Credentials::from_keys(session.access_key_id(), "test", token);
    let response = client.kms(&wrong_secret, "DescribeKey", &describe).await?;
    assert_error(&response, "InvalidSignatureException", "does not match");

    let response = client
        .kms(&session, "CreateKey", &json!({ "Tags": [id_tag(KEY_ID)] }))
        .await?;
    assert_error(&response, "ValidationException", "need the fixed access key");
    Ok(())
}

async fn check_regions(port: u16) -> anyhow::Result<()> {
    // One port serves every region.
    let second = AwsClient::at_port(port, SECOND_REGION);
    let key_id = create_key(&second, json!({ "Tags": [material_tag(&[9; 32])] })).await?;
    let response = call(
        &second,
        "Encrypt",
        json!({ "KeyId": key_id, "Plaintext": "AQID" }),
    )
    .await?;
    let arn = response["KeyId"].as_str().unwrap_or_default();
    assert!(arn.contains(SECOND_REGION), "{response}");

    let remedy = "--regions eu-west-1,eu-west-2,ap-south-1";
    let absent = AwsClient::at_port(port, "ap-south-1");
    assert_error(
        &call(&absent, "ListKeys", json!({})).await?,
        "InvalidSignatureException",
        remedy,
    );
    let error = absent
        .sts(Some(&made_up("test")), "GetSessionToken", &[])
        .await
        .unwrap_err();
    assert!(error.to_string().contains(remedy), "{error}");

    // Old clients sign STS calls for us-east-1, and put the parameters in the query string.
    let authorization =
        "Authorization: AWS4-HMAC-SHA256 Credential=test/20270101/us-east-1/sts/aws4_request\r\n";
    let response = get(
        port,
        "/?Action=GetCallerIdentity&Version=2011-06-15",
        authorization,
    )?;
    assert!(response.contains("user/developer"), "{response}");
    Ok(())
}
