//! The audit trail: nothing is answered without a record, and nothing can be taken out of the records unseen.

mod former_nodes;
mod key_history;
mod lost_records;

use crate::operating::logging::gauge;
use crate::region::clocks::move_clock;
use crate::region::replacement::copy_folder;
use crate::security::hostile_http;
use crate::support::{CALL, any_kms, create_key, encrypt, status};
use anyhow::Context;
use kms_proto::kms::v1::{DescribeKeyRequest, EncryptRequest, UpdateKeyDescriptionRequest};
use kms_tests::block_device::{BlockDevice, Filler, available};
use kms_tests::client::{Kms, exception};
use kms_tests::cluster::{Cluster, Endpoint};
use kms_tests::ledger::{decrypt, within};
use kms_tests::names::NodeName;
use kms_tests::programs;
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::{TestCluster, rounds};
use kms_tests::wait::until;
use kms_trail::{CALL as OUTCOME, Event, INTENT, Verifier};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::Status;

const REGION: &str = "us-east-1";
const PROMISE: &str = "audit trail";
const SOON: Duration = Duration::from_secs(30);

/// Callers who remember which of their calls were answered, by request id, and whether each was a change.
pub(crate) struct Callers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<BTreeMap<String, bool>>,
}

impl Callers {
    pub(crate) fn start(clients: &[Kms], key_id: &str, count: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for caller in 0..count {
            let (mut kms, stop) = (clients[caller % clients.len()].clone(), Arc::clone(&stop));
            let key_id = key_id.to_owned();
            tasks.spawn(async move {
                let mut answered = BTreeMap::new();
                for call in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let id = format!("{caller}-{call}");
                    let is_change = call % 3 == 0;
                    match one_call(&mut kms, &key_id, &id, call).await {
                        // What comes from the connection alone was answered by nobody.
                        // Who is told that nothing can be written has no record, and nobody else.
                        Err(status)
                            if exception(&status).is_empty()
                                || status.message().contains("the audit trail") =>
                        {
                            tokio::time::sleep(Duration::from_millis(20)).await;
                        }
                        _ => drop(answered.insert(id, is_change)),
                    }
                }
                answered
            });
        }
        Self { stop, tasks }
    }

    pub(crate) async fn end(mut self) -> anyhow::Result<BTreeMap<String, bool>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = BTreeMap::new();
        while let Some(answered) = self.tasks.join_next().await {
            all.extend(answered?);
        }
        Ok(all)
    }
}

/// A change, a use, and a call that is refused, in turn.
async fn one_call(kms: &mut Kms, key_id: &str, id: &str, call: u64) -> Result<(), Status> {
    fn named<T>(message: T, id: &str) -> tonic::Request<T> {
        let mut request = within(message, CALL);
        let id = id.parse().expect("an id is ASCII");
        request.metadata_mut().insert("amz-sdk-invocation-id", id);
        request
    }
    let key_id = key_id.to_owned();
    match call % 3 {
        0 => {
            let description = call.to_string();
            let request = UpdateKeyDescriptionRequest { key_id, description };
            kms.update_key_description(named(request, id)).await.map(drop)
        }
        1 => {
            let request = EncryptRequest {
                key_id,
                plaintext: b"audited".to_vec(),
                ..Default::default()
            };
            kms.encrypt(named(request, id)).await.map(drop)
        }
        _ => {
            let request = DescribeKeyRequest {
                key_id: "alias/nobody".to_owned(),
                ..Default::default()
            };
            kms.describe_key(named(request, id)).await.map(drop)
        }
    }
}

/// Saves all trails of the region, which `kmsctl` verifies meanwhile, and reads them.
pub(crate) fn export(cluster: &Cluster, name: &str, options: &[&str]) -> anyhow::Result<Vec<Event<'static>>> {
    let out = cluster.folder().join(name).display().to_string();
    cluster.kmsctl(&[&["--context", REGION, "audit", "export", "--out", &out], options].concat())?;
    let text = fs::read_to_string(out)?;
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Exports all trails, and verifies the file without the region.
fn events(cluster: &Cluster, name: &str) -> anyhow::Result<Vec<Event<'static>>> {
    let events = export(cluster, name, &[])?;
    let out = cluster.folder().join(name).display().to_string();
    // As an auditor does who has the file and nothing else.
    let verified = |more: &[&str]| {
        let mut kmsctl = std::process::Command::new(&cluster.binaries().kmsctl);
        kmsctl
            .args(["--config", "/nowhere", "audit", "verify", &out])
            .args(more)
            .output()
            .map(|done| done.status.code())
    };
    assert_eq!(
        (verified(&[])?, verified(&["--signed-by", "00"])?),
        (Some(0), Some(8))
    );
    Ok(events)
}

/// Whether each answered call has one record, and each change its intent.
pub(crate) fn complete(events: &[Event<'_>], answered: &BTreeMap<String, bool>) -> anyhow::Result<()> {
    let mut kinds: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    let (mut intents, mut outcomes) = (BTreeMap::new(), BTreeMap::new());
    for event in events {
        let counted = kinds
            .entry(event.request_id.as_deref().unwrap_or_default())
            .or_default();
        match &*event.event_type {
            OUTCOME => {
                counted.0 += 1;
                *outcomes.entry(&*event.event_id).or_insert(0) += 1;
            }
            INTENT => {
                counted.1 += 1;
                intents.insert(&*event.event_id, event);
            }
            _ => {}
        }
    }
    for (id, is_change) in answered {
        let found = kinds.get(id.as_str()).copied().unwrap_or_default();
        let expected = (1, usize::from(*is_change));
        anyhow::ensure!(
            found == expected,
            "{id} has {found:?} records and intents, not {expected:?}"
        );
    }
    for (id, intent) in intents {
        let count = outcomes.get(id).copied().unwrap_or(0);
        anyhow::ensure!(count == 1, "a change has {count} outcomes: {intent:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_answered_call_has_one_record_and_every_change_its_intent_whatever_dies() -> anyhow::Result<()>
{
    let cluster = TestCluster::start("audit_complete", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let clients: Vec<Kms> = nodes
        .iter()
        .map(|node| cluster.kms(node))
        .collect::<anyhow::Result<_>>()?;
    let key_id = create_key(&mut clients[0].clone(), false).await?;
    let callers = Callers::start(&clients, &key_id, 9);
    for round in 0..rounds(3, 30) {
        tokio::time::sleep(Duration::from_millis(700)).await;
        let node = &nodes[round % nodes.len()];
        cluster.kill(node)?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.start(node)?;
        cluster.region_ready(REGION).await?;
    }
    // Callers who leave at any moment, also while the intent is being written.
    for wait_us in (0..20_000).step_by(200) {
        let (mut kms, id) = (clients[0].clone(), format!("left-{wait_us}"));
        drop(
            tokio::time::timeout(
                Duration::from_micros(wait_us),
                one_call(&mut kms, &key_id, &id, 0),
            )
            .await,
        );
    }
    let answered = callers.end().await?;
    anyhow::ensure!(
        answered.len() > 100,
        "only {} calls were answered",
        answered.len()
    );
    complete(&events(&cluster, "all.jsonl")?, &answered)?;
    figure(
        PROMISE,
        &format!("{} answered calls, each with its record", answered.len()),
    );
    cluster.passed();
    Ok(())
}

/// Returns the records that `kmsctl audit search` finds, newest first.
fn search(cluster: &Cluster, region: &str, options: &[&str]) -> anyhow::Result<Vec<serde_json::Value>> {
    let lines = cluster.kmsctl(&[&["--context", region, "audit", "search", "--lines"], options].concat())?;
    lines
        .lines()
        .map(|line| Ok(serde_json::from_str(line)?))
        .collect()
}

/// What `kmsctl audit verify` finds wrong.
fn findings(cluster: &Cluster) -> anyhow::Result<String> {
    match cluster.kmsctl(&["--context", REGION, "audit", "verify"]) {
        Ok(_) => Ok(String::new()),
        Err(error) => Ok(format!("{error:#}")),
    }
}

/// Stops a node, does something to its trail, and starts it again.
async fn damaged(
    cluster: &TestCluster,
    node: &NodeName,
    damage: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    cluster.stop(node)?;
    damage(&cluster.node(node).data().join("audit"))?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await?;
    findings(cluster)
}

fn only_segment(folder: &Path) -> anyhow::Result<std::path::PathBuf> {
    let files = folder.read_dir()?.map(|entry| Ok(entry?.path()));
    let files: Vec<_> = files.collect::<anyhow::Result<_>>()?;
    let segment = files
        .into_iter()
        .find(|path| path.extension().is_some_and(|kind| kind == "jsonl"));
    segment.context("there is no segment")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_done_to_a_trail_while_its_node_is_down_is_found_and_named() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_damage", &[REGION], 3).await?;
    let node = cluster.nodes_of(REGION)[1].clone();
    let mut kms = cluster.kms(&node)?;
    let key_id = create_key(&mut kms, false).await?;
    for _ in 0..20 {
        encrypt(&mut kms, &key_id, b"audited").await?;
    }
    cluster.kmsctl(&["keys", "disable", &key_id])?;
    let all = events(&cluster, "whole.jsonl")?;
    // An outcome that is not known is a copy of its intent, and has to be found by the key.
    let intent = all
        .iter()
        .find(|event| event.event_type == INTENT && event.event_name == "DisableKey");
    assert!(intent.unwrap().resources[0].arn.ends_with(&key_id));
    anyhow::ensure!(findings(&cluster)?.is_empty(), "a whole trail is called damaged");
    until("the others to have seen the trail", SOON, || async {
        let first = cluster.node(&cluster.nodes_of(REGION)[0]).data().join("audit");
        let seen = fs::read_to_string(only_segment(&first)?)?;
        anyhow::ensure!(
            seen.contains("\"seen\":[{\"region\":\"us-east-1\",\"node\":2"),
            "not yet"
        );
        Ok(())
    })
    .await?;
    let edited = damaged(&cluster, &node, |folder| {
        let path = only_segment(folder)?;
        let text = fs::read_to_string(&path)?;
        Ok(fs::write(
            path,
            text.replacen("\"eventName\":\"Encrypt\"", "\"eventName\":\"Decrypt\"", 1),
        )?)
    });
    let edited = edited.await?;
    anyhow::ensure!(
        edited.contains("us-east-1/2, line ") && edited.contains("the line before it was changed"),
        "{edited}"
    );
    // What a thief of the disk, or somebody who puts back a backup of it, would do.
    let cut = damaged(&cluster, &node, |folder| {
        let path = only_segment(folder)?;
        let text = fs::read_to_string(&path)?;
        let kept: Vec<&str> = text.lines().take(10).collect();
        Ok(fs::write(path, kept.join("\n") + "\n")?)
    });
    let cut = cut.await?;
    anyhow::ensure!(
        cut.contains("us-east-1/2, line ") && cut.contains("lines 11 to "),
        "{cut}"
    );
    let lost = damaged(&cluster, &node, |folder| Ok(fs::remove_dir_all(folder)?)).await?;
    anyhow::ensure!(
        lost.contains("lines 1 to ") && lost.contains("are missing"),
        "{lost}"
    );
    // A disk that is gone for good, with its node.
    cluster.kill(&node)?;
    until("the other trails to be read", SOON, || async {
        cluster.kmsctl(&["--context", REGION, "audit", "verify", "--without", "us-east-1/2"])
    })
    .await?;
    cluster.kmsctl(&["--context", REGION, "region", "remove-node", "2", "--yes"])?;
    until("the missing trail to be named", SOON, || async {
        let gone = findings(&cluster)?;
        anyhow::ensure!(
            gone.contains("exit status: 3") && gone.contains("lost with its disk: us-east-1/2"),
            "{gone}"
        );
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_region_shows_that_all_disks_were_put_back() -> anyhow::Result<()> {
    const WITNESS: &str = "eu-west-1";
    let cluster = TestCluster::start("witness", &[REGION, WITNESS], 1).await?;
    let verify = || cluster.kmsctl(&["--context", REGION, "audit", "verify", "--witness", WITNESS]);
    let node = NodeName::new(REGION, 1);
    let data = cluster.node(&node).data();
    let copy = data.with_extension("old");
    damaged(&cluster, &node, |_| copy_folder(&data, &copy)).await?;
    until("the witness to have seen something", SOON, || async { verify() }).await?;
    let own = cluster.kmsctl(&["--context", REGION, "audit", "verify", "--witness", REGION]);
    assert!(own.unwrap_err().to_string().contains("choose another region"));
    let copied = fs::read_to_string(only_segment(&copy.join("audit"))?)?
        .lines()
        .count() as u64;
    until(
        "the witness to have seen more than the copy has",
        SOON,
        || async {
            let folder = cluster.node(&NodeName::new(WITNESS, 1)).data().join("audit");
            let mut verifier = Verifier::new();
            let lines = fs::read_to_string(only_segment(&folder)?)?;
            lines.lines().for_each(|line| verifier.line(line.as_bytes()));
            anyhow::ensure!(verifier.seen_up_to(REGION, 1) > copied, "not yet");
            Ok(())
        },
    )
    .await?;
    let put_back = |_: &Path| Ok(fs::remove_dir_all(&data).and_then(|()| fs::rename(&copy, &data))?);
    assert_eq!(damaged(&cluster, &node, put_back).await?, "");
    let found = verify().unwrap_err().to_string();
    assert!(
        found.contains("us-east-1/1, line ") && found.contains("eu-west-1/1 has seen"),
        "{found}"
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_a_time_when_the_clock_was_ahead_are_found_once_it_is_right() -> anyhow::Result<()> {
    let cluster = TestCluster::start("ahead", &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    damaged(&cluster, &node, |_| move_clock(&cluster, &node, 7 * 86_400_000)).await?;
    encrypt(&mut cluster.kms(&node)?, &key, b"x").await?;
    damaged(&cluster, &node, |_| move_clock(&cluster, &node, 0)).await?;
    let found = cluster.kmsctl(&["audit", "search", "--event", "Encrypt"])?;
    assert!(found.contains(&key), "{found}");
    cluster.passed();
    Ok(())
}

/// A plan for one node whose trail has a disk of its own.
fn give_own_disk(cluster: &Cluster, node: &NodeName, folder: &Path) -> anyhow::Result<()> {
    let mut config = fs::OpenOptions::new()
        .append(true)
        .open(cluster.node(node).config())?;
    write!(
        config,
        "\n[audit]\nfolder = {folder:?}\nsize_max_mib = 64\nreserve_mib = 1\n"
    )?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_room_for_records_nothing_is_answered_and_service_resumes_by_itself() -> anyhow::Result<()> {
    if !available() {
        skipped(PROMISE, "full disks need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("audit_full", &[REGION], 1, |_| ()).await?;
    let node = cluster.nodes_of(REGION)[0].clone();
    let folder = cluster.folder().join("trail");
    let device = BlockDevice::make_of(16, cluster.folder().join("trail.ext4"), folder.clone())?;
    give_own_disk(&cluster, &node, &folder)?;
    cluster.bring_up().await?;
    let outcome = fill_and_fail(&cluster, &node, &folder).await;
    cluster.kill_all(&cluster.nodes())?;
    drop(device);
    outcome?;
    cluster.passed();
    Ok(())
}

async fn fill_and_fail(cluster: &Cluster, node: &NodeName, folder: &Path) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    let callers = Callers::start(std::slice::from_ref(&kms), &key_id, 3);
    let refused = async |what: &str| {
        until(what, SOON, || async {
            let refused = encrypt(&mut any_kms(cluster, REGION)?, &key_id, b"x").await;
            let refused = refused.err().context("it is answered")?.to_string();
            anyhow::ensure!(refused.contains("the audit trail cannot be written"), "{refused}");
            // An operator sees why, although nothing can be put on record.
            let status = status(cluster, node).await?;
            let reason = status
                .not_serving_reason
                .context("the node says that it serves")?;
            anyhow::ensure!(reason.contains("the audit trail cannot be written"), "{reason}");
            anyhow::ensure!(
                gauge(cluster, node, "kms_audit_refuses_calls")? == 1.0,
                "no alert would fire"
            );
            Ok(())
        })
        .await
    };
    let answered_again = async |what: &str| {
        until(what, SOON, || async {
            encrypt(&mut any_kms(cluster, REGION)?, &key_id, b"x").await?;
            let status = status(cluster, node).await?;
            anyhow::ensure!(
                status.not_serving_reason.is_none(),
                "{:?}",
                status.not_serving_reason
            );
            Ok(())
        })
        .await
    };
    let filler = Filler::start(folder)?;
    refused("calls to be refused for want of room").await?;
    drop(filler);
    answered_again("calls to be answered when there is room").await?;
    let fault = folder.join("fault-sync");
    fs::write(&fault, "")?;
    refused("calls to be refused by a disk that fails").await?;
    fs::remove_file(&fault)?;
    answered_again("calls to be answered when the disk does not fail").await?;
    let answered = callers.end().await?;
    let events = events(cluster, "full.jsonl")?;
    complete(&events, &answered)?;
    figure(
        PROMISE,
        &format!("{} calls answered beside a full and failing disk", answered.len()),
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_account_looks_up_its_own_events_through_an_unmodified_client() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_lookup", &[REGION], 3).await?;
    cluster.make_aws_profiles().await?;
    let nodes = cluster.nodes_of(REGION);
    let endpoints: Vec<String> = nodes
        .iter()
        .map(|node| cluster.address(node, Endpoint::Http))
        .collect();
    let run = async |step: &str, endpoints: &[String]| {
        let arguments = [&[step.to_owned(), REGION.to_owned()], endpoints].concat();
        hostile_http::run(&cluster, "audit_calls.py", &arguments, Duration::from_secs(120)).await
    };
    let Some(kept) = run("all", &endpoints).await? else {
        skipped(PROMISE, "no Python is named");
        return Ok(());
    };
    cluster.kill(&nodes[2])?;
    let without = run("without", &endpoints[..2]).await?.unwrap_or_default();
    figure(
        PROMISE,
        &format!("{} promises kept", kept.lines().count() + without.lines().count()),
    );
    cluster.passed();
    Ok(())
}

/// The first block of a language below "To a SIEM" on the page for auditors.
fn example(language: &str) -> anyhow::Result<&'static str> {
    let (_, section) = include_str!("../../docs/operations/audit.md")
        .split_once("## To a SIEM")
        .context("no such section")?;
    let (_, block) = section
        .split_once(&format!("```{language}\n"))
        .context("no such block")?;
    Ok(block.split("```").next().unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_examples_for_auditors_run_as_they_are_printed() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_examples", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key_id = create_key(&mut kms, false).await?;
    // A record that is longer than shippers expect.
    let description = "\u{1f511}".repeat(8_192);
    kms.update_key_description(UpdateKeyDescriptionRequest {
        key_id: key_id.clone(),
        description,
    })
    .await?;
    let ciphertext = encrypt(&mut kms, &key_id, b"audited").await?;
    for _ in 0..3 {
        decrypt(&mut kms, &ciphertext).await?;
    }
    let is_there = |program: &str| {
        let found = std::process::Command::new(program).arg("--version").output();
        found
            .inspect_err(|_| {
                skipped(
                    PROMISE,
                    &format!("the example for {program}: it is not installed"),
                )
            })
            .is_ok()
    };
    if is_there("jq") {
        let query = example("sh")?.replacen("kmsctl", &cluster.binaries().kmsctl.to_string_lossy(), 1);
        let mut shell = programs::command("bash");
        shell
            .args(["-euo", "pipefail", "-c", &query])
            .env("KMSCTL_CONFIG", cluster.kmsctl_config());
        let counted = programs::run("the query", &mut shell, SOON).await?.output;
        assert_eq!(counted.trim(), "3 arn:aws:iam::111122223333:user/administrator");
    }
    if is_there("fluent-bit") {
        let (data, here) = (cluster.node(&cluster.nodes()[0]).data(), cluster.folder());
        let config = example("ini")?
            .replace("/var/lib/kmsd", &data.to_string_lossy())
            .replace("/var/lib/fluent-bit", &here.to_string_lossy())
            .replace("/var/log/siem", &here.to_string_lossy());
        fs::write(here.join("fluent-bit.conf"), config)?;
        let _shipper = programs::command("fluent-bit")
            .arg("-qc")
            .arg(here.join("fluent-bit.conf"))
            .spawn()?;
        let written = fs::read_to_string(only_segment(&data.join("audit"))?)?;
        until("every line to be shipped as it is", SOON, || async {
            anyhow::ensure!(
                fs::read_to_string(here.join("kms.jsonl"))?.starts_with(&written),
                "not yet"
            );
            Ok(())
        })
        .await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_shows_each_call_once_and_in_its_order() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_tail", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let file = cluster.folder().join("tail.jsonl");
    let _tail = programs::command(&cluster.binaries().kmsctl)
        .args([
            "audit",
            "tail",
            "--lines",
            "--event",
            "CreateKey",
            "--since",
            "1h",
        ])
        .env("KMSCTL_CONFIG", cluster.kmsctl_config())
        .stdout(fs::File::create(&file)?)
        .spawn()?;
    let mut made = Vec::new();
    for _ in 0..3 {
        made.extend([
            create_key(&mut kms, false).await?,
            create_key(&mut kms, false).await?,
        ]);
        until("the new calls to be shown", SOON, || async {
            let shown = fs::read_to_string(&file)?;
            let is_in_order = shown.lines().zip(&made).all(|(line, key)| line.contains(key));
            anyhow::ensure!(shown.lines().count() == made.len() && is_in_order, "{shown}");
            Ok(())
        })
        .await?;
    }
    cluster.passed();
    Ok(())
}
