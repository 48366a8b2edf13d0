//! Stands in for the scheduler and the kubelet: runs the pods that the controllers create, and reports their
//! status to the API server.

use super::api::{Api, text};
use super::pod::{Machine, Pod, Sources};
use anyhow::Context;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// The name of the only Node object. It has no address, so the API server cannot connect to it.
pub(super) const NODE: &str = "machine";

const SYNC_INTERVAL: Duration = Duration::from_millis(300);

/// Dropping it kills all pods.
pub(super) struct Kubelet {
    state: Arc<Mutex<State>>,
    folder: PathBuf,
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

struct State {
    api: Api,
    machine: Machine,
    /// The pods, by uid.
    pods: BTreeMap<String, Pod>,
    /// The crashes of the pods that no longer exist.
    former_crashes: u32,
}

impl Kubelet {
    pub(super) fn start(api: Api, machine: Machine) -> Self {
        let folder = machine.folder.clone();
        let state = Arc::new(Mutex::new(State {
            api,
            machine,
            pods: BTreeMap::new(),
            former_crashes: 0,
        }));
        let (stop, stopped) = mpsc::channel();
        let shared = Arc::clone(&state);
        let thread = std::thread::spawn(move || {
            let mut reported = String::new();
            while stopped.recv_timeout(SYNC_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // Most errors are races with a controller, and the next round resolves them.
                let error = shared
                    .lock()
                    .unwrap()
                    .sync()
                    .err()
                    .map(|error| format!("{error:#}"));
                if let Some(error) = error.filter(|error| *error != reported) {
                    eprintln!("kubelet: {error}");
                    reported = error;
                }
            }
        });
        Self {
            state,
            folder,
            thread: Some((stop, thread)),
        }
    }

    fn with_pod<T>(
        &self,
        name: &str,
        action: impl FnOnce(&mut Pod) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut state = self.state.lock().unwrap();
        let pod = state.pods.values_mut().find(|pod| pod.name == name);
        action(pod.with_context(|| format!("there is no pod {name}"))?)
    }

    /// Builds the equivalent of `kubectl exec`. Fails unless the container is running.
    pub(super) fn exec(&self, name: &str, container: &str, words: &[&str]) -> anyhow::Result<Command> {
        self.with_pod(name, |pod| {
            anyhow::ensure!(pod.is_running(container), "{container} is not running in {name}");
            Ok(pod.command(words))
        })
    }

    pub(super) fn probe(&self, name: &str, kind: &str) -> anyhow::Result<u16> {
        self.with_pod(name, |pod| pod.probe(kind))
    }

    pub(super) fn lose_volume(&self, name: &str) -> anyhow::Result<()> {
        self.with_pod(name, Pod::lose_volume)
    }

    /// Counts the containers that have exited although they should have kept running.
    pub(super) fn crashes(&self) -> u32 {
        let state = self.state.lock().unwrap();
        state.former_crashes + state.pods.values().map(|pod| pod.crashes).sum::<u32>()
    }

    /// Returns the output of the pod with this name prefix that wrote last, even if it has been deleted.
    pub(super) fn log(&self, prefix: &str) -> anyhow::Result<String> {
        let folders = fs::read_dir(self.folder.join("pods"))?.flatten();
        let newest = folders
            .filter(|folder| folder.file_name().to_string_lossy().starts_with(prefix))
            .map(|folder| folder.path().join("log"))
            .max_by_key(|log| log.metadata().and_then(|metadata| metadata.modified()).ok());
        Ok(fs::read_to_string(
            newest.with_context(|| format!("no pod {prefix} has run"))?,
        )?)
    }

    pub(super) fn stop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            drop(thread.join());
        }
        if let Ok(mut state) = self.state.lock() {
            state.pods.clear();
        }
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.stop();
    }
}

impl State {
    fn sync(&mut self) -> anyhow::Result<()> {
        let objects = self.api.list("pods")?;
        let sources = Sources {
            config_maps: self.api.list("configmaps")?,
            // This leaves out Helm's large records of its releases.
            secrets: self.api.list("secrets?fieldSelector=type%3DOpaque")?,
            claims: self.api.list("persistentvolumeclaims")?,
        };
        self.pods.retain(|uid, pod| {
            let exists = objects.iter().any(|object| object["metadata"]["uid"] == *uid);
            self.former_crashes += if exists { 0 } else { pod.crashes };
            exists
        });
        let results: Vec<_> = objects
            .iter()
            .map(|object| self.sync_pod(object, &sources))
            .collect();
        results.into_iter().collect()
    }

    fn sync_pod(&mut self, object: &Value, sources: &Sources) -> anyhow::Result<()> {
        let (name, uid) = (
            text(&object["metadata"]["name"]),
            text(&object["metadata"]["uid"]),
        );
        let (api, resource) = (self.api, format!("pods/{name}"));
        if object["metadata"]["deletionTimestamp"].is_string() {
            if self.pods.get_mut(uid).map_or(Ok(true), Pod::terminate)? {
                let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": uid}});
                api.call("DELETE", &resource, Some(&options))?;
            }
            return Ok(());
        }
        if !self.pods.contains_key(uid) {
            let pod = Pod::new(object, &self.machine, sources)?;
            let binding = json!({"metadata": {"name": name, "uid": uid}, "target": {"name": NODE}});
            api.call("POST", &format!("{resource}/binding"), Some(&binding))?;
            self.pods.insert(uid.to_owned(), pod);
        }
        let pod = self.pods.get_mut(uid).unwrap();
        if matches!(pod.phase, "Pending" | "Running") {
            pod.project(sources)?;
            pod.advance()?;
        }
        let is_ready = pod.probe("readinessProbe").is_ok_and(|status| status == 200);
        let ready = if is_ready { "True" } else { "False" };
        let old = &object["status"];
        if old["phase"] == pod.phase && old["conditions"][0]["status"] == ready {
            return Ok(());
        }
        // The controllers list only pods that have an address. This one is from a range for documentation, and
        // nothing connects to it.
        let address = format!("192.0.2.{}", 1 + name.bytes().last().unwrap_or_default());
        let patch = json!({
            "metadata": {"uid": uid},
            "status": {
                "phase": pod.phase,
                "podIP": address,
                "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": jiff::Timestamp::now().to_string()}],
            },
        });
        api.call("PATCH", &format!("{resource}/status"), Some(&patch))
            .map(drop)
    }
}
