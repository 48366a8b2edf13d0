//! Compares the report with real calls by every principal of random accounts.

use super::random_accounts::{Account, Caller, Key, World, contexts};
use super::{US, access};
use anyhow::{bail, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{any_kms, describe};
use kms_harness::cluster::ACCOUNT;
use kms_harness::load::each_of;
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const OTHER_ACCOUNT: &str = "444455556666";

const OPERATIONS: [&str; 6] = [
    "Encrypt",
    "Decrypt",
    "DescribeKey",
    "GetKeyPolicy",
    "ListGrants",
    "CreateGrant",
];

/// The report's verdict on one caller's operation on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Listed {
    No,
    WithConditions,
    Yes,
}

pub(super) struct Comparison<'a> {
    cluster: &'a TestCluster,
    client: Arc<AwsClient>,
    accounts: [Account; 2],
    /// How often a call has succeeded or failed after each answer.
    outcomes: BTreeMap<(Listed, bool), usize>,
}

impl<'a> Comparison<'a> {
    pub(super) async fn start(cluster: &'a TestCluster) -> anyhow::Result<Self> {
        let account = async |id| {
            let administrator = signer(cluster.create_administrator(id).await?);
            anyhow::Ok(Account { id, administrator })
        };
        Ok(Self {
            cluster,
            client: Arc::new(AwsClient::new(cluster, US, 0)?),
            accounts: [account(ACCOUNT).await?, account(OTHER_ACCOUNT).await?],
            outcomes: BTreeMap::new(),
        })
    }

    pub(super) async fn run(&mut self, seed: u64) -> anyhow::Result<()> {
        let World {
            keys,
            callers,
            blocked,
            ..
        } = Box::pin(World::create(&self.client, &self.accounts, seed)).await?;
        for identity in &blocked {
            self.cluster
                .kmsctl(&["blocks", "add", identity, "--reason", "test"])?;
        }
        let disables_account = seed.is_multiple_of(5);
        if disables_account {
            self.cluster.kmsctl(&["accounts", "disable", OTHER_ACCOUNT])?;
        }

        let mut all_rows = Vec::new();
        for key in &keys {
            let rows = access(self.cluster, &[&key.arn])?;
            for caller in &callers {
                self.compare(key, caller, &rows).await?;
            }
            self.compare_certificate(key, &rows).await?;
            all_rows.extend(rows);
        }
        self.compare_reverse(&keys, &callers, &all_rows)?;

        if disables_account {
            self.cluster.kmsctl(&["accounts", "enable", OTHER_ACCOUNT])?;
        }
        Ok(())
    }

    async fn compare(&mut self, key: &Key, caller: &Caller, rows: &[Value]) -> anyhow::Result<()> {
        let calls = Vec::from_iter(OPERATIONS.into_iter().flat_map(|operation| {
            requests(operation, key)
                .into_iter()
                .map(move |request| (operation, request))
        }));
        let results = each_of(calls.len() as u64, |index| {
            let (operation, request) = calls[index].clone();
            let (client, credentials) = (Arc::clone(&self.client), caller.credentials.clone());
            async move { Ok((index, client.kms(&credentials, operation, &request).await?)) }
        })
        .await?;

        let names = [Some(&caller.principal), caller.session.as_ref()];
        let own = Vec::from_iter(rows.iter().filter(|row| {
            row["PrincipalType"] != "certificate"
                && names.into_iter().flatten().any(|name| row["Principal"] == *name)
        }));
        for (index, response) in results {
            let (operation, request) = &calls[index];
            let has_succeeded = match response["__type"].as_str() {
                None | Some("DryRunOperationException") => true,
                Some("AccessDeniedException" | "DisabledException" | "UnrecognizedClientException") => false,
                Some(_) => bail!("{operation} {request}: {response}"),
            };

            let listed = listed(&own, operation);
            ensure!(
                listed != if has_succeeded { Listed::No } else { Listed::Yes },
                "{names:?} called {operation} {request} and got {response}, but the report has {}",
                json!(own)
            );
            *self.outcomes.entry((listed, has_succeeded)).or_default() += 1;
        }
        Ok(())
    }

    /// The test's certificate is of the keys' account, and no policy names it.
    async fn compare_certificate(&self, key: &Key, rows: &[Value]) -> anyhow::Result<()> {
        let root = format!("arn:aws:iam::{ACCOUNT}:root");
        let own = Vec::from_iter(rows.iter().filter(|row| row["Principal"] == root));
        let has_succeeded = describe(&mut any_kms(self.cluster, US)?, &key.arn).await.is_ok();

        let needs_only_certificate =
            |row: &&Value| row["Conditions"] == json!(["if the caller has a certificate of the account"]);
        let certain = Vec::from_iter(own.iter().copied().filter(needs_only_certificate));
        let relevant = if has_succeeded { &own } else { &certain };
        ensure!(
            has_succeeded == (listed(relevant, "DescribeKey") != Listed::No),
            "{}",
            json!(own)
        );
        Ok(())
    }

    /// A principal's report has the same rows as the keys' reports have for it.
    fn compare_reverse(&self, keys: &[Key], callers: &[Caller], rows: &[Value]) -> anyhow::Result<()> {
        for principal in BTreeSet::from_iter(callers.iter().map(|caller| &caller.principal)) {
            let about = |rows: &[Value]| {
                let is_about = |row: &&Value| {
                    row["Principal"] == *principal && keys.iter().any(|key| row["KeyArn"] == key.arn)
                };
                BTreeSet::from_iter(rows.iter().filter(is_about).map(Value::to_string))
            };
            assert_eq!(about(&access(self.cluster, &["--as", principal])?), about(rows));
        }
        Ok(())
    }

    /// Guards against accounts in which nobody is allowed, and against a report that adds a condition to everything.
    pub(super) fn ensure_every_outcome_occurred(&self) -> anyhow::Result<()> {
        eprintln!("{:?}", self.outcomes);
        ensure!(self.outcomes.len() == 4, "{:?}", self.outcomes);
        Ok(())
    }
}

fn listed(rows: &[&Value], operation: &str) -> Listed {
    let action = json!(format!("kms:{operation}"));
    rows.iter()
        .filter(|row| {
            row["Actions"]
                .as_array()
                .is_some_and(|actions| actions.contains(&action))
        })
        .map(|row| {
            if row["Conditions"] == json!([]) {
                Listed::Yes
            } else {
                Listed::WithConditions
            }
        })
        .max()
        .unwrap_or(Listed::No)
}

/// The requests of an operation, with each encryption context and each name of the key that it accepts.
fn requests(operation: &str, key: &Key) -> Vec<Value> {
    let names = [
        key.arn.clone(),
        format!("arn:aws:kms:{US}:{ACCOUNT}:{}", key.alias),
    ];
    let mut requests = Vec::new();
    match operation {
        "Encrypt" | "Decrypt" => {
            for (context, ciphertext) in contexts().into_iter().zip(&key.ciphertexts) {
                // A ciphertext can be a plaintext too.
                let member = if operation == "Encrypt" {
                    "Plaintext"
                } else {
                    "CiphertextBlob"
                };
                let request = |name| json!({"KeyId": name, "EncryptionContext": context, member: ciphertext});
                requests.extend(names.iter().map(request));
            }
        }
        "DescribeKey" => requests.extend(names.iter().map(|name| json!({ "KeyId": name }))),
        "CreateGrant" => {
            let grantee = format!("arn:aws:iam::{ACCOUNT}:root");
            requests.push(json!({"KeyId": key.arn, "GranteePrincipal": grantee, "Operations": ["Decrypt"], "DryRun": true}));
        }
        _ => requests.push(json!({ "KeyId": key.arn })),
    }
    requests
}
