//! Objects that keep the identifiers which another server gave them.

use super::absence::{SECOND, User};
use super::*;
use kms_kmip::requests::import;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_identifier_is_unique_in_its_scope_and_never_overwritten() -> anyhow::Result<()> {
    let cluster = start("kmip-identifiers", &[REGION, SECOND], 1).await?;
    let (user, neighbour) = (User::add(&cluster, "orders")?, User::add(&cluster, "stock")?);
    wait_for_coverage(&cluster).await?;
    let (client, remote) = (&mut user.connect(REGION).await?, &mut user.connect(SECOND).await?);
    let history = [
        ("State", Value::Enumeration(4)),
        ("Initial Date", Value::DateTime(5)),
        ("Compromise Occurrence Date", Value::DateTime(7)),
    ];
    let mut attributes = history
        .clone()
        .map(|(name, value)| attribute(name, value))
        .to_vec();
    attributes.push(name("master"));
    let request = |id: &str, byte| import(id, &register_key(&[byte; 32], &attributes));
    for client in [&mut *client, &mut *remote] {
        assert_eq!(client.add(request("150", 1)).await?, "150");
        refused(
            client,
            request("150", 2),
            Reason::ObjectAlreadyExists,
            "identifier",
        )
        .await?;
        assert_eq!(client.locate(&[]).await?, ["150"]);
        assert_eq!(client.get("150").await?, [1; 32]);
        for (name, value) in history.clone() {
            assert_eq!(values(client, "150", &[name]).await?, [value]);
        }
    }

    // The previous server may have allowed duplicate names, but a local key keeps its name and its id.
    remote.add(request("151", 3)).await?;
    let local = client.add(create(256, &[name("local")])).await?;
    refused(client, request(&local, 4), Reason::ObjectAlreadyExists, &local).await?;
    refused(
        client,
        import("152", &register_key(&[4; 32], &[name("local")])),
        Reason::ObjectAlreadyExists,
        &local,
    )
    .await?;
    for id in ["", "a\nb", &"9".repeat(257)] {
        refused(client, request(id, 5), Reason::InvalidField, "dentifier").await?;
    }

    remote.call(on("150", Destroy, [])).await?;
    refused(
        client,
        request("150", 1),
        Reason::ObjectAlreadyExists,
        "identifier",
    )
    .await?;
    cluster.kmsctl(&["--context", REGION, "kmip", "recover", "150"])?;
    let other = &mut neighbour.connect(REGION).await?;
    refused(other, on("150", Get, []), Reason::ItemNotFound, "").await?;
    other.add(request("150", 6)).await?;
    assert_eq!(
        [client.get("150").await?, other.get("150").await?],
        [[1; 32], [6; 32]]
    );
    let error = cluster.kmsctl(&["kmip", "show", "150"]).unwrap_err().to_string();
    assert!(error.contains("several objects"), "{error}");
    cluster.passed();
    Ok(())
}
