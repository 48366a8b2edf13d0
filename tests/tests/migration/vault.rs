//! Runs the guide to moving from Vault as printed, against the real Vault.

use kms_harness::calls::SETTLED;
use kms_harness::guide::{Guide, REGIONS, is_installed_or_skip, start_cluster};
use kms_harness::ports::PortBlock;
use kms_harness::wait::until;

const PAGE: &str = include_str!("../../../docs/guides/migration.md");
const IMPORT: &str = "### Import signing, RSA and HMAC keys";
const RE_ENCRYPT: &str = "### Re-encrypt AES values";

/// Stores more values than fit in one batch, under a derived key.
const STORE_VALUES: &str = r#"
    kmsctl aliases create alias/orders "$(kmsctl keys create --output json | jq -r .KeyMetadata.KeyId)"
    vault write transit/keys/orders derived=true
    seq 1001 | jq -s '{batch_input: map({reference: tostring, plaintext: "order \(.)" | @base64, context: "YQ=="})}' |
        vault write -format=json transit/encrypt/orders - |
        jq -c '.data.batch_results[] | {reference, ciphertext, context: "YQ=="}' > vault.jsonl"#;

const COUNT_MOVED_VALUES: &str = r#"
    jq -c 'select(.CiphertextBlob)' encrypted.jsonl | kmsctl batch decrypt --text 2> /dev/null |
        jq -s 'map(select(.Plaintext == "order \(.Id)")) | length'"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn transit_keys_and_values_move_to_concord() -> anyhow::Result<()> {
    if !is_installed_or_skip("moving from Vault", &["vault"]) {
        return Ok(());
    }
    let cluster = start_cluster("from-vault", &REGIONS[..1]).await?;
    let ports = PortBlock::take()?;
    let address = format!("127.0.0.1:{}", ports.base());
    let mut guide = Guide::new(&cluster, PAGE).await?;
    guide.environment = vec![
        ("KMSCTL_CONFIG", cluster.kmsctl_config().into()),
        ("VAULT_ADDR", format!("http://{address}").into()),
    ];
    let server = format!("vault server -dev -dev-listen-address={address}");
    let mut vault = guide.start(&server, "vault.log")?;
    until("Vault to start", SETTLED, || {
        guide.run_script("vault secrets enable transit")
    })
    .await?;

    let table = PAGE
        .lines()
        .skip_while(|line| !line.starts_with("| Transit type"))
        .skip(2);
    let rows: Vec<_> = table.take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), 5);
    for (index, row) in rows.into_iter().enumerate() {
        import_and_use(&guide, &format!("key{index}"), row).await?;
    }

    guide.run_script(STORE_VALUES).await?;
    guide.run(RE_ENCRYPT).await?;
    assert_eq!(guide.run_script(COUNT_MOVED_VALUES).await?.trim(), "1001");

    // A damaged value fails alone, and the error does not show the other plaintexts of its batch.
    guide
        .run_script("rm encrypted.jsonl; sed -i '2s/:v1:/:v1:AAAA/' vault.jsonl")
        .await?;
    let error = guide.run(RE_ENCRYPT).await.unwrap_err().to_string();
    assert!(
        error.contains("exit status: 11") && !error.contains("b3JkZXIg"),
        "{error}"
    );
    assert_eq!(guide.run_script(COUNT_MOVED_VALUES).await?.trim(), "1000");
    vault.kill().await?;
    cluster.passed();
    Ok(())
}

/// Creates the key of one row of the guide's table, uses it in Vault, and checks the result in Concord.
async fn import_and_use(guide: &Guide<'_>, name: &str, row: &str) -> anyhow::Result<()> {
    let cells: Vec<_> = row.split('`').skip(1).step_by(2).collect();
    let [kind, spec, usage, algorithm] = cells[..] else {
        anyhow::bail!("the row {row:?} does not have four cells");
    };
    let (options, produce, check) = match usage {
        "SIGN_VERIFY" => (
            "",
            "-field=signature transit/sign/$name input=$input salt_length=hash",
            "printf hello | kmsctl verify $alias --algorithm $algorithm --signature old",
        ),
        "ENCRYPT_DECRYPT" => (
            "",
            "-field=ciphertext transit/encrypt/$name plaintext=$input",
            "kmsctl decrypt --key $alias --algorithm $algorithm --in old | grep -x hello",
        ),
        _ => (
            "key_size=32",
            "-field=hmac transit/hmac/$name input=$input",
            "printf hello | kmsctl mac verify $alias --algorithm $algorithm --mac old",
        ),
    };
    let import = guide
        .block(IMPORT, "sh")?
        .replace("release", name)
        .replace("ECC_NIST_P256", spec)
        .replace("SIGN_VERIFY", usage);
    let script = format!(
        "name={name} alias=alias/{name}-v1 algorithm={algorithm} input=$(printf hello | base64)
         vault write transit/keys/$name type={kind} {options}
         vault write {produce} | cut -d: -f3 > old
         {import}
         {check}"
    );
    guide.run_script(&script).await.map(drop)
}
