//! Managing both kinds of key store with `kmsctl`, AWS clients and Terraform, and after a restore.

mod clients;
mod kmsctl;
mod restore;

use anyhow::Context;
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::cluster::ACCOUNT;
use kms_harness::faults::move_clock;
use kms_harness::hsm_region::{HsmRegion, REGION};
use kms_harness::softhsm::{CLUSTER_ID, PIN, to_toml};
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, PATH, SECRET, TestProxy};
use serde_json::{Value, json};
use std::cell::Cell;
use std::fs;

/// Two clusters with the trust anchor of [`CLUSTER_ID`], and one with another. Their tokens do not exist.
const RELATED: [&str; 2] = ["cluster-relatedfirst", "cluster-relatedsecond"];
const UNRELATED: &str = "cluster-anotheranchor";

const DAY_MS: i64 = 86_400_000;

/// A running region of one node with two HSMs and a proxy, but no key store.
struct Scene {
    region: HsmRegion,
    proxy: TestProxy,
    /// The node's settings for the HSMs and the proxy.
    config: String,
}

impl Scene {
    /// Returns `None` after reporting a skip if SoftHSM is not installed.
    async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(region) = HsmRegion::make(test, 1, |_| ()).await? else {
            return Ok(None);
        };
        let proxy = TestProxy::start(region.cluster.folder(), "xks.test").await?;
        let mut config = proxy.configuration();
        for id in RELATED.into_iter().chain([UNRELATED]) {
            let mut cluster = region.hsms.config(&[ACCOUNT]);
            cluster.id = id.to_owned();
            for member in &mut cluster.members {
                member.token_label = format!("{id}-{}", member.name);
            }
            if id == UNRELATED {
                cluster.trust_anchor = region.cluster.client_ca();
            }
            config += &to_toml(&cluster);
        }
        region.append_config(&config)?;
        config += &region.hsms.config_toml(&[ACCOUNT]);
        region.cluster.bring_up().await?;
        Ok(Some(Self {
            region,
            proxy,
            config,
        }))
    }

    /// Writes a file into the cluster's folder and returns its path.
    fn file(&self, name: &str, content: &str) -> anyhow::Result<String> {
        let path = self.region.cluster.folder().join(name);
        fs::write(&path, content)?;
        Ok(path.display().to_string())
    }

    /// Runs `kmsctl` and parses its output.
    fn kmsctl(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        kmsctl_json(&self.region.cluster, REGION, arguments)
    }

    /// Runs `kmsctl` until it succeeds. A busy machine can miss a proxy's 250 ms, and the second HSM may still
    /// be starting just after a key store has connected.
    async fn succeed(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        until(&format!("kmsctl {arguments:?}"), SETTLED, || async {
            self.kmsctl(arguments)
        })
        .await
    }

    /// Returns the error of a `kmsctl` command that must fail with this exit status.
    #[track_caller]
    fn refusal(&self, status: u8, arguments: &[&str]) -> String {
        let error = self.region.cluster.kmsctl(arguments).unwrap_err().to_string();
        assert!(error.contains(&format!("exit status: {status})")), "{error}");
        error
    }

    /// Connects a key store, and tries again if the proxy was too slow.
    async fn connect(&self, store: &str) -> anyhow::Result<()> {
        loop {
            match self.kmsctl(&["key-stores", "connect", store, "--yes"]) {
                Err(error) if error.to_string().contains("XKS_PROXY_TIMED_OUT") => {
                    self.kmsctl(&["key-stores", "disconnect", store])?;
                }
                connected => return connected.map(|store| assert_eq!(store["ConnectionState"], "CONNECTED")),
            }
        }
    }

    /// Creates the HSM key store `vault` with this password, and the external key store `outer`.
    async fn create_stores(&self, password: &str) -> anyhow::Result<()> {
        let anchor = self.file("anchor.pem", &self.region.hsms.trust_anchor())?;
        let password = self.file("password", &format!("{password}\r\n"))?;
        let hsm = [
            "--hsm-cluster",
            CLUSTER_ID,
            "--trust-anchor",
            &anchor,
            "--password-file",
            &password,
        ];
        self.kmsctl(&[&["key-stores", "create", "vault"][..], &hsm].concat())?;
        let credential = json!({ "AccessKeyId": ACCESS_KEY_ID, "RawSecretAccessKey": SECRET });
        let config = json!({ "XksProxyUriPath": PATH, "XksProxyAuthenticationCredential": credential });
        let config = self.file("proxy.json", &config.to_string())?;
        let uri = self.proxy.uri();
        self.succeed(&[
            "key-stores",
            "create",
            "outer",
            "--proxy",
            &uri,
            "--proxy-config",
            &config,
        ])
        .await?;
        Ok(())
    }

    /// Creates a key with these options of `kmsctl keys create`, and returns its id.
    async fn create_key(&self, options: &[&str]) -> anyhow::Result<String> {
        let created = self
            .succeed(&[&["keys", "create", "--custom-key-store-id"], options].concat())
            .await?;
        Ok(created["KeyMetadata"]["KeyId"]
            .as_str()
            .context("no key id")?
            .to_owned())
    }

    /// Moves the node's clock until no key is pending deletion. It moves repeatedly, because a waiting period
    /// starts at the first pulse, which may come after the first move.
    async fn end_waiting_periods(&self) -> anyhow::Result<()> {
        let (cluster, days) = (&self.region.cluster, Cell::new(0));
        until("the keys to be deleted", SETTLED, || async {
            days.set(days.get() + 1);
            move_clock(cluster, &cluster.nodes()[0], days.get() * DAY_MS / 4)?;
            let keys = self.kmsctl(&["keys", "list", "--details"])?.to_string();
            anyhow::ensure!(!keys.contains("PendingDeletion"), "{keys}");
            Ok(())
        })
        .await
    }

    /// Writes the settings that the client programs and Terraform read, and returns the file's path.
    fn settings_file(&self) -> anyhow::Result<String> {
        let settings = json!({
            "region": REGION,
            "endpoint": self.region.cluster.http_endpoint(REGION),
            "principal": format!("arn:aws:iam::{ACCOUNT}:root"),
            "cluster": CLUSTER_ID,
            "related_cluster": RELATED[0],
            "second_related_cluster": RELATED[1],
            "unrelated_cluster": UNRELATED,
            "trust_anchor": self.region.hsms.trust_anchor(),
            "password": PIN,
            "proxy": self.proxy.uri(),
            "access_key_id": ACCESS_KEY_ID,
            "secret": SECRET,
            "fault_file": self.region.cluster.folder().join("proxy-fault"),
        });
        self.file("settings.json", &settings.to_string())
    }
}
