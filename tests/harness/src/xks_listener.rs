//! Turns a test cluster into an XKS proxy.

use crate::calls::{any_kms, create_key, kmsctl_json};
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::names::NodeName;
use crate::test_cluster::append_config;
use anyhow::Context;

/// The name of the proxy store that [`offer_new_key`] creates.
pub const STORE: &str = "outer";

/// A setting for nodes whose requests must not time out on a busy machine.
pub const PATIENT: &str = "quorum_ms_max = 5000";

/// A proxy store that offers one key and has one credential.
pub struct OfferedKey {
    /// The id of the key in the proxy's region, which is also its external key id.
    pub key_id: String,
    pub uri_path: String,
    pub access_key_id: String,
    pub secret: String,
}

/// The loopback port of a node's `[xks]` listener: the first one after its other listeners.
pub fn port(cluster: &Cluster, node: &NodeName) -> u16 {
    cluster.port(node, Endpoint::Http) + 1
}

/// Adds an `[xks]` section, followed by `settings`, to the configuration of a node that has not started yet. The
/// listener's certificate is valid for `localhost`, and `Cluster::client_ca` has issued it.
pub fn add_listener(cluster: &Cluster, node: &NodeName, settings: &str) -> anyhow::Result<()> {
    let (port, files) = (port(cluster, node), cluster.listener_files(node, "client"));
    let (certificate, key) = (
        std::path::absolute(files.certificate)?,
        std::path::absolute(files.key)?,
    );
    append_config(
        cluster,
        node,
        &format!(
            "[xks]\nlisten = \"127.0.0.1:{port}\"\ncertificate = {certificate:?}\nkey = {key:?}\n{settings}"
        ),
    )
}

/// Creates a key in `region`, and the store [`STORE`] that offers it to a KMS in `calling_region`.
pub async fn offer_new_key(
    cluster: &Cluster,
    region: &str,
    calling_region: &str,
) -> anyhow::Result<OfferedKey> {
    let key_id = create_key(&mut any_kms(cluster, region)?, false).await?;
    kmsctl_json(
        cluster,
        region,
        &[
            "xks",
            "create",
            STORE,
            "--account",
            ACCOUNT,
            "--aws-region",
            calling_region,
        ],
    )?;
    kmsctl_json(cluster, region, &["xks", "offer", STORE, &key_id])?;
    let file = kmsctl_json(cluster, region, &["xks", "add-credential", STORE, "--out", "-"])?;
    let text = |pointer| {
        file.pointer(pointer)
            .and_then(|value| value.as_str())
            .map(str::to_owned)
            .context(pointer)
    };
    Ok(OfferedKey {
        key_id,
        uri_path: text("/XksProxyUriPath")?,
        access_key_id: text("/XksProxyAuthenticationCredential/AccessKeyId")?,
        secret: text("/XksProxyAuthenticationCredential/RawSecretAccessKey")?,
    })
}
