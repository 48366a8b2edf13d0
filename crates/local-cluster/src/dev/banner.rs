//! What `kmsd dev` prints once it is ready. Scripts can evaluate the lines that start with `export`.

use super::Options;
use super::forwarder::Forwarder;
use crate::cluster::Cluster;
use anyhow::Context;
use std::io::Write;

/// The services of the HTTP listener. `AWS_ENDPOINT_URL` would also redirect S3 and every other service.
const SERVICES: [&str; 4] = ["KMS", "STS", "IAM", "CLOUDTRAIL"];

pub(super) fn print(
    cluster: &Cluster,
    options: &Options,
    forwarder: &Forwarder,
    kmip_lines: &str,
) -> anyhow::Result<()> {
    let first = cluster.regions().first().context("the cluster has no region")?;
    let url = |index, region| {
        forwarder
            .url(index)
            .or_else(|| cluster.http_endpoint(region))
            .unwrap_or_default()
    };
    let (id, secret) = match &options.access_key {
        Some(key) => (key.id.clone(), key.secret.clone()),
        None => generated_key(cluster)?,
    };

    let mut text = format!(
        "Concord KMS, for development only. Account {}.\n\n",
        options.account
    );
    for (index, region) in cluster.regions().iter().enumerate() {
        text += &format!("  {region:<16} {}\n", url(index, region));
    }
    text += "\n";

    for service in SERVICES {
        text += &format!("export AWS_ENDPOINT_URL_{service}={}\n", url(0, first));
    }
    text += &format!(
        "export AWS_REGION={first} AWS_DEFAULT_REGION={first}\n\
         export AWS_ACCESS_KEY_ID={id}\n\
         export AWS_SECRET_ACCESS_KEY={secret}\n\n\
         Web console: {} (sign in with the access key above)\n\
         Profiles for all regions: AWS_CONFIG_FILE={} AWS_SHARED_CREDENTIALS_FILE={}\n\
         gRPC and operator commands: kmsctl --config {}\n\n",
        cluster.console_url(first).unwrap_or_default(),
        cluster.aws_config().display(),
        cluster.aws_credentials().display(),
        cluster.kmsctl_config().display(),
    );

    if options.any_credentials {
        text += "Credentials of another form, such as test and test, work too.\n\n";
    }
    text += kmip_lines;
    text += &match options.folder {
        Some(_) => format!(
            "Ready. Keys are kept in {}. Press Ctrl-C to stop.\n",
            cluster.folder().display()
        ),
        None => "Ready. Press Ctrl-C to stop. All keys are then deleted; --folder keeps them.\n".to_owned(),
    };

    warn_if_exposed(options)?;
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// Warns on standard error if the listener for AWS clients is not on loopback.
fn warn_if_exposed(options: &Options) -> std::io::Result<()> {
    if let Some(address) = options.listen.filter(|address| !address.ip().is_loopback()) {
        writeln!(
            std::io::stderr(),
            "warning: {address} is reachable from other machines over unencrypted HTTP. Anyone on the network can \
             read plaintexts, and {} controls every key. Do not store real secrets.",
            if options.any_credentials {
                "also"
            } else {
                "anyone with the credentials below"
            }
        )?;
    }
    Ok(())
}

/// Reads the id and secret of the first profile in the cluster's credentials file.
fn generated_key(cluster: &Cluster) -> anyhow::Result<(String, String)> {
    let path = cluster.aws_credentials();
    let credentials = crate::files::read_text(&path)?;
    let value = |name: &str| {
        let mut settings = credentials.lines().filter_map(|line| line.split_once(" = "));
        let found = settings
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value.to_owned());
        found.with_context(|| format!("{} has no {name}", path.display()))
    };
    Ok((value("aws_access_key_id")?, value("aws_secret_access_key")?))
}
