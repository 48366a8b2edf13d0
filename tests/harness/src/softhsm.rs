//! SoftHSM tokens for tests, reached through the faulty PKCS#11 module in `tests/faulty-pkcs11`.
//!
//! Every function blocks, and panics if it fails.

use crate::build::built_file;
use crate::certificates::{Authority, DEVELOPMENT_MARK};
use crate::scratch::Scratch;
use crate::summary::skipped;
use crate::test_cluster::binaries;
use kms_hsm::{ClusterConfig, GcmIv, KeySync, LABEL_PREFIX, MemberConfig, PrepareOptions, WorkerCommand};
pub use kms_local_cluster::hsm::softhsm_module;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The user's PIN of a new token.
pub const PIN: &str = "softhsm-user-pin-7f3a";
/// The security officer's PIN of every token.
pub const OFFICER_PIN: &str = "softhsm-officer-pin-91c4";
/// The id in [`HsmPair::config`].
pub const CLUSTER_ID: &str = "cluster-softhsmtest2";

const FAULTY_MODULE: &str = "libkms_faulty_pkcs11.so";
const LOG_VARIABLE: &str = "FAULTY_PKCS11_LOG";

/// A PKCS#11 return code with which HSMs report temporary failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Code {
    /// `CKR_GENERAL_ERROR`.
    GeneralError = 0x05,
    /// `CKR_FUNCTION_FAILED`, from a throttled AWS CloudHSM.
    FunctionFailed = 0x06,
    /// `CKR_DEVICE_ERROR`.
    DeviceError = 0x30,
    /// `CKR_DEVICE_MEMORY`.
    DeviceMemory = 0x31,
    /// `CKR_OPERATION_ACTIVE`, from a throttled AWS CloudHSM with Client SDK 3.
    OperationActive = 0x90,
    /// A code of the vendor's own.
    Vendor = 0x8000_0001,
}

impl Code {
    /// All codes.
    pub const ALL: [Self; 6] = [
        Self::FunctionFailed,
        Self::GeneralError,
        Self::DeviceError,
        Self::DeviceMemory,
        Self::OperationActive,
        Self::Vendor,
    ];
}

/// A way in which a token misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Calls never return, even after the token is healed.
    Hang,
    /// Every operation takes this much longer.
    Slow(Duration),
    /// Every call returns `CKR_DEVICE_ERROR`.
    DeviceError,
    /// The existing sessions are lost. New ones work at once.
    LostSessions,
    /// The token is absent, and its sessions are lost.
    LostToken,
    /// The PIN is locked, and the sessions are lost.
    LockedPin,
    /// The token reports that one more wrong PIN would lock it.
    LastPinAttempt,
    /// A login is checked and counted, but never returns.
    HangAfterLogin,
    /// A login with a wrong PIN returns this code.
    VagueRejection(Code),
    /// The functions whose names start with this text return the code, and have no effect.
    Failing(&'static str, Code),
    /// A random 5 % of all calls return the code, and have no effect.
    Flaky(Code),
    /// The token writes an IV of its own into the caller's buffer.
    IvInPlace,
    /// The token generates a 16-byte IV and appends it after the tag.
    IvAppended,
    /// The token refuses a key pair with `CKA_PRIVATE=false`, as AWS CloudHSM does.
    OnlyPrivateObjects,
    /// The token lacks AES-GCM, as a YubiHSM 2 does.
    NoGcm,
    /// The token omits the tag from the size of AES-GCM output, as NSS does.
    ShortOutputSize,
}

/// One token in a folder of its own. Any number of nodes can share it.
#[derive(Debug)]
pub struct SoftHsm {
    name: String,
    folder: Scratch,
    real_module: PathBuf,
    /// The settings that NSS needs when it is initialized.
    parameters: Option<String>,
    /// Raising it loses all sessions.
    epoch: AtomicU64,
    pin: Mutex<String>,
}

impl SoftHsm {
    /// Creates a token with the label `name` and the PIN [`PIN`]. Without SoftHSM, reports a skip.
    pub fn new(name: &str) -> Option<Self> {
        let has_tool = Command::new("pkcs11-tool").arg("--help").output().is_ok();
        let Some(real_module) = softhsm_module().filter(|_| has_tool) else {
            let test = std::thread::current().name().unwrap_or_default().to_owned();
            skipped("HSMs", &format!("{test} needs the packages softhsm2 and opensc"));
            return None;
        };
        let mut folder = Scratch::new("softhsm").expect("a temporary folder can be created");
        // A token's files do not help to explain a failed test.
        folder.passed();
        let tokens = folder.path().join("tokens");
        let settings = format!("directories.tokendir = {}\nlog.level = ERROR\n", tokens.display());
        fs::write(folder.path().join("softhsm2.conf"), settings).expect("the settings can be written");
        let token = Self {
            name: name.to_owned(),
            folder,
            real_module,
            parameters: None,
            epoch: AtomicU64::new(0),
            pin: Mutex::default(),
        };
        token.wipe();
        Some(token)
    }

    /// The member's name, which is also the token's label.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The folder of the token's files.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    fn file(&self, name: &str) -> String {
        self.folder().join(name).display().to_string()
    }

    /// Returns the configuration that reaches the token through the faulty module.
    pub fn member(&self) -> MemberConfig {
        let module = built_file(FAULTY_MODULE).expect("the faulty module is built");
        let mut member = self.direct_member();
        let real_module = std::mem::replace(&mut member.module, module);
        member.environment.extend([
            (
                "FAULTY_PKCS11_MODULE".to_owned(),
                real_module.display().to_string(),
            ),
            ("FAULTY_PKCS11_CONTROL".to_owned(), self.file("control")),
            (LOG_VARIABLE.to_owned(), self.file("log")),
        ]);
        if let Some(parameters) = &self.parameters {
            member
                .environment
                .insert("FAULTY_PKCS11_PARAMETERS".to_owned(), parameters.clone());
        }
        member
    }

    /// Puts a new NSS database with the same label and PIN behind the faulty module, in place of SoftHSM. The
    /// methods that run `pkcs11-tool` do not work afterwards. Without NSS, reports a skip.
    pub fn into_nss(mut self) -> Option<Self> {
        fs::write(self.file("pin"), PIN).expect("the PIN can be written");
        let database = format!("sql:{}", self.folder().display());
        let Ok(output) = Command::new("certutil")
            .args(["-N", "-d", &database, "-f", &self.file("pin")])
            .output()
        else {
            skipped("HSMs", "the tests with NSS need the package libnss3-tools");
            return None;
        };
        assert!(output.status.success(), "certutil: {output:?}");
        self.real_module = "libsoftokn3.so".into();
        self.parameters = Some(format!(
            "configdir='{database}' dbTokenDescription='{}'",
            self.name
        ));
        Some(self)
    }

    /// Returns the configuration that loads SoftHSM itself. Faults and counters do not apply to it.
    pub fn direct_member(&self) -> MemberConfig {
        MemberConfig {
            name: self.name.clone(),
            module: self.real_module.clone(),
            token_label: self.name.clone(),
            environment: BTreeMap::from([("SOFTHSM2_CONF".to_owned(), self.file("softhsm2.conf"))]),
        }
    }

    /// Replaces the current fault, with immediate effect.
    pub fn inject(&self, fault: Fault) {
        if matches!(fault, Fault::LostSessions | Fault::LostToken | Fault::LockedPin) {
            self.epoch.fetch_add(1, Ordering::SeqCst);
        }
        self.write_control(&match fault {
            Fault::Hang => "hang".to_owned(),
            Fault::Slow(delay) => format!("slow {}", delay.as_micros()),
            Fault::DeviceError => "device-error".to_owned(),
            Fault::LostSessions => "none".to_owned(),
            Fault::LostToken => "lost-token".to_owned(),
            Fault::LockedPin => "locked-pin".to_owned(),
            Fault::LastPinAttempt => "last-pin-attempt".to_owned(),
            Fault::HangAfterLogin => "hang-after-login".to_owned(),
            Fault::VagueRejection(code) => format!("vague-rejection {}", code as u32),
            Fault::Failing(prefix, code) => format!("fail {prefix} {} 100", code as u32),
            Fault::Flaky(code) => format!("fail C_ {} 5", code as u32),
            Fault::IvInPlace => "iv-in-place".to_owned(),
            Fault::IvAppended => "iv-appended".to_owned(),
            Fault::OnlyPrivateObjects => "only-private-objects".to_owned(),
            Fault::NoGcm => "no-gcm".to_owned(),
            Fault::ShortOutputSize => "short-output-size".to_owned(),
        });
    }

    /// Ends the current fault.
    pub fn heal(&self) {
        self.write_control("none");
    }

    fn write_control(&self, fault: &str) {
        let text = format!("{} {fault}\n", self.epoch.load(Ordering::SeqCst));
        let staged = self.file("control.new");
        let written = fs::write(&staged, text).and_then(|()| fs::rename(&staged, self.file("control")));
        written.expect("the control file can be written");
    }

    /// Counts the logins of all workers, including failed ones.
    pub fn login_attempts(&self) -> usize {
        self.count("login") + self.failed_logins()
    }

    /// Counts the failed logins of all workers.
    pub fn failed_logins(&self) -> usize {
        self.count("failed login")
    }

    /// Counts the encryptions of anything but test messages.
    pub fn encryptions(&self) -> usize {
        self.count("encryption")
    }

    /// Counts the calls that [`Fault::Failing`] and [`Fault::Flaky`] have failed.
    pub fn injected_failures(&self) -> usize {
        self.count("injected failure")
    }

    fn count(&self, event: &str) -> usize {
        let log = fs::read_to_string(self.file("log")).unwrap_or_default();
        log.lines().filter(|line| *line == event).count()
    }

    /// Sets the user's PIN. Workers stay logged in until their sessions are lost.
    pub fn set_pin(&self, pin: &str) {
        self.tool(&[
            "--login",
            "--login-type",
            "so",
            "--so-pin",
            OFFICER_PIN,
            "--init-pin",
            "--new-pin",
            pin,
        ]);
        pin.clone_into(&mut self.pin.lock().expect("no thread panicked"));
    }

    /// Replaces the token by an empty one with the PIN [`PIN`], and ends the current fault.
    pub fn wipe(&self) {
        self.initialize();
        self.set_pin(PIN);
        self.inject(Fault::LostSessions);
    }

    /// Replaces the token by an empty one that has no user PIN.
    pub fn wipe_without_user(&self) {
        self.initialize();
        self.inject(Fault::LostSessions);
    }

    fn initialize(&self) {
        self.inject(Fault::LostToken);
        let tokens = self.folder().join("tokens");
        let lock = self.lock();
        if tokens.exists() {
            fs::remove_dir_all(&tokens).expect("the token can be removed");
        }
        fs::create_dir(&tokens).expect("the token's folder can be created");
        drop(lock);
        self.tool(&["--init-token", "--label", &self.name, "--so-pin", OFFICER_PIN]);
    }

    /// Returns the sorted names of the token's keys, as `pkcs11-tool` sees them.
    pub fn key_names(&self) -> Vec<String> {
        let objects = self.as_user(&["--list-objects", "--type", "secrkey"]);
        let labels = objects
            .lines()
            .filter_map(|line| line.trim().strip_prefix("label:"));
        let names: BTreeSet<_> = labels
            .filter_map(|label| label.trim().strip_prefix(LABEL_PREFIX))
            .collect();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Runs `pkcs11-tool` with the user's PIN and returns its output. Faults and counters do not apply.
    pub fn as_user(&self, arguments: &[&str]) -> String {
        let pin = self.pin.lock().expect("no thread panicked").clone();
        self.tool(&[&["--login", "--pin", &pin], arguments].concat())
    }

    fn tool(&self, arguments: &[&str]) -> String {
        let _lock = self.lock();
        let mut command = Command::new("pkcs11-tool");
        command
            .arg("--module")
            .arg(&self.real_module)
            .args(["--slot-index", "0"])
            .args(arguments);
        let output = command.env("SOFTHSM2_CONF", self.file("softhsm2.conf")).output();
        let output = output.expect("pkcs11-tool can be started");
        assert!(
            output.status.success(),
            "pkcs11-tool: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Acquires the lock that the faulty module holds while it uses the token's files.
    fn lock(&self) -> File {
        let file = File::create(self.file("control.lock")).expect("the lock file can be created");
        file.lock().expect("the token can be locked");
        file
    }
}

/// Two tokens that form a cluster.
#[derive(Debug)]
pub struct HsmPair {
    /// The member `hsm-a`.
    pub a: SoftHsm,
    /// The member `hsm-b`.
    pub b: SoftHsm,
    trust_anchor: PathBuf,
}

impl HsmPair {
    /// Creates two tokens that share a transfer key. Without SoftHSM, reports a skip.
    pub fn new() -> Option<Self> {
        let pair = Self::unprepared()?;
        pair.prepare();
        Some(pair)
    }

    /// Creates two empty tokens. Without SoftHSM, reports a skip.
    pub fn unprepared() -> Option<Self> {
        Some(Self::of(SoftHsm::new("hsm-a")?, SoftHsm::new("hsm-b")?))
    }

    /// Combines two tokens, without preparing them.
    pub fn of(a: SoftHsm, b: SoftHsm) -> Self {
        let authority = Authority::open_or_create(a.folder(), "hsm", DEVELOPMENT_MARK);
        let trust_anchor = authority.expect("a CA can be created").certificate().to_owned();
        Self { a, b, trust_anchor }
    }

    /// Gives both tokens the transfer key. Its logins are not counted.
    pub fn prepare(&self) {
        let mut config = self.config(&[]);
        for member in &mut config.members {
            member.environment.remove(LOG_VARIABLE);
        }
        let pin = self.a.pin.lock().expect("no thread panicked").clone();
        // The caller may be inside a runtime already.
        let preparing = std::thread::spawn(move || {
            let options = PrepareOptions {
                generate: true,
                ..PrepareOptions::default()
            };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let report = |_: &str, outcome: Result<_, _>| drop(outcome.expect("each token can be prepared"));
            let worker = worker();
            let preparing = kms_hsm::prepare(&config, &worker, &pin, &options, report);
            runtime.expect("a runtime can be built").block_on(preparing)
        });
        preparing
            .join()
            .expect("nothing panicked")
            .expect("the tokens can be prepared");
    }

    /// Returns the pair's configuration. Its timeout allows for a busy machine.
    pub fn config(&self, accounts: &[&str]) -> ClusterConfig {
        ClusterConfig {
            id: CLUSTER_ID.to_owned(),
            accounts: accounts.iter().map(|account| (*account).to_owned()).collect(),
            trust_anchor: self.trust_anchor.clone(),
            pin: "{password}".to_owned(),
            gcm_iv: GcmIv::Caller,
            key_sync: KeySync::Concord,
            timeout_ms: 1000,
            sessions: 8,
            queued_calls_max: 1024,
            members: vec![self.a.member(), self.b.member()],
        }
    }

    /// Returns [`Self::config`] as text to append to a node's configuration.
    pub fn config_toml(&self, accounts: &[&str]) -> String {
        to_toml(&self.config(accounts))
    }

    /// Returns the PEM certificate for `TrustAnchorCertificate`.
    pub fn trust_anchor(&self) -> String {
        fs::read_to_string(&self.trust_anchor).expect("the trust anchor can be read")
    }
}

/// Formats a cluster as an `[[hsm_clusters]]` entry.
pub fn to_toml(config: &ClusterConfig) -> String {
    // JSON's strings, numbers and arrays are valid TOML.
    let table = |header: &str, values: serde_json::Value| {
        let entries = values.as_object().into_iter().flatten();
        let lines: Vec<String> = entries.map(|(key, value)| format!("{key} = {value}\n")).collect();
        format!("\n{header}\n{}", lines.concat())
    };
    let settings = serde_json::json!({
        "id": config.id, "accounts": config.accounts, "trust_anchor": config.trust_anchor, "pin": config.pin,
        "gcm_iv": config.gcm_iv, "key_sync": config.key_sync, "timeout_ms": config.timeout_ms,
        "sessions": config.sessions, "queued_calls_max": config.queued_calls_max,
    });
    let mut text = table("[[hsm_clusters]]", settings);
    for member in &config.members {
        let settings = serde_json::json!({ "name": member.name, "module": member.module, "token_label": member.token_label });
        text += &table("[[hsm_clusters.members]]", settings);
        text += &table(
            "[hsm_clusters.members.environment]",
            serde_json::json!(member.environment),
        );
    }
    text
}

/// Returns the command that runs a worker of the `kmsd` under test.
pub fn worker() -> WorkerCommand {
    WorkerCommand::kmsd(binaries().expect("the binaries are built").kmsd, true)
}
