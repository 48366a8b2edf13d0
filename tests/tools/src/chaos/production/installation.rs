//! The machines of the installation: seven nodes, HAProxy and an S3 server.
//!
//! ```text
//! topology.toml, prod/   the input and the output of `kmsctl setup`
//! machines/              the nodes' own folders, in the layout of a local cluster
//! safe/                  the root keys and shares that the operator keeps
//! ```

use crate::chaos::roster::{Publisher, Roster, roster};
use anyhow::Context;
use kms_harness::certificates::{Subject, VALID_FOR};
use kms_harness::cluster::{ACCOUNT, Binaries, Cluster, Endpoint, Plan};
use kms_harness::files::{private_folder, write_private};
use kms_harness::haproxy::Haproxy;
use kms_harness::names::NodeName;
use kms_harness::s3::S3Server;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::{faults, namespace, packet_filter};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(super) const SITES: [&str; 2] = ["us-east-1", "eu-west-1"];
pub(super) const WITNESS: &str = "ap-southeast-1";
/// The AWS profile of the account's administrator.
pub(super) const PROFILE: &str = "prod-us-east-1";
pub(super) const SETUP: &str = "kmsctl setup topology.toml --out prod";
pub(super) const APPLY: &str = "kmsctl setup apply topology.toml --out prod --yes --wait 15s";
/// No loss is accepted, because none may occur.
pub(super) const RECOVER: &str =
    "kmsctl recover --yes --disks-are-gone --apply-revocations --keep-disputed returned";
/// The prefix of the backups in the bucket.
pub(super) const BACKUPS: &str = "backups";
/// The shortest delay that production allows, so that automatic steps meet as many faults as possible.
pub(super) const FAILOVER_DELAY: Duration = Duration::from_secs(30);
const REHEARSAL_INTERVAL: Duration = Duration::from_secs(20);

const TEST: &str = "chaos on a production installation";
/// The ports are fixed, because the network namespace has no other users.
const NODES_PORT: u16 = 7_201;
const BALANCER_PORT: u16 = 8_400;
/// A local cluster derives a node's ports from its id modulo this number.
const PORT_RANGES: u64 = 10;

/// The lines of `haproxy.cfg` that need the user and the folders of an installed package.
const PACKAGE_SETTINGS: [&str; 4] = ["chroot ", "stats socket ", "user ", "group "];

pub(super) fn other_site(site: &str) -> &'static str {
    SITES[usize::from(site == SITES[0])]
}

/// Returns HAProxy's port for a site's AWS clients. The next two are for gRPC and KMIP.
pub(super) fn balancer_port(site: &str) -> u16 {
    BALANCER_PORT + 10 * u16::from(site != SITES[0])
}

/// Returns the lines of a topology that every installation of a run has.
pub(super) fn common_topology(cluster: &Cluster, operators: &BTreeSet<String>) -> String {
    let mut text = format!(
        "cluster = 'prod'\naccount = '{ACCOUNT}'\noperators = {:?}\napprovals = true\nkmip = true\ndata_dir = 'data'\n\
         seal.provider = 'file'\naudit.archive = false\n",
        Vec::from_iter(operators)
    );
    for node in cluster.nodes() {
        let base = cluster.port(&node, Endpoint::Client) - 1;
        text += &format!("regions.{}.{} = 'localhost:{base}'\n", node.region, node.id);
    }
    text
}

/// Gives a local cluster's clients the CAs and the operator's certificate in `prod`, and a caller certificate.
pub(super) fn link_credentials(cluster: &Cluster, prod: &Path) -> anyhow::Result<()> {
    symlink(prod.join("authorities"), cluster.folder().join("ca"))?;
    let subject = Subject {
        dns: "localhost",
        uri: format!("spiffe://prod/account/{ACCOUNT}/user/administrator"),
        valid_for: VALID_FOR,
    };
    let callers = cluster.folder().join("callers");
    cluster
        .authority("client")?
        .issue(&callers, "administrator", &subject)?;
    for name in ["operator.pem", "operator-key.pem"] {
        symlink(prod.join("operators/alice").join(name), callers.join(name))?;
    }
    Ok(())
}

/// Starts or reloads HAProxy with the files that `kmsctl setup` has written to `prod` in `folder`.
pub(super) fn start_balancer(haproxy: &mut Haproxy, folder: &Path) -> anyhow::Result<()> {
    let mut arguments = Vec::new();
    for site in SITES {
        let generated = fs::read_to_string(folder.join("prod").join(site).join("haproxy.cfg"))?;
        let lines = generated.split_inclusive('\n');
        let kept = lines.filter(|line| !PACKAGE_SETTINGS.iter().any(|name| line.trim().starts_with(name)));
        let file = folder.join(format!("haproxy-{site}.cfg"));
        fs::write(&file, String::from_iter(kept))?;
        arguments.extend(["-f".into(), file]);
    }

    let log = folder.join("haproxy.log");
    let log = File::options().create(true).append(true).open(log)?;
    let errors = log.try_clone()?;
    haproxy.start(|command| command.args(arguments).stdout(log).stderr(errors))
}

/// Dropping this kills its processes. Its folder is kept unless [`Installation::passed`] was called.
pub(super) struct Installation {
    pub(super) binaries: Binaries,
    pub(super) s3: Arc<S3Server>,
    /// The operators in the topology.
    pub(super) operators: BTreeSet<String>,
    plan: Plan,
    highest_id: u64,
    planted: Option<String>,
    publisher: Publisher,
    haproxy: Haproxy,
    scratch: Scratch,
}

impl Installation {
    /// Starts the S3 server and writes the topology. Returns `None`, and reports a skip, if a tool is missing.
    pub(super) async fn create(planted: Option<&str>) -> anyhow::Result<Option<Self>> {
        if !namespace::is_inside() {
            skipped(TEST, namespace::REQUIREMENTS);
            return Ok(None);
        }
        let Some(haproxy_program) = std::env::var_os("CONCORD_HAPROXY") else {
            skipped(TEST, "CONCORD_HAPROXY names no program");
            return Ok(None);
        };
        let Some(s3) = S3Server::start(TEST).await? else {
            return Ok(None);
        };
        packet_filter::install()?;

        let mut plan = Plan::new("prod", &[SITES[0], SITES[1], WITNESS], 3, NODES_PORT);
        plan.regions.insert(WITNESS.to_owned(), [1].into());
        plan.mode = "production".to_owned();
        plan.http_tls = true;
        let scratch = Scratch::new("production")?;
        let installation = Self {
            binaries: binaries()?,
            s3: Arc::new(s3),
            operators: ["alice", "bob"].map(str::to_owned).into(),
            plan,
            highest_id: 3,
            planted: planted.map(str::to_owned),
            publisher: Publisher::default(),
            haproxy: Haproxy::new(haproxy_program, scratch.path()),
            scratch,
        };
        private_folder(installation.cluster().folder())?;
        faults::ensure_hooks(&installation.cluster())?;
        installation.write_topology()?;
        Ok(Some(installation))
    }

    pub(super) fn passed(&mut self) {
        self.scratch.passed();
    }

    pub(super) fn folder(&self) -> &Path {
        self.scratch.path()
    }

    /// Returns a path in the output of `kmsctl setup`.
    pub(super) fn prod(&self, path: &str) -> PathBuf {
        self.folder().join("prod").join(path)
    }

    /// Returns the folder that `kmsctl setup` has written for a node.
    pub(super) fn generated(&self, node: &NodeName) -> PathBuf {
        self.prod(&format!("{}/node-{}", node.region, node.id))
    }

    /// Returns the nodes that the topology lists.
    pub(super) fn cluster(&self) -> Cluster {
        self.view(self.plan.clone())
    }

    /// Returns the same without the witness, which serves no caller.
    pub(super) fn sites(&self) -> (Cluster, Publisher) {
        let mut plan = self.plan.clone();
        plan.region_order.retain(|region| region != WITNESS);
        (self.view(plan), self.publisher.clone())
    }

    fn view(&self, plan: Plan) -> Cluster {
        let mut cluster = Cluster::of_files(&self.folder().join("machines"), self.binaries.clone(), plan);
        if let Some(fault) = &self.planted {
            for node in cluster.nodes() {
                cluster.set_environment(&node, vec![("CONCORD_FAULT_PLANTED".to_owned(), fault.clone())]);
            }
        }
        cluster
    }

    /// Returns the sites' nodes, which [`Self::update_clients`] keeps current.
    pub(super) fn roster(&mut self) -> anyhow::Result<Roster> {
        let roster_of_sites;
        (self.publisher, roster_of_sites) = roster(&self.sites().0)?;
        Ok(roster_of_sites)
    }

    pub(super) fn write_topology(&self) -> anyhow::Result<()> {
        let mut text = common_topology(&self.cluster(), &self.operators);
        text += &format!(
            "regions.{WITNESS}.witness = true\nhome_region = '{}'\n\
             stand_in = {{ regions = {SITES:?}, protected_accounts = ['{ACCOUNT}'] }}\n\
             failover.automatic_after_s = {}\n\
             balancer = {{ networks = ['127.0.0.2/32'], source = '127.0.0.2' }}\n\
             backup = {{ url = '{}', rehearse_every_s = {} }}\n",
            SITES[0],
            FAILOVER_DELAY.as_secs(),
            self.s3.url(BACKUPS),
            REHEARSAL_INTERVAL.as_secs(),
        );
        for site in SITES {
            let port = balancer_port(site);
            text += &format!(
                "endpoints.{site} = {{ host = 'localhost', port = {port}, grpc_port = {}, kmip_port = {} }}\n",
                port + 1,
                port + 2
            );
        }
        Ok(fs::write(
            self.folder().join("topology.toml"),
            text + &self.s3.section(),
        )?)
    }

    /// Replaces a node's line in the topology, and returns the new node.
    pub(super) fn replace_in_topology(&mut self, old: &NodeName) -> anyhow::Result<NodeName> {
        let ids = self.plan.regions.get_mut(&old.region).context("unknown region")?;
        self.highest_id += 1;
        while ids
            .iter()
            .any(|id| id % PORT_RANGES == self.highest_id % PORT_RANGES)
        {
            self.highest_id += 1;
        }
        ids.remove(&old.id);
        ids.insert(self.highest_id);
        self.write_topology()?;
        Ok(NodeName::new(&old.region, self.highest_id))
    }

    /// Copies a node's configuration and certificates to its machine.
    pub(super) fn install(&self, node: &NodeName) -> anyhow::Result<()> {
        private_folder(&self.cluster().node(node).folder.join("tls"))?;
        for file in fs::read_dir(self.generated(node).join("tls"))? {
            self.install_file(node, &Path::new("tls").join(file?.file_name()))?;
        }
        self.install_file(node, Path::new("stamp.toml"))?;
        self.install_file(node, Path::new("kmsd.toml"))
    }

    /// Copies all files of a new node to its machine.
    pub(super) fn install_new(&self, node: &NodeName) -> anyhow::Result<()> {
        self.install(node)?;
        self.install_file(node, Path::new("root.key"))
    }

    pub(super) fn install_file(&self, node: &NodeName, file: &Path) -> anyhow::Result<()> {
        let bytes = fs::read(self.generated(node).join(file));
        let bytes = bytes.with_context(|| format!("setup has no {} for {node}", file.display()))?;
        write_private(&self.cluster().node(node).folder.join(file), &bytes)
    }

    /// Gives the current list of nodes to the KMIP clients and to HAProxy.
    pub(super) fn update_clients(&mut self) -> anyhow::Result<()> {
        self.publisher.publish(&self.sites().0)?;
        start_balancer(&mut self.haproxy, self.scratch.path())
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        // A node that is missed here ends with the namespace.
        let cluster = self.cluster();
        drop(cluster.kill_all(&cluster.nodes()));
    }
}
