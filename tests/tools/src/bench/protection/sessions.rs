//! Compares AssumeRole with Encrypt over HTTPS, in a site whose session tokens are also valid at its partner.

use crate::bench::http::plain::PlainLoad;
use crate::bench::http::run::encrypt_body;
use crate::bench::operations::CALLERS;
use crate::bench::report::{Figure, Threshold};
use crate::bench::rounds::{Rounds, Sample};
use crate::bench::run::Settings;
use crate::bench::tenants::{create_roles, role_arn};
use kms_harness::aws_client::signer;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Target};
use kms_harness::names::NodeName;

/// Measures both calls of an administrator on `node`, which must be in the account's home region.
pub(super) async fn measure(
    cluster: &Cluster,
    node: &NodeName,
    key_id: &str,
    settings: &Settings,
) -> anyhow::Result<[Figure; 2]> {
    let administrator = signer(cluster.create_administrator_at_home(ACCOUNT).await?);
    create_roles(cluster, node).await?;

    let port = cluster.port(node, Endpoint::Http);
    let target = Target::new(port, &cluster.client_ca(), b"http/1.1")?;
    let form = format!(
        "Action=AssumeRole&Version=2011-06-15&RoleArn={}&RoleSessionName=instance",
        role_arn(0)
    );
    let assume_role = Call::to_sts(port, &node.region, administrator.clone(), form);
    let encrypt = Call::as_caller(port, &node.region, administrator, "Encrypt", encrypt_body(key_id));

    let sample = async |call: &Call| {
        let request = call.sign()?.serialize();
        let load = PlainLoad {
            port,
            requests: Box::new(move || Ok(request.clone())),
            failure_marker: None,
        };
        let running = load.run_over(Some(target.clone()), CALLERS, settings.load);
        Sample::of(cluster, async { Ok(running.await?.0) }).await
    };
    let rounds = Rounds::alternate([&assume_role, &encrypt], settings, sample).await?;

    let (name, baseline) = ("AssumeRole", "Encrypt");
    Ok([
        rounds.rate(name, baseline),
        rounds.cost(name, baseline).ratio_must_be(Threshold::AtMost(2.5)),
    ])
}
