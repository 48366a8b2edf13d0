//! One pod, run as processes.
//!
//! A process has neither its own file system nor its own address. In its arguments and its ConfigMaps, mount
//! paths are therefore replaced with folders, and cluster addresses with loopback ports.

use super::api::{self, items, named, text};
use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The base port of the listeners in a pod.
const POD_PORT_BASE: u16 = 7_100;

/// Pairs of a text and its replacement.
pub(super) type Replacements = Vec<(String, String)>;

pub(super) fn replace(text: &str, replacements: &[(impl AsRef<str>, impl AsRef<str>)]) -> String {
    let replace_one =
        |text: String, (from, to): &(_, _)| text.replace(AsRef::<str>::as_ref(from), AsRef::as_ref(to));
    replacements.iter().fold(text.to_owned(), replace_one)
}

/// The folders and ports that stand in for a machine.
#[derive(Clone)]
pub(super) struct Machine {
    /// Holds `bin`, `pods` and `claims`.
    pub(super) folder: PathBuf,
    /// Each release's name, and the `port_forward` of its region. A pod listens on its forwarded ports.
    pub(super) releases: [(&'static str, u16); 2],
}

impl Machine {
    fn port_base(&self, pod: &str) -> Option<u16> {
        let (release, ordinal) = pod.rsplit_once('-')?;
        let (_, base) = self.releases.iter().find(|(name, _)| *name == release)?;
        Some(base + 10 * ordinal.parse::<u16>().ok()?)
    }

    /// Maps the addresses of the pods and Services to loopback. A Service leads to its first pod.
    pub(super) fn addresses(&self) -> Replacements {
        let mut addresses = Vec::new();
        for (release, base) in self.releases {
            let pods = (0..3).map(|ordinal| {
                (
                    format!("{release}-{ordinal}.{release}-nodes"),
                    base + 10 * ordinal,
                )
            });
            for (name, base) in pods.chain([
                (release.to_owned(), base),
                (format!("{release}-replication"), base),
            ]) {
                addresses.extend((1..=7).map(|offset| {
                    let address = format!("{name}.concord.svc.cluster.local:{}", POD_PORT_BASE + offset);
                    (address, format!("localhost:{}", base + offset))
                }));
            }
        }
        addresses
    }
}

/// The objects that the pods' volumes refer to.
pub(super) struct Sources {
    pub(super) config_maps: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    pub(super) claims: Vec<Value>,
}

pub(super) struct Pod {
    pub(super) name: String,
    spec: Value,
    machine: Machine,
    folder: PathBuf,
    /// The folder of each volume, by name.
    volumes: BTreeMap<String, PathBuf>,
    replacements: Replacements,
    /// The files of the projected volume, and how often they have changed.
    projected: (BTreeMap<String, Vec<u8>>, u32),
    /// The index of the current container. Init containers come first.
    stage: usize,
    process: Option<Child>,
    pub(super) phase: &'static str,
    /// How often a container that should keep running has exited.
    pub(super) crashes: u32,
}

impl Pod {
    /// Prepares the volumes. Fails while a claim is missing or is being deleted, as the scheduler would.
    pub(super) fn new(object: &Value, machine: &Machine, sources: &Sources) -> anyhow::Result<Self> {
        let (name, spec) = (text(&object["metadata"]["name"]), &object["spec"]);
        let folder = machine
            .folder
            .join(format!("pods/{name}.{}", text(&object["metadata"]["uid"])));
        let mut pod = Self {
            name: name.to_owned(),
            spec: spec.clone(),
            machine: machine.clone(),
            folder,
            volumes: BTreeMap::new(),
            replacements: machine.addresses(),
            projected: Default::default(),
            stage: 0,
            process: None,
            phase: "Pending",
            crashes: 0,
        };
        for volume in items(&spec["volumes"]) {
            let claim = &volume["persistentVolumeClaim"]["claimName"];
            let (path, mode) = match named(&sources.claims, claim).map(|claim| &claim["metadata"]) {
                None if volume["projected"].is_object() => (pod.folder.join("projected"), 0o755),
                Some(claim) if claim["deletionTimestamp"].is_null() => {
                    (machine.folder.join("claims").join(text(&claim["uid"])), 0o2775)
                }
                _ => bail!("{name} cannot mount {volume}"),
            };
            fs::create_dir_all(&path)?;
            pod.set_group_and_mode(&path, mode)?;
            pod.volumes.insert(text(&volume["name"]).to_owned(), path);
        }
        for mount in items(&spec["containers"][0]["volumeMounts"]) {
            let path = pod.volumes[text(&mount["name"])].display().to_string();
            pod.replacements
                .push((text(&mount["mountPath"]).to_owned(), path));
        }
        if let Some(base) = machine.port_base(name) {
            for (address, offset) in (1..=7).flat_map(|offset| [("0.0.0.0", offset), ("127.0.0.1", offset)]) {
                let listen = format!("{address}:{}\"", POD_PORT_BASE + offset);
                pod.replacements
                    .push((listen, format!("127.0.0.1:{}\"", base + offset)));
            }
        }
        fs::create_dir_all(&pod.folder)?;
        Ok(pod)
    }

    /// Returns a member of the pod's security context. Only root can act on it, so others get `None`.
    fn identity(&self, member: &str) -> Option<u32> {
        let id = self.spec["securityContext"][member].as_u64().unwrap();
        geteuid().is_root().then(|| u32::try_from(id).unwrap())
    }

    fn set_group_and_mode(&self, path: &Path, mode: u32) -> anyhow::Result<()> {
        chown(path, None, self.identity("fsGroup"))?;
        Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
    }

    /// Updates the projected volume as the kubelet does: in a new folder, to which the link `..data` switches.
    pub(super) fn project(&mut self, sources: &Sources) -> anyhow::Result<()> {
        let Some(volume) = items(&self.spec["volumes"])
            .iter()
            .find(|volume| volume["projected"].is_object())
        else {
            return Ok(());
        };
        let mut files = BTreeMap::new();
        for source in items(&volume["projected"]["sources"]) {
            let (objects, reference) = match source.get("secret") {
                Some(reference) => (&sources.secrets, reference),
                None => (&sources.config_maps, &source["configMap"]),
            };
            let data = match named(objects, &reference["name"]) {
                Some(object) => object["data"].as_object().context("no data")?,
                None if reference["optional"] == true => continue,
                None => bail!("{} needs {source}", self.name),
            };
            for (key, value) in data {
                let contents = match source.get("secret") {
                    Some(_) => STANDARD.decode(text(value))?,
                    None => replace(text(value), &self.replacements).into_bytes(),
                };
                files.insert(key.clone(), contents);
            }
        }
        let (old, version) = &self.projected;
        if files == *old {
            return Ok(());
        }
        let (root, version) = (&self.volumes[text(&volume["name"])], version + 1);
        // An fsGroup adds the group's read permission.
        let mode = u32::try_from(volume["projected"]["defaultMode"].as_u64().unwrap())? | 0o440;
        let folder = root.join(format!("..{version}"));
        fs::create_dir(&folder)?;
        for (key, contents) in &files {
            fs::write(folder.join(key), contents)?;
            self.set_group_and_mode(&folder.join(key), mode)?;
        }
        symlink(&folder, root.join("..new"))?;
        fs::rename(root.join("..new"), root.join("..data"))?;
        for key in files.keys().filter(|key| !old.contains_key(*key)) {
            symlink(format!("..data/{key}"), root.join(key))?;
        }
        for key in old.keys().filter(|key| !files.contains_key(*key)) {
            fs::remove_file(root.join(key))?;
        }
        self.projected = (files, version);
        Ok(())
    }

    fn container(&self) -> &Value {
        let init = items(&self.spec["initContainers"]).get(self.stage);
        init.unwrap_or(&self.spec["containers"][0])
    }

    pub(super) fn is_running(&self, container: &str) -> bool {
        self.process.is_some() && self.container()["name"] == container
    }

    /// Builds a command that runs in the current container.
    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut replacements = self.replacements.clone();
        let mut environment = BTreeMap::new();
        for variable in items(&self.container()["env"]) {
            let value = match text(&variable["valueFrom"]["fieldRef"]["fieldPath"]) {
                "metadata.name" => &self.name,
                _ => text(&variable["value"]),
            };
            replacements.push((format!("$({})", text(&variable["name"])), value.to_owned()));
            environment.insert(text(&variable["name"]), value);
        }
        let mut command = Command::new(words[0]);
        command
            .args(words[1..].iter().map(|word| replace(word, &replacements)))
            .env_clear()
            .envs(environment)
            .env(
                "PATH",
                format!("{}/bin:/usr/bin:/bin", self.machine.folder.display()),
            )
            .current_dir("/")
            .stdin(Stdio::null());
        if let Some((user, group)) = self.identity("runAsUser").zip(self.identity("runAsGroup")) {
            command.uid(user).gid(group);
        }
        command
    }

    /// Starts the current container unless it runs, and moves to the next one when it has exited.
    pub(super) fn advance(&mut self) -> anyhow::Result<()> {
        let is_init = |pod: &Self| pod.stage < items(&pod.spec["initContainers"]).len();
        if let Some(process) = &mut self.process {
            let Some(status) = process.try_wait()? else {
                return Ok(());
            };
            self.process = None;
            if is_init(self) && status.success() {
                self.stage += 1;
            } else if self.spec["restartPolicy"] == "Never" {
                self.phase = if status.success() { "Succeeded" } else { "Failed" };
            } else {
                self.crashes += 1;
            }
        }
        if matches!(self.phase, "Pending" | "Running") {
            let log = File::options()
                .create(true)
                .append(true)
                .open(self.folder.join("log"))?;
            let words: Vec<&str> = items(&self.container()["command"]).iter().map(text).collect();
            self.process = Some(
                self.command(&words)
                    .stdout(log.try_clone()?)
                    .stderr(log)
                    .spawn()?,
            );
            self.phase = if is_init(self) { "Pending" } else { "Running" };
        }
        Ok(())
    }

    /// Returns the HTTP status of one of the container's probes.
    pub(super) fn probe(&self, kind: &str) -> anyhow::Result<u16> {
        let get = &self.container()[kind]["httpGet"];
        let mut ports = items(&self.container()["ports"]).iter();
        let port = ports
            .find(|port| port["name"] == get["port"])
            .context("no such probe")?;
        let offset = u16::try_from(port["containerPort"].as_u64().unwrap())? - POD_PORT_BASE;
        let base = self
            .machine
            .port_base(&self.name)
            .context("the pod has no ports")?;
        Ok(api::request(base + offset, "GET", text(&get["path"]), None)?.0)
    }

    /// Sends SIGTERM, and returns whether the container has stopped.
    pub(super) fn terminate(&mut self) -> anyhow::Result<bool> {
        let Some(process) = &mut self.process else {
            return Ok(true);
        };
        if process.try_wait()?.is_some() {
            self.process = None;
        } else if std::mem::replace(&mut self.phase, "Terminating") != "Terminating" {
            kill(Pid::from_raw(i32::try_from(process.id())?), Signal::SIGTERM)?;
        }
        Ok(self.process.is_none())
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            drop(process.kill());
            drop(process.wait());
        }
    }

    /// Kills the node and empties its volume. It then starts again with its old id.
    pub(super) fn lose_volume(&mut self) -> anyhow::Result<()> {
        self.kill();
        Ok(fs::remove_dir_all(self.volumes["data"].join("data"))?)
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.kill();
    }
}
