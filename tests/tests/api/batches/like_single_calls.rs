//! Sends the same items as a batch and as single calls, for several callers and keys. The results, the error
//! messages and the audit records must be equal, so a batch grants and reveals nothing more.

use anyhow::Context;
use aws_credential_types::Credentials;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::audit::export;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{any_kms, new_user};
use kms_harness::client::Kms;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::crypto_calls::{create, external, key_of};
use kms_harness::imports::rotate_now;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::*;
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::BTreeMap;

const REGION: &str = "us-east-1";
const OTHER_ACCOUNT: &str = "444455556666";
const TENANTS: [Option<&str>; 4] = [Some("a"), Some("b"), Some("a"), None];

const OK: &str = "ok";
const DENIED: &str = "AccessDeniedException";
const DISABLED: &str = "DisabledException";
const DRY_RUN: &str = "DryRunOperationException";
const INVALID: &str = "ValidationException";
const CORRUPT: &str = "InvalidCiphertextException";

/// The outcomes of the items of [`TENANTS`] for a caller that may use only one tenant.
const ONLY_A: [&str; 4] = [OK, DENIED, OK, DENIED];
const ONLY_B: [&str; 4] = [DENIED, OK, DENIED, DENIED];

struct Caller {
    client: AwsClient,
    credentials: Credentials,
    /// The number of items that this caller has compared.
    compared: Cell<u64>,
}

impl Caller {
    fn new(cluster: &Cluster, credentials: Credentials) -> anyhow::Result<Self> {
        let client = AwsClient::new(cluster, REGION, 0)?;
        Ok(Self {
            client,
            credentials,
            compared: Cell::new(0),
        })
    }

    async fn administrator(cluster: &Cluster, account: &str) -> anyhow::Result<Self> {
        Self::new(cluster, signer(cluster.create_administrator(account).await?))
    }

    /// Creates a user without permissions, and returns it with its ARN.
    async fn user(cluster: &Cluster) -> anyhow::Result<(Self, String)> {
        cluster.create_administrator(ACCOUNT).await?;
        let user = Self::new(cluster, signer(new_user(cluster, REGION, "orders")?))?;
        Ok((user, format!("arn:aws:iam::{ACCOUNT}:user/orders")))
    }

    /// Checks that each item ends like its single call, and returns the outcomes.
    async fn compare(&self, operation: &str, shared: Value, items: &[Value]) -> anyhow::Result<Vec<String>> {
        let (name, request) = (
            format!("Batch{operation}"),
            merged(&shared, &json!({"Items": items})),
        );
        let batch = self.client.kms(&self.credentials, &name, &request).await?;
        let results = batch["Results"]
            .as_array()
            .with_context(|| format!("{name}: {batch}"))?;
        assert_eq!(results.len(), items.len());
        let mut outcomes = Vec::new();
        for (item, result) in items.iter().zip(results) {
            let single = self
                .client
                .kms(&self.credentials, operation, &merged(&shared, item))
                .await?;
            let what = format!("{operation} {shared} {item}: {result} and {single}");
            assert_eq!(result["ErrorCode"], single["__type"], "{what}");
            assert_eq!(result["ErrorMessage"], single["message"], "{what}");
            assert_eq!(result["SourceKeyId"], single["SourceKeyId"], "{what}");
            for member in ["CiphertextBlob", "Plaintext"] {
                let length = |response: &Value| response[member].as_str().map(str::len);
                assert_eq!(length(result), length(&single), "{what}");
            }
            if operation == "Decrypt" {
                assert_eq!(result["Plaintext"], single["Plaintext"], "{what}");
                assert_eq!(result["KeyId"], single["KeyId"], "{what}");
            } else if result["ErrorCode"].is_null() {
                assert_eq!(batch["KeyId"], single["KeyId"], "{what}");
            }
            self.compared.set(self.compared.get() + 1);
            outcomes.push(result["ErrorCode"].as_str().unwrap_or(OK).to_owned());
        }
        if outcomes.iter().all(|outcome| outcome != OK) {
            assert!(
                batch["KeyId"].is_null(),
                "a batch without a success names its key: {batch}"
            );
        }
        Ok(outcomes)
    }

    /// Compares Encrypt and GenerateDataKey for the items of [`TENANTS`].
    async fn encrypts(&self, shared: Value) -> anyhow::Result<Vec<String>> {
        let contexts = TENANTS.map(|tenant| json!({"EncryptionContext": context(tenant)}));
        let items = contexts
            .clone()
            .map(|item| merged(&item, &json!({"Plaintext": "AQID"})));
        let generate = merged(&shared, &json!({"NumberOfBytes": 24}));
        let encrypted = self.compare("Encrypt", shared, &items).await?;
        assert_eq!(
            self.compare("GenerateDataKey", generate, &contexts).await?,
            encrypted
        );
        Ok(encrypted)
    }

    async fn decrypts(&self, shared: Value, ciphertexts: &[Ciphertext]) -> anyhow::Result<Vec<String>> {
        let item = |(blob, tenant): &Ciphertext| json!({"CiphertextBlob": STANDARD.encode(blob), "EncryptionContext": context(*tenant)});
        let items: Vec<Value> = ciphertexts.iter().map(item).collect();
        self.compare("Decrypt", shared, &items).await
    }

    /// Compares ReEncrypt to the key `to`, where the new ciphertexts belong to `tenants`.
    async fn re_encrypts(
        &self,
        ciphertexts: &[Ciphertext],
        to: &str,
        tenants: [Option<&str>; 4],
    ) -> anyhow::Result<Vec<String>> {
        let items = ciphertexts
            .iter()
            .zip(tenants)
            .map(|((blob, source), destination)| {
                json!({
                    "CiphertextBlob": STANDARD.encode(blob),
                    "SourceEncryptionContext": context(*source),
                    "DestinationEncryptionContext": context(destination),
                })
            });
        let items: Vec<Value> = items.collect();
        self.compare("ReEncrypt", json!({"DestinationKeyId": to}), &items)
            .await
    }
}

/// A ciphertext and the tenant in its encryption context.
type Ciphertext = (Vec<u8>, Option<&'static str>);

fn context(tenant: Option<&str>) -> BTreeMap<String, String> {
    tenant
        .map(|tenant| ("tenant".to_owned(), tenant.to_owned()))
        .into_iter()
        .collect()
}

fn merged(one: &Value, other: &Value) -> Value {
    let members = [one, other].into_iter().filter_map(Value::as_object).flatten();
    Value::Object(
        members
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
    )
}

/// A statement that allows `actions` under `condition`.
fn allow(principal: &str, actions: &[&str], condition: Value) -> Value {
    json!({
        "Effect": "Allow", "Principal": {"AWS": principal}, "Action": actions, "Resource": "*",
        "Condition": condition,
    })
}

fn is_tenant(tenant: &str) -> Value {
    json!({"StringEquals": {"kms:EncryptionContext:tenant": tenant}})
}

/// Creates a key with these statements. Returns its ARN, and a ciphertext for each of [`TENANTS`].
async fn key_with(kms: &mut Kms, mut statements: Vec<Value>) -> anyhow::Result<(String, Vec<Ciphertext>)> {
    statements
        .push(json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"}));
    let request = CreateKeyRequest {
        policy: Some(json!({"Version": "2012-10-17", "Statement": statements}).to_string()),
        ..Default::default()
    };
    let arn = create(kms, request).await?.arn;
    let mut ciphertexts = Vec::new();
    for (position, tenant) in TENANTS.into_iter().enumerate() {
        // The two ciphertexts of tenant `a` then have different materials.
        if position == 2 {
            rotate_now(kms, &arn).await?;
        }
        let request = EncryptRequest {
            key_id: arn.clone(),
            plaintext: format!("item {position}").into_bytes(),
            encryption_context: context(tenant),
            ..Default::default()
        };
        ciphertexts.push((kms.encrypt(request).await?.into_inner().ciphertext_blob, tenant));
    }
    Ok((arn, ciphertexts))
}

/// Conditions and grants apply to each item.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_grants_and_records_exactly_what_single_calls_do() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batch-permissions", &[REGION], 1).await?;
    let (user, arn) = &Caller::user(&cluster).await?;
    let kms = &mut any_kms(&cluster, REGION)?;

    let uses = ["kms:Encrypt", "kms:Decrypt", "kms:GenerateDataKey"];
    let (by_policy, of_policy) = key_with(kms, vec![allow(arn, &uses, is_tenant("a"))]).await?;
    assert_eq!(user.encrypts(json!({"KeyId": by_policy})).await?, ONLY_A);
    assert_eq!(user.decrypts(json!({}), &of_policy).await?, ONLY_A);
    let dry_run = json!({"KeyId": by_policy, "DryRun": true});
    assert_eq!(
        user.encrypts(dry_run.clone()).await?,
        [DRY_RUN, DENIED, DRY_RUN, DENIED]
    );
    assert_eq!(
        user.decrypts(dry_run, &of_policy).await?,
        [DRY_RUN, DENIED, DRY_RUN, DENIED]
    );
    // The context of the whole batch is subject to the same conditions.
    for (tenant, expected) in [("a", OK), ("b", DENIED)] {
        let shared = json!({"KeyId": by_policy, "EncryptionContext": {"tenant": tenant}});
        let items = [json!({"Plaintext": "AQ=="}), json!({"Plaintext": "Ag=="})];
        assert_eq!(user.compare("Encrypt", shared, &items).await?, [expected; 2]);
    }

    let (by_grant, of_grant) = key_with(kms, Vec::new()).await?;
    assert_eq!(user.encrypts(json!({"KeyId": by_grant})).await?, [DENIED; 4]);
    let grant = CreateGrantRequest {
        key_id: by_grant.clone(),
        grantee_principal: arn.to_owned(),
        operations: ["Encrypt", "Decrypt", "GenerateDataKey"]
            .map(str::to_owned)
            .into(),
        constraints: Some(GrantConstraints {
            encryption_context_equals: context(Some("b")),
            ..Default::default()
        }),
        ..Default::default()
    };
    let granted = kms.create_grant(grant).await?.into_inner();
    let with_token = json!({"KeyId": by_grant, "GrantTokens": [granted.grant_token]});
    assert_eq!(user.encrypts(with_token.clone()).await?, ONLY_B);
    // Items with one context but different keys must not share a decision.
    let mixed = [of_policy.clone(), of_grant].concat();
    assert_eq!(user.decrypts(json!({}), &mixed).await?, [ONLY_A, ONLY_B].concat());
    let named = user.decrypts(json!({"KeyId": by_policy}), &mixed).await?;
    assert_eq!(
        named[4..],
        ["IncorrectKeyException", DENIED, "IncorrectKeyException", DENIED]
    );
    let revoke = RevokeGrantRequest {
        key_id: by_grant,
        grant_id: granted.grant_id,
        ..Default::default()
    };
    kms.revoke_grant(revoke).await?;
    assert_eq!(user.encrypts(with_token).await?, [DENIED; 4]);

    // Conditions on the request's parameters see the parameters of the batch.
    for (algorithm, expected) in [("SYMMETRIC_DEFAULT", OK), ("RSAES_OAEP_SHA_1", DENIED)] {
        let condition = json!({"StringEquals": {"kms:EncryptionAlgorithm": algorithm}});
        let (key, ciphertexts) = key_with(kms, vec![allow(arn, &uses, condition)]).await?;
        assert_eq!(user.encrypts(json!({"KeyId": key})).await?, [expected; 4]);
        assert_eq!(user.decrypts(json!({}), &ciphertexts).await?, [expected; 4]);
    }
    audit_records_are_equal(&cluster, user)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn re_encrypt_needs_both_permissions() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batch-permissions", &[REGION], 1).await?;
    let (user, arn) = &Caller::user(&cluster).await?;
    let kms = &mut any_kms(&cluster, REGION)?;

    let (a, b) = (Some("a"), Some("b"));
    let (source, of_source) = key_with(kms, vec![allow(arn, &["kms:ReEncryptFrom"], is_tenant("a"))]).await?;
    let (target, of_target) = key_with(kms, vec![allow(arn, &["kms:ReEncryptTo"], is_tenant("b"))]).await?;
    assert_eq!(user.re_encrypts(&of_source, &target, [b; 4]).await?, ONLY_A);
    assert_eq!(
        user.re_encrypts(&of_source, &target, [b, b, a, b]).await?,
        [OK, DENIED, DENIED, DENIED]
    );
    assert_eq!(user.re_encrypts(&of_target, &source, [a; 4]).await?, [DENIED; 4]);
    assert_eq!(user.decrypts(json!({}), &of_source).await?, [DENIED; 4]);
    assert_eq!(user.encrypts(json!({"KeyId": target})).await?, [DENIED; 4]);

    let same_key = json!({"Bool": {"kms:ReEncryptOnSameKey": true}});
    let (closed, of_closed) = key_with(kms, vec![allow(arn, &["kms:ReEncrypt*"], same_key)]).await?;
    let mixed = [&of_closed[0], &of_source[0], &of_closed[2], &of_source[2]].map(Clone::clone);
    assert_eq!(
        user.re_encrypts(&mixed, &closed, [b; 4]).await?,
        [OK, DENIED, OK, DENIED]
    );
    assert_eq!(
        user.re_encrypts(&mixed, &target, [b; 4]).await?,
        [DENIED, OK, DENIED, OK]
    );
    audit_records_are_equal(&cluster, user)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_account_learns_nothing_about_forbidden_keys() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batch-permissions", &[REGION], 1).await?;
    let foreigner = &Caller::administrator(&cluster, OTHER_ACCOUNT).await?;
    let kms = &mut any_kms(&cluster, REGION)?;

    let (shared, of_shared) = key_with(kms, vec![allow(OTHER_ACCOUNT, &["kms:*"], is_tenant("b"))]).await?;
    assert_eq!(foreigner.encrypts(json!({"KeyId": shared})).await?, ONLY_B);
    assert_eq!(foreigner.decrypts(json!({}), &of_shared).await?, ONLY_B);

    let (private, of_private) = key_with(kms, Vec::new()).await?;
    let absent = format!("arn:aws:kms:{REGION}:{ACCOUNT}:key/{}", uuid::Uuid::new_v4());
    for key in [private, absent] {
        assert_eq!(foreigner.encrypts(json!({"KeyId": key})).await?, [DENIED; 4]);
    }
    let (mut of_absent, tenant) = of_private[0].clone();
    of_absent[3..19].fill(7);
    let ciphertexts = [of_private[0].clone(), (of_absent, tenant)];
    assert_eq!(foreigner.decrypts(json!({}), &ciphertexts).await?, [DENIED; 2]);
    audit_records_are_equal(&cluster, foreigner)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_keys_and_bad_items_fail_alike() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batch-permissions", &[REGION], 1).await?;
    let owner = &Caller::administrator(&cluster, ACCOUNT).await?;
    let kms = &mut any_kms(&cluster, REGION)?;

    let (key, of_key) = key_with(kms, Vec::new()).await?;
    let (disabled, of_disabled) = key_with(kms, Vec::new()).await?;
    kms.disable_key(DisableKeyRequest {
        key_id: disabled.clone(),
    })
    .await?;
    let unimported = create(kms, external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT"))
        .await?
        .arn;
    let for_macs = create(kms, key_of("HMAC_256", "GENERATE_VERIFY_MAC")).await?.arn;
    for (key, expected) in [
        (disabled.as_str(), DISABLED),
        (&unimported, "KMSInvalidStateException"),
        (&for_macs, "InvalidKeyUsageException"),
        ("alias/absent", "NotFoundException"),
        ("arn:malformed", "NotFoundException"),
    ] {
        assert_eq!(owner.encrypts(json!({"KeyId": key})).await?, [expected; 4]);
    }
    assert_eq!(
        owner.re_encrypts(&of_key, &disabled, TENANTS).await?,
        [DISABLED; 4]
    );
    assert_eq!(
        owner.re_encrypts(&of_disabled, &key, TENANTS).await?,
        [DISABLED; 4]
    );

    let (good, tenant) = of_key[0].clone();
    let flipped = |at: usize| {
        let mut altered = good.clone();
        altered[at] ^= 1;
        (altered, tenant)
    };
    let (ciphertexts, expected): (Vec<Ciphertext>, Vec<&str>) = [
        // The first item of a group must not decide the outcome of the others.
        (flipped(good.len() - 1), CORRUPT),
        (of_key[0].clone(), OK),
        (of_disabled[0].clone(), DISABLED),
        ((good.clone(), Some("b")), CORRUPT),
        (flipped(0), CORRUPT),
        (flipped(10), CORRUPT),
        (flipped(30), CORRUPT),
        ((Vec::new(), tenant), INVALID),
        ((vec![1; 6_145], tenant), INVALID),
    ]
    .into_iter()
    .unzip();
    assert_eq!(owner.decrypts(json!({}), &ciphertexts).await?, expected);

    let plaintext = |bytes: usize| json!({"Plaintext": STANDARD.encode(vec![7; bytes])});
    let with_context = |context: Value| merged(&plaintext(1), &json!({"EncryptionContext": context}));
    let items = [
        plaintext(4_097),
        plaintext(4_096),
        plaintext(0),
        with_context(json!({"empty": ""})),
        with_context(json!({"long": "x".repeat(8_192)})),
        with_context(json!({"long": "x".repeat(8_000)})),
    ];
    let outcomes = owner.compare("Encrypt", json!({"KeyId": key}), &items).await?;
    assert_eq!(outcomes, [INVALID, OK, INVALID, INVALID, INVALID, OK]);

    let rsa = create(kms, key_of("RSA_2048", "ENCRYPT_DECRYPT")).await?.arn;
    let shared = json!({"KeyId": rsa, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"});
    let items = [plaintext(191), plaintext(190), with_context(json!({"a": "b"}))];
    assert_eq!(
        owner.compare("Encrypt", shared.clone(), &items).await?,
        [INVALID, OK, INVALID]
    );
    assert_eq!(owner.decrypts(shared, &[(vec![1; 256], None)]).await?, [CORRUPT]);
    audit_records_are_equal(&cluster, owner)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_owner_sees_the_counts_of_other_accounts() -> anyhow::Result<()> {
    let cluster = TestCluster::start("batch-permissions", &[REGION], 1).await?;
    let owner = &Caller::administrator(&cluster, ACCOUNT).await?;
    let foreigner = &Caller::administrator(&cluster, OTHER_ACCOUNT).await?;
    let kms = &mut any_kms(&cluster, REGION)?;

    let (key, _) = key_with(kms, vec![allow(OTHER_ACCOUNT, &["kms:*"], is_tenant("a"))]).await?;
    let items = vec![json!({"Plaintext": "AQ=="}); 3];
    let request = json!({"KeyId": key, "EncryptionContext": {"tenant": "a"}, "Items": items});
    foreigner
        .client
        .kms(&foreigner.credentials, "BatchEncrypt", &request)
        .await?;
    let lookup = json!({"LookupAttributes": [{"AttributeKey": "ResourceName", "AttributeValue": key}]});
    let found = owner.client.lookup_events(&owner.credentials, &lookup).await?;
    let newest = found["Events"][0]["CloudTrailEvent"].as_str();
    let newest: Value = serde_json::from_str(newest.with_context(|| found.to_string())?)?;
    assert_eq!(newest["userIdentity"]["accountId"], OTHER_ACCOUNT);
    assert_eq!(newest["additionalEventData"], json!({"itemCount": 3}));
    cluster.passed();
    Ok(())
}

/// Checks that the records of the batches, weighted by their counts, are those of the single calls.
fn audit_records_are_equal(cluster: &Cluster, caller: &Caller) -> anyhow::Result<()> {
    let (mut of_batches, mut of_calls) = (BTreeMap::new(), BTreeMap::new());
    for event in export(cluster, "compared.jsonl", &[])? {
        // Only the calls of `Caller` are signed with an access key.
        let mut event = serde_json::to_value(&event)?;
        if event["userIdentity"]["accessKeyId"].is_null() {
            continue;
        }
        let count = event["additionalEventData"]["itemCount"].as_u64();
        event["additionalEventData"] = match event["additionalEventData"]["decidedBy"].take() {
            Value::Null => json!([]),
            reasons => reasons,
        };
        event["sharedEventID"] = event["sharedEventID"].is_string().into();
        for unique in ["eventID", "eventTime", "requestID"] {
            event[unique] = Value::Null;
        }
        let records = if count.is_some() {
            &mut of_batches
        } else {
            &mut of_calls
        };
        *records.entry(event.to_string()).or_insert(0) += count.unwrap_or(1);
    }
    for (record, count) in &of_calls {
        assert_eq!(of_batches.get(record), Some(count), "{record}");
    }
    assert_eq!(of_batches.len(), of_calls.len());
    // A call to a key of another account has a record in each account.
    let recorded: u64 = of_calls.values().sum();
    assert!(recorded >= caller.compared.get(), "only {recorded} records");
    Ok(())
}
