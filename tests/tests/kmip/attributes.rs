//! Searches by the attributes that clients set, which are indexed.

use super::*;
use kms_kmip::tag::Tag;

fn application(fields: &[(Tag, &str)]) -> Item {
    let fields = fields.iter().map(|(tag, text)| tag.text(*text));
    attribute(
        "Application Specific Information",
        Value::Structure(fields.collect()),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locate_follows_attributes_as_they_change() -> anyhow::Result<()> {
    const NAMESPACE: Tag = Tag(0x42_0003);
    const DATA: Tag = Tag(0x42_0002);
    let cluster = start("kmip-attributes", &[REGION], 1).await?;
    let (client, neighbour) = (
        &mut new_client(&cluster, "tapes").await?,
        &mut new_client(&cluster, "disks").await?,
    );
    let group = || text_attribute("Object Group", "daily");
    let barcode = |text: &str| text_attribute("x-barcode", text);
    let mut ids = Vec::new();
    for number in ["1", "2"] {
        let attributes = [
            group(),
            barcode(number),
            application(&[(NAMESPACE, "LIBRARY-LTO"), (DATA, number)]),
        ];
        ids.push(client.add(create(256, &attributes)).await?);
        neighbour.add(create(256, &attributes)).await?;
    }
    let all = client.locate(&[]).await?;
    assert_eq!(client.locate(&[group()]).await?, all);
    assert_eq!(client.locate(&[group(), barcode("2")]).await?, ids[1..]);
    assert_eq!(client.locate(&[application(&[])]).await?, all);
    assert_eq!(
        client
            .locate(&[application(&[(NAMESPACE, "LIBRARY-LTO")])])
            .await?,
        all
    );
    assert_eq!(
        client
            .locate(&[application(&[(DATA, "1"), (NAMESPACE, "LIBRARY-LTO")])])
            .await?,
        ids[..1]
    );
    assert!(
        client
            .locate(&[barcode("1"), application(&[(DATA, "2")])])
            .await?
            .is_empty()
    );

    client.call(on(&ids[0], ModifyAttribute, [barcode("3")])).await?;
    assert!(client.locate(&[barcode("1")]).await?.is_empty());
    assert_eq!(client.locate(&[barcode("3")]).await?, ids[..1]);
    client.call(on(&ids[1], Destroy, [])).await?;
    assert_eq!(client.locate(&[group()]).await?, ids[..1]);

    let node = &cluster.nodes()[0];
    cluster.stop(node)?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await?;
    let files = add_client(&cluster, "tapes", "librarian")?;
    assert_eq!(
        Client::connect(&cluster, node, &files)
            .await?
            .locate(&[barcode("3")])
            .await?,
        ids[..1]
    );
    cluster.passed();
    Ok(())
}
