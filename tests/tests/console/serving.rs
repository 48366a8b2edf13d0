//! How `kmsd` serves the console's files. These tests need no browser.

use anyhow::Context;
use kms_harness::cluster::Endpoint;
use kms_harness::names::NodeName;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, binaries};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const ASSETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/console/assets");
const TRANSFER_BYTES_MAX: usize = 230_000;
const WITHIN: Duration = Duration::from_secs(60);

struct Response {
    status: u16,
    /// The status line and the headers, in lower case.
    head: String,
    body: Vec<u8>,
}

/// Sends `request`, which is a method and a path, to a port of this machine.
async fn send(port: u16, request: &str, host: &str, header: &str) -> anyhow::Result<Response> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let text = format!("{request} HTTP/1.1\r\nhost: {host}\r\n{header}\r\nconnection: close\r\n\r\n");
    stream.write_all(text.as_bytes()).await?;
    let mut bytes = Vec::new();
    tokio::time::timeout(WITHIN, stream.read_to_end(&mut bytes)).await??;
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n");
    let body = bytes.split_off(end.context("the response has no head")? + 4);
    let head = String::from_utf8(bytes)?.to_lowercase();
    let status = head.split(' ').nth(1).context("no status")?.parse()?;
    Ok(Response { status, head, body })
}

/// Starts `kmsd dev`, and returns it with the console's address that it prints.
async fn start_dev(ports: &PortBlock, folder: &Path, arguments: &[&str]) -> anyhow::Result<(Child, String)> {
    let mut child = Command::new(binaries()?.kmsd)
        .args(["dev", "--port-base", &ports.base().to_string(), "--folder"])
        .arg(folder)
        .args(arguments)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no standard output")?).lines();
    while let Some(line) = tokio::time::timeout(WITHIN, lines.next_line()).await?? {
        if let Some(rest) = line.strip_prefix("Web console: ") {
            let (url, advice) = rest.split_once(' ').context("no advice on signing in")?;
            assert!(advice.contains("sign in"), "{line}");
            return Ok((child, url.to_owned()));
        }
    }
    anyhow::bail!("kmsd dev printed no console address")
}

/// Lists the files below a folder of the assets, by their paths in a URL.
fn asset_paths(folder: &str) -> anyhow::Result<Vec<String>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(Path::new(ASSETS).join(folder))? {
        let entry = entry?;
        let path = format!("{folder}/{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            paths.extend(asset_paths(&path)?)
        } else {
            paths.push(path.replace("account/index.html", ""))
        }
    }
    Ok(paths)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_serves_a_small_console_only_to_its_own_origin() -> anyhow::Result<()> {
    let (ports, mut scratch) = (PortBlock::take()?, Scratch::new("console-serving")?);
    let (port, folder) = (ports.base() + 50, scratch.path().join("dev"));
    let own = format!("127.0.0.1:{port}");
    let (mut dev, url) = start_dev(&ports, &folder, &["--listen", &own]).await?;
    assert_eq!(url, format!("http://{own}/console/"));

    let html = "accept: text/html";
    let (alias, foreign) = (format!("localhost:{port}"), format!("other.example:{port}"));
    let own_origin = format!("origin: http://{own}");
    for (request, host, header, status) in [
        ("GET /console/", own.as_str(), html, 200),
        ("GET /console/", &alias, html, 200),
        ("GET /console/account/main.js", &own, &own_origin, 200),
        ("GET /console", &own, html, 302),
        ("GET /", &own, html, 302),
        ("GET /console/", &foreign, html, 403),
        // A container can be published under any port, and has the name of its Compose service.
        ("GET /console/", "127.0.0.1", html, 200),
        ("GET /console/", "[::1]:8080", html, 200),
        ("GET /console/", "kms.localhost", html, 200),
        ("GET /console/", "kms:4599", "origin: http://kms:4599", 200),
        (
            "GET /console/",
            "localhost:81",
            "origin: http://localhost:81",
            200,
        ),
        (
            "GET /console/",
            "localhost:81",
            "origin: http://localhost:82",
            403,
        ),
        ("GET /console/", "localhost.example", html, 403),
        ("GET /console/", "[2001:db8::1]", html, 403),
        ("GET /console/config.json", &foreign, html, 403),
        (
            "GET /console/config.json",
            &own,
            "origin: https://other.example",
            403,
        ),
        ("GET /console/config.json", &own, "origin: null", 403),
        ("POST /console/", &own, html, 405),
        ("GET /console/operator/main.js", &own, html, 404),
        ("GET /console/shared/../../Cargo.toml", &own, html, 404),
    ] {
        let Response {
            status: found, head, ..
        } = send(port, request, host, header).await?;
        assert_eq!(found, status, "{request} for {host} with {header}");
        for expected in [
            "default-src 'none'",
            "frame-ancestors 'none'",
            "no-store",
            "nosniff",
            "no-referrer",
        ] {
            assert!(head.contains(expected), "{request} lacks {expected}: {head}");
        }
    }
    let preflight = send(port, "OPTIONS /", &own, "origin: https://other.example").await?;
    assert!(!preflight.head.contains("access-control"), "{}", preflight.head);
    let settings = send(port, "GET /console/config.json", &own, html).await?.body;
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(&settings)?,
        serde_json::json!({ "region": "us-east-1", "otherRegions": {}, "singleSignOn": null })
    );

    let (paths, mut transferred) = ([asset_paths("account")?, asset_paths("shared")?].concat(), 0);
    for path in &paths {
        let response = send(
            port,
            &format!("GET /console/{path}"),
            &own,
            "accept-encoding: gzip, br",
        )
        .await?;
        assert_eq!(response.status, 200, "{path}");
        transferred += response.head.len() + response.body.len();
    }
    figure(
        "console size",
        &format!("all {} files take {transferred} bytes, with headers", paths.len()),
    );
    assert!(transferred < TRANSFER_BYTES_MAX, "{transferred} bytes");

    // The same data is served at another address, with pages from a folder that can be edited meanwhile.
    dev.kill().await?;
    let pages = scratch.path().join("pages");
    std::fs::create_dir_all(pages.join("account"))?;
    std::fs::write(pages.join("account/index.html"), "first")?;
    let arguments = ["--console-folder", &pages.display().to_string()];
    let (mut dev, url) = start_dev(&ports, &folder, &arguments).await?;
    let port = ports.base() + 15;
    let own = format!("127.0.0.1:{port}");
    assert_eq!(url, format!("http://{own}/console/"));
    assert_eq!(send(port, "GET /console/", &own, html).await?.body, b"first");
    std::fs::write(pages.join("account/index.html"), "second")?;
    assert_eq!(send(port, "GET /console/", &own, html).await?.body, b"second");
    let id = i32::try_from(dev.id().context("kmsd dev has exited")?)?;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(id), nix::sys::signal::Signal::SIGTERM)?;
    dev.wait().await?;
    scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_is_off_by_default_and_bad_settings_are_named() -> anyhow::Result<()> {
    let cluster = TestCluster::start("console-off", &["us-east-1"], 1).await?;
    let node = NodeName::new("us-east-1", 1);
    let port = cluster.port(&node, Endpoint::Http);
    let response = send(
        port,
        "GET /console/",
        &format!("127.0.0.1:{port}"),
        "accept: text/html",
    )
    .await?;
    assert_eq!(response.status, 404);

    let valid = std::fs::read_to_string(cluster.node(&node).config())?;
    let path = cluster.node(&node).folder.join("changed.toml");
    let url = "url = \"https://kms.example\"";
    let provider = format!("{url}\n[console.single_sign_on]\nclient_id = \"console\"");
    for (settings, expected) in [
        ("url = \"http://kms.example\"".to_owned(), "must use https"),
        (
            "url = \"https://kms.example/console/\"".to_owned(),
            "without a path",
        ),
        (format!("{url}\nfolder = \"missing\""), "console.folder"),
        (
            format!("{url}\nregions = {{ Europe = \"https://eu.example\" }}"),
            "console.regions",
        ),
        (
            format!("{provider}\nissuer = \"http://id.example\"\nroles = []"),
            "single_sign_on.issuer",
        ),
        (
            format!("{provider}\nissuer = \"https://id.example\"\nroles = [\"admin\"]"),
            "single_sign_on.roles",
        ),
    ] {
        std::fs::write(&path, format!("{valid}\n[console]\n{settings}\n"))?;
        let mut command = Command::new(&cluster.binaries().kmsd);
        let output = command
            .args(["check-config", "--config"])
            .arg(&path)
            .output()
            .await?;
        let error = String::from_utf8(output.stderr)?;
        assert!(
            !output.status.success() && error.contains(expected),
            "{settings}: {error}"
        );
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setup_and_local_cluster_enable_the_console() -> anyhow::Result<()> {
    let (ports, mut scratch) = (PortBlock::take()?, Scratch::new("console-generated")?);
    let (topology, out) = (scratch.path().join("topology.toml"), scratch.path().join("out"));
    std::fs::write(
        &topology,
        "cluster = \"prod\"\naccount = \"111122223333\"\noperators = [\"alice\"]\n\
         seal.provider = 'file'\nbackup = false\naudit.archive = false\n\
         regions.us-east-1.1 = \"us.example\"\nregions.eu-west-1.1 = \"eu.example\"\n",
    )?;
    let mut setup = Command::new(binaries()?.kmsctl);
    let output = setup
        .arg("setup")
        .arg(&topology)
        .arg("--out")
        .arg(&out)
        .output()
        .await?;
    assert!(output.status.success(), "{output:?}");
    let config = std::fs::read_to_string(out.join("us-east-1/node-1/kmsd.toml"))?;
    let expected = "[console]\nurl = \"https://us.example:7106\"\n\n\
                    [console.regions]\neu-west-1 = \"https://eu.example:7106\"\n";
    assert!(config.contains(expected), "{config}");

    let local_cluster = async |arguments: &[&str]| {
        let mut command = Command::new(binaries()?.kmsd.with_file_name("local-cluster"));
        command
            .arg("--state")
            .arg(scratch.path().join("local"))
            .args(arguments);
        anyhow::Ok(command.output().await?)
    };
    let (base, port) = (ports.base().to_string(), ports.base() + 15);
    let up = [
        "up",
        "--no-demo",
        "--regions=us-east-1",
        "--nodes=1",
        "--port-base",
        &base,
    ];
    let output = local_cluster(&up).await?;
    let response = send(
        port,
        "GET /console/",
        &format!("127.0.0.1:{port}"),
        "accept: text/html",
    )
    .await;
    local_cluster(&["down"]).await?;
    let expected = format!("Web console: http://127.0.0.1:{port}/console/\n  Sign in with");
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(&expected),
        "{output:?}"
    );
    assert_eq!(response?.status, 200);
    scratch.passed();
    Ok(())
}
