//! Gives every member of a cluster the transfer key.
//!
//! The key is generated in one HSM. It reaches another wrapped with RSA-OAEP under a temporary key that was
//! generated there, so it is never in plaintext outside an HSM.

use crate::connection::{Connection, RSA_GENERATION_TIMEOUT};
use crate::error::join;
use crate::protocol::{Operation, RsaCiphertext};
use crate::{Cause, ClusterConfig, HsmError, KeySync, MemberConfig, MemberError, OaepHash, WorkerCommand};
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// The security officer's PIN of each member, by the member's name.
pub type OfficerPins = BTreeMap<String, Zeroizing<String>>;

/// The choices of [`prepare`].
#[derive(Default)]
pub struct PrepareOptions {
    /// Generate a transfer key if every member responds and none has one.
    pub generate: bool,
    /// If not empty, the transfer key has `CKA_TRUSTED` and can be exported only with an officer's consent.
    pub officer_pins: OfficerPins,
}

/// What [`prepare`] did with one member. In every case, the member has passed a test of its transfer key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Prepared {
    /// It had the transfer key.
    Unchanged,
    /// It generated the transfer key.
    Generated,
    /// It received the transfer key from the member with this name.
    CopiedFrom(String),
}

/// A member that is logged in as the user.
struct Hsm<'a> {
    name: &'a str,
    connection: Connection,
    pin: &'a str,
    officer_pin: Option<&'a str>,
    /// Whether its transfer key is trusted, or `None` if it has none.
    trusted: Option<bool>,
}

/// Gives every member that responds the transfer key, and calls `report` once for each member. It never
/// replaces or deletes a key, so it can be repeated. Returns whether the transfer key is trusted.
///
/// # Errors
/// Fails at the first rejected PIN, so that a wrong one costs one login. Also fails if there is no key to
/// copy.
pub async fn prepare(
    config: &ClusterConfig,
    worker: &WorkerCommand,
    password: &str,
    options: &PrepareOptions,
    mut report: impl FnMut(&str, Result<Prepared, MemberError>),
) -> Result<bool, HsmError> {
    if config.key_sync == KeySync::Vendor {
        return Err(invalid(
            "the cluster has key_sync = \"vendor\", which needs no transfer key",
        ));
    }

    let pin = config.pin_for(password);
    let mut hsms = Vec::new();
    let mut failures = Vec::new();
    for member in &config.members {
        match Hsm::open(member, worker, &pin, options).await {
            Ok(hsm) => hsms.push(hsm),
            Err(error) if error.cause == Cause::PinRejected => return Err(error.into()),
            Err(error) => failures.push(error),
        }
    }

    let source = hsms.remove(choose_source(&hsms, &failures, options)?);
    let trusted = decide_trust(&source, &hsms, options)?;

    let has_transfer_key = source.trusted.is_some();
    let outcome = if has_transfer_key {
        Prepared::Unchanged
    } else {
        source.generate().await?;
        Prepared::Generated
    };
    let sample = source
        .connection
        .call(Operation::GenerateWrappedKey(()))
        .await?
        .data;
    report(source.name, Ok(outcome));

    for hsm in &hsms {
        match provide_and_test(&source, hsm, &sample).await {
            Err(error) if error.cause == Cause::PinRejected => return Err(error.into()),
            outcome => report(hsm.name, outcome),
        }
    }

    for error in failures {
        report(&error.member.clone(), Err(error));
    }
    Ok(trusted)
}

/// Returns the index of the first HSM that has the transfer key, or of the HSM that is to generate it.
fn choose_source(
    hsms: &[Hsm<'_>],
    failures: &[MemberError],
    options: &PrepareOptions,
) -> Result<usize, HsmError> {
    if let Some(holder) = hsms.iter().position(|hsm| hsm.trusted.is_some()) {
        return Ok(holder);
    }

    if !failures.is_empty() {
        return Err(invalid(&format!(
            "no HSM that responds has the transfer key, and one that does not respond may have it: {}",
            join(failures)
        )));
    }
    if !options.generate || hsms.is_empty() {
        return Err(invalid(
            "no HSM has the transfer key. If the cluster is new, pass --new to generate one. Otherwise add an \
             HSM that has it to the configuration, because existing keys are lost without it",
        ));
    }
    Ok(0)
}

/// Returns whether the transfer key is or will be trusted. Fails if the officers' PINs do not fit that.
fn decide_trust(source: &Hsm<'_>, others: &[Hsm<'_>], options: &PrepareOptions) -> Result<bool, HsmError> {
    let with_officer = !options.officer_pins.is_empty();
    let trusted = source.trusted.unwrap_or(with_officer);
    if with_officer && !trusted {
        return Err(invalid(
            "the transfer key was generated without the security officer and cannot become trusted; omit the \
             officer's PIN",
        ));
    }

    let is_writing = source.trusted.is_none() || others.iter().any(|hsm| hsm.trusted.is_none());
    let mut involved = others.iter().filter(|hsm| hsm.trusted.is_none()).chain([source]);
    if trusted
        && is_writing
        && let Some(hsm) = involved.find(|hsm| hsm.officer_pin.is_none())
    {
        return Err(invalid(&format!(
            "a trusted transfer key needs the security officer's PIN of {}; pass --officer or \
             --officer-pin-file",
            hsm.name
        )));
    }
    Ok(trusted)
}

/// Copies the transfer key to `hsm` if it has none, and tests it with `sample`, a key wrapped by `source`.
async fn provide_and_test(source: &Hsm<'_>, hsm: &Hsm<'_>, sample: &[u8]) -> Result<Prepared, MemberError> {
    let outcome = match hsm.trusted {
        Some(_) => Prepared::Unchanged,
        None => {
            copy(source, hsm).await?;
            Prepared::CopiedFrom(source.name.to_owned())
        }
    };

    match hsm
        .connection
        .call(Operation::TestTransferKey(sample.to_vec()))
        .await
    {
        Ok(_) => Ok(outcome),
        // Either of the two may be the one with the wrong key.
        Err(error) if error.cause == Cause::NotPrepared => {
            let detail = format!(
                "its transfer key differs from that of {}; delete the object concord-transfer-key \
                 from the HSM that does not hold the key store's keys, and run this command again",
                source.name
            );
            Err(hsm.connection.error(Cause::NotPrepared, detail))
        }
        Err(error) => Err(error),
    }
}

impl<'a> Hsm<'a> {
    async fn open(
        member: &'a MemberConfig,
        worker: &WorkerCommand,
        pin: &'a str,
        options: &'a PrepareOptions,
    ) -> Result<Self, MemberError> {
        let connection = Connection::open(member, worker, 1).await?;
        connection.login(pin, false).await?;
        let trusted = match connection.call(Operation::FindTransferKey(())).await {
            Ok(response) => Some(response.trusted),
            Err(error) if error.cause == Cause::NotPrepared => None,
            Err(error) => return Err(error),
        };
        Ok(Self {
            name: &member.name,
            officer_pin: options.officer_pins.get(&member.name).map(|pin| pin.as_str()),
            connection,
            pin,
            trusted,
        })
    }

    async fn generate(&self) -> Result<(), MemberError> {
        self.become_officer().await?;
        self.connection.call(Operation::GenerateTransferKey(())).await?;
        self.commit().await
    }

    /// Logs in as the security officer, if the transfer key is trusted.
    async fn become_officer(&self) -> Result<(), MemberError> {
        match self.officer_pin {
            Some(pin) => self.connection.login(pin, true).await,
            None => Ok(()),
        }
    }

    async fn become_user(&self) -> Result<(), MemberError> {
        match self.officer_pin {
            Some(_) => self.connection.login(self.pin, false).await,
            None => Ok(()),
        }
    }

    /// Stores the key that the security officer has created. The user's own key is stored already.
    async fn commit(&self) -> Result<(), MemberError> {
        self.become_user().await?;
        if self.officer_pin.is_some() {
            self.connection.call(Operation::CommitTransferKey(())).await?;
        }
        Ok(())
    }
}

async fn copy(source: &Hsm<'_>, target: &Hsm<'_>) -> Result<(), MemberError> {
    target.become_officer().await?;
    let generate = Operation::GenerateImportKey(());
    let mut recipient = target
        .connection
        .call_within(generate, RSA_GENERATION_TIMEOUT, None)
        .await?;
    source.become_officer().await?;
    source
        .connection
        .call(Operation::SetRecipient(
            recipient.public_keys.pop().unwrap_or_default(),
        ))
        .await?;
    source.become_user().await?;
    match transfer(source, target, OaepHash::Sha256).await {
        // A token that lacks the hash may return the same code as a busy one.
        Err(error) if matches!(error.cause, Cause::Refused | Cause::Busy) => {
            transfer(source, target, OaepHash::Sha1).await?
        }
        result => result?,
    }
    target.commit().await
}

async fn transfer(source: &Hsm<'_>, target: &Hsm<'_>, hash: OaepHash) -> Result<(), MemberError> {
    let wrapped = source
        .connection
        .call(Operation::ExportTransferKey(hash.into()))
        .await?;
    let import = Operation::ImportTransferKey(RsaCiphertext {
        label: String::new(),
        hash: hash.into(),
        bytes: wrapped.data.to_vec(),
    });
    target.connection.call(import).await.map(drop)
}

fn invalid(problem: &str) -> HsmError {
    HsmError::InvalidInput(problem.to_owned())
}
