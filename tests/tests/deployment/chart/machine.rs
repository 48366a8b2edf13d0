//! The chart under a real kubelet, containerd and CoreDNS, in a virtual machine.
//!
//! The control plane stays outside, where it needs no emulation. Both are in a network namespace without a route out.

use super::site::{PACKAGING, Runtime, Site, TOPIC};
use super::{HELM_UPGRADE, check_data, create_key};
use anyhow::{Context, ensure};
use kms_harness::guest::{FILES, Guest, Hardware, Tools};
use kms_harness::kubernetes::program_or_skip;
use kms_harness::namespace::isolated;
use kms_harness::releases::{released_binary, unpack};
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// The commit and the version of the release that is installed first.
const PREVIOUS: (&str, &str) = (
    kms_harness::releases::PREVIOUS,
    kms_proto::floor::PREVIOUS_RELEASE,
);
const CURRENT: &str = env!("CARGO_PKG_VERSION");

/// The repository in the manual's `site.yaml`. The images are imported under this name, and never pulled.
const REPOSITORY: &str = "registry.example.com/concord-kms";

/// QEMU gives the guest this address, and lets it reach the namespace's loopback interface at the other one.
const GUEST: &str = "10.0.2.15";
const HOST: &str = "10.0.2.2";

/// The Node is called `localhost`, so the API server reaches its kubelet through the forwarded port.
const HARDWARE: Hardware = Hardware {
    qemu: "-smp 2 -m 4096 -device virtio-net-pci,netdev=net,romfile= \
        -netdev user,id=net,ipv6=off,hostfwd=tcp:127.0.0.1:10250-:10250",
    kernel: "net.ifnames=0 systemd.mask=docker.service systemd.mask=docker.socket",
};

/// Three nodes must fit on the one machine. Their wait between restarts is the chart's default.
const VALUES: &str = "separateMachines: false
resources: { requests: { cpu: 100m, memory: 512Mi }, limits: { memory: 512Mi } }
";

const CONTAINERD: &str = r#"version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example.com/concord-kms:pause"
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc = { runtime_type = "io.containerd.runc.v2", options = { SystemdCgroup = true } }
"#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn keys_outlive_a_deleted_pod_and_an_upgrade_under_a_kubelet() -> anyhow::Result<()> {
    isolated(async || {
        let Some(inputs) = Inputs::find() else {
            return Ok(());
        };
        let Some(mut site) = Site::start_with("chart-kubelet", Runtime::Real).await? else {
            return Ok(());
        };
        let _guest = Box::pin(boot(&site, &inputs)).await?;
        let operated = Box::pin(operate(&site)).await;
        if operated.is_err() {
            eprintln!("{}", site.run("kubectl -n concord get pods,events").await?);
            let logs =
                "kubectl -n concord logs -l app.kubernetes.io/instance=kms-us --prefix --tail 30 || true";
            eprintln!("{}", site.run(logs).await?);
        }
        operated?;
        site.finish()
    })
    .await
}

async fn operate(site: &Site) -> anyhow::Result<()> {
    site.append("site.yaml", VALUES)?;
    site.edit("site.yaml", CURRENT, PREVIOUS.1)?;
    site.run_section("### 1. Generate the files").await?;
    site.prepare_namespace().await?;
    site.run_section("### 3. Install the release").await?;
    site.run_section("### 4. Wait for the bootstrap").await?;
    let _forwarding = site.spawn("prod/us-east-1/port-forward")?;
    site.retry("kmsctl setup apply topology.toml --out prod").await?;
    site.retry("kmsctl status | grep 3/3").await?;
    create_key(site, "alias/orders").await?;
    site.run("echo -n secret | kmsctl encrypt alias/orders --out secret.kms")
        .await?;
    check_confinement(site).await?;

    // The new pod has another address, which the other nodes must find in the DNS.
    let address = "kubectl -n concord get pod kms-us-0 -o jsonpath={.status.podIP}";
    let before = site.run(address).await?;
    site.run("kubectl -n concord delete pod kms-us-0").await?;
    site.retry("kubectl -n concord wait pod/kms-us-0 --for condition=Ready")
        .await?;
    ensure!(site.run(address).await? != before);
    check_data(site).await?;
    check_no_restarts(site).await?;

    site.refusal(&format!("{HELM_UPGRADE} --set config.limits.drain_ms=1"))
        .await?;
    let log = site
        .run("kubectl -n concord logs job/kms-us-upgrade-check")
        .await?;
    ensure!(log.contains("unknown field `drain_ms`"), "{log}");
    site.edit("site.yaml", PREVIOUS.1, CURRENT)?;
    site.run_section("## Upgrade").await?;
    check_data(site).await?;
    let versions = site.retry("kmsctl region status --output json").await?;
    ensure!(
        versions.contains(CURRENT) && !versions.contains(PREVIOUS.1),
        "{versions}"
    );
    check_no_restarts(site).await
}

/// The node's process has the user, the seccomp filter and the read-only root of the `restricted` level.
async fn check_confinement(site: &Site) -> anyhow::Result<()> {
    let exec = "kubectl -n concord exec kms-us-1 -- cat /proc/1/status /proc/1/mounts";
    let found = site.run(exec).await?;
    for expected in [
        "Name:\tkmsd",
        "Uid:\t65532",
        "CapEff:\t0000000000000000",
        "Seccomp:\t2",
        " / overlay ro,",
    ] {
        ensure!(found.contains(expected), "no {expected:?} in {found}");
    }
    Ok(())
}

/// No container has crashed, and no probe has killed one.
async fn check_no_restarts(site: &Site) -> anyhow::Result<()> {
    let query = "kubectl -n concord get pods -l app.kubernetes.io/component=node -o jsonpath={..containerStatuses..restartCount}";
    let restarts = site.run(query).await?;
    ensure!(restarts == "0 0 0", "{restarts}");
    Ok(())
}

/// The programs and images that the guest needs.
struct Inputs {
    tools: Tools,
    kubelet: PathBuf,
    coredns: PathBuf,
    image_base: PathBuf,
    previous_kmsd: PathBuf,
}

impl Inputs {
    /// Returns `None` after a skip.
    fn find() -> Option<Self> {
        let path = |variable: &str| {
            let found = std::env::var_os(variable).map(PathBuf::from);
            if found.is_none() {
                skipped(TOPIC, &format!("{variable} is not set"));
            }
            found
        };
        Some(Self {
            tools: Tools::find(TOPIC)?,
            kubelet: program_or_skip(TOPIC, "kubelet")?,
            coredns: path("CONCORD_COREDNS")?.join("coredns"),
            image_base: path("CONCORD_IMAGE_BASE")?,
            previous_kmsd: released_binary(PREVIOUS.0)?,
        })
    }
}

/// Boots the guest, waits until its Node is ready, and gives it four local volumes.
async fn boot(site: &Site, inputs: &Inputs) -> anyhow::Result<Guest> {
    let files = site.path("files");
    fs::create_dir(&files)?;
    write_images(site, inputs).await?;
    write_settings(site, &files)?;
    fs::copy(&inputs.kubelet, files.join("kubelet"))?;
    fs::copy(&inputs.coredns, files.join("coredns"))?;
    let mut guest = Guest::boot(&inputs.tools, &HARDWARE, &files, &site.path("")).await?;
    let start = format!(
        "cd {FILES}
        ip link set eth0 up && ip address add {GUEST}/24 dev eth0 && ip route add default via {HOST}
        install -D --target-directory /etc/cni/net.d pods.conflist
        install -D containerd.toml /etc/containerd/config.toml
        systemctl restart containerd
        ctr --namespace k8s.io images import --base-name {REPOSITORY} images.tar
        mkdir -p /volumes/{{0,1,2,backups}}
        systemd-run --unit coredns {FILES}/coredns -conf {FILES}/Corefile
        systemd-run --unit kubelet {FILES}/kubelet --config {FILES}/kubelet.json --kubeconfig {FILES}/kubeconfig \
            --hostname-override localhost --node-ip {GUEST}"
    );
    guest.run(&start).await?;
    site.retry("kubectl wait node/localhost --for condition=Ready")
        .await?;
    for name in ["0", "1", "2", "backups"] {
        let mode = if name == "backups" {
            "ReadWriteMany"
        } else {
            "ReadWriteOnce"
        };
        let node = json!({"key": "kubernetes.io/hostname", "operator": "Exists"});
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": format!("volume-{name}")},
            "spec": {
                "accessModes": [mode], "capacity": {"storage": "20Gi"}, "local": {"path": format!("/volumes/{name}")},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [node]}]}},
            },
        });
        site.run(&format!("echo '{volume}' | kubectl create -f -"))
            .await?;
    }
    Ok(guest)
}

/// Writes one archive with the images of both versions and of the pods' sandbox, which share their base. The layers
/// are not compressed, because the guest is slow.
async fn write_images(site: &Site, inputs: &Inputs) -> anyhow::Result<()> {
    let current = binaries()?;
    for (version, kmsd) in [(PREVIOUS.1, None), (CURRENT, Some(&current.kmsd))] {
        let programs = site.path(version);
        fs::create_dir(&programs)?;
        // A release publishes only its server for the tests.
        fs::copy(&current.kmsctl, programs.join("kmsctl"))?;
        match kmsd {
            Some(kmsd) => fs::copy(kmsd, programs.join("kmsd")).map(drop)?,
            None => unpack(&inputs.previous_kmsd, &programs.join("kmsd"))?,
        }
        let base = inputs.image_base.display();
        site.run(&format!(
            "strip {version}/* && {PACKAGING}/image/assemble {base} {version} {version} image.tar && skopeo --insecure-policy \
             copy --quiet --dest-oci-accept-uncompressed-layers docker-archive:image.tar oci:images:{version}"
        ))
        .await?;
    }
    site.run(&format!(
        "umoci config --image images:{CURRENT} --tag pause --config.entrypoint sleep --config.cmd infinity \
         --config.workingdir / && tar -cf files/images.tar -C images ."
    ))
    .await
    .map(drop)
}

fn write_settings(site: &Site, files: &Path) -> anyhow::Result<()> {
    let mut kubeconfig: Value = serde_json::from_slice(&fs::read(site.path("kubernetes/kubeconfig"))?)?;
    let cluster = &mut kubeconfig["clusters"][0]["cluster"];
    *cluster = json!({
        "server": cluster["server"].as_str().context("no server")?.replace("127.0.0.1", HOST),
        "tls-server-name": "localhost",
        "certificate-authority": format!("{FILES}/ca.pem"),
    });
    fs::copy(site.path("kubernetes/ca.pem"), files.join("ca.pem"))?;
    let kubelet = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": true}, "webhook": {"enabled": false}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": "systemd",
        "clusterDNS": [GUEST], "clusterDomain": "cluster.local",
        "runtimeRequestTimeout": "10m",
    });
    let addresses = json!({"type": "host-local", "subnet": "10.88.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]});
    let bridge = json!({"type": "bridge", "bridge": "pods", "isGateway": true, "ipam": addresses});
    let network = json!({"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]});
    let corefile = format!(
        ". {{\nbind {GUEST}\nkubernetes cluster.local {{\nkubeconfig {FILES}/kubeconfig test\n}}\n}}\n"
    );
    for (name, text) in [
        ("kubeconfig", kubeconfig.to_string()),
        ("kubelet.json", kubelet.to_string()),
        ("pods.conflist", network.to_string()),
        ("Corefile", corefile),
        ("containerd.toml", CONTAINERD.to_owned()),
    ] {
        fs::write(files.join(name), text)?;
    }
    Ok(())
}
