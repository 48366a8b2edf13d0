//! Creates, deletes and lists the keys of a cluster.

use super::{Cluster, HsmKey, NAME_BYTES_MAX, crypt};
use crate::connection::SLOW_TIMEOUT;
use crate::error::join;
use crate::member::{LIST_TIMEOUT, Member};
use crate::protocol::{Operation, Outcome, Response, TEST_MESSAGE};
use crate::{Cause, HsmError, KeySync, MemberError};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How often a member is asked for a key that the vendor's software is still copying.
const VENDOR_COPY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A step that the creation of a key has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateStep {
    /// The wrapped key exists, but no HSM stores it. This step is absent if the vendor copies keys.
    Generated,
    /// This many members have stored the key.
    Stored(usize),
    /// A second member has decrypted what the first encrypted.
    Verified,
}

impl Cluster {
    /// Creates a key in every member that is in service, and checks that two of them hold the same key.
    /// `name` must never have been used.
    ///
    /// If the vendor's module presents all HSMs as one member, that module is responsible for the second
    /// copy.
    ///
    /// # Errors
    /// Returns [`HsmError::TooFewMembers`] after removing what it has stored, as far as the members respond.
    /// If a member refused or failed only temporarily, the error is [`HsmError::Unavailable`].
    pub async fn create_key(&self, name: &str) -> Result<HsmKey, HsmError> {
        self.create_key_with_progress(name, |_| {}).await
    }

    /// Works as [`Self::create_key`], and reports each step.
    ///
    /// # Errors
    /// As for [`Self::create_key`].
    pub async fn create_key_with_progress(
        &self,
        name: &str,
        progress: impl Fn(CreateStep) + Send + Sync,
    ) -> Result<HsmKey, HsmError> {
        check_name(name)?;
        let _queued = self.enqueue()?;
        let mut creation = Creation {
            key: HsmKey {
                name: name.to_owned(),
                wrapped: Vec::new(),
            },
            members: Vec::new(),
            written: Vec::new(),
            failures: Vec::new(),
        };
        self.wait_for_starting_members().await;
        for member in &self.members {
            match member.serving() {
                Ok(_) => creation.members.push(member),
                Err(error) => creation.failures.push(error),
            }
        }
        if creation.run(self, &progress).await {
            return Ok(creation.key);
        }
        for member in creation.written {
            // An object that stays behind is listed as an orphan.
            let _ = member
                .call(Operation::DestroyKey(name.to_owned()), SLOW_TIMEOUT)
                .await;
        }
        let reasons = join(&creation.failures);
        // A member stays in service after a refusal, whose code may name no reason.
        if creation
            .failures
            .iter()
            .any(|error| error.cause.is_temporary() || error.cause == Cause::Refused)
        {
            return Err(HsmError::Unavailable(reasons));
        }
        Err(HsmError::TooFewMembers(reasons))
    }

    /// Waits briefly, so that a key can be created right after the cluster has started.
    async fn wait_for_starting_members(&self) {
        let mut changes = self.changes();
        let started = async {
            while self
                .members
                .iter()
                .any(|member| matches!(member.worker(), Ok(None)))
            {
                // This cannot fail, because the cluster owns the sender.
                let _ = changes.changed().await;
            }
        };
        let _ = timeout_at(self.wait_deadline(), started).await;
    }

    /// Destroys a key in every member that is in service. It can be repeated.
    ///
    /// # Errors
    /// Fails unless every member of the cluster has confirmed that it no longer holds the key.
    pub async fn delete_key(&self, name: &str) -> Result<(), HsmError> {
        check_name(name)?;
        let mut result = Ok(());
        for member in &self.members {
            let destroyed = member
                .call(Operation::DestroyKey(name.to_owned()), SLOW_TIMEOUT)
                .await;
            result = result.and(destroyed.map(drop));
        }
        Ok(result?)
    }

    /// Returns the name of each member with the names of the keys that it holds.
    pub async fn list_keys(&self) -> Vec<(String, Result<BTreeSet<String>, MemberError>)> {
        let mut lists = Vec::new();
        for member in &self.members {
            let listed = member.call(Operation::ListKeys(()), LIST_TIMEOUT).await;
            let names = listed.map(|response| response.names.into_iter().collect());
            lists.push((member.name().to_owned(), names));
        }
        lists
    }
}

/// The creation of one key.
struct Creation<'a> {
    key: HsmKey,
    /// The members that were in service at the start.
    members: Vec<&'a Member>,
    /// The members that may have stored the key.
    written: Vec<&'a Member>,
    failures: Vec<MemberError>,
}

impl<'a> Creation<'a> {
    /// Returns whether enough members hold the key. Otherwise `failures` has the reasons.
    async fn run(&mut self, cluster: &Cluster, progress: &(impl Fn(CreateStep) + Sync)) -> bool {
        let key_sync = cluster.common.config.key_sync;
        let copies_needed = match (key_sync, cluster.members.len()) {
            (KeySync::Vendor, 1) => 1,
            _ => 2,
        };
        if self.members.len() < copies_needed {
            return false;
        }
        let holders = match key_sync {
            KeySync::Concord => self.store_everywhere(progress).await,
            KeySync::Vendor => self.store_once(cluster, progress).await,
        };
        let Some(holders) = holders.filter(|holders| holders.len() >= copies_needed) else {
            return false;
        };
        let is_verified = self.count_agreeing(&holders).await >= copies_needed;
        if is_verified {
            progress(CreateStep::Verified);
        }
        is_verified
    }

    /// Generates a wrapped key and unwraps it into every member. Returns the members that hold it.
    async fn store_everywhere(&mut self, progress: &(impl Fn(CreateStep) + Sync)) -> Option<Vec<&'a Member>> {
        while self.key.wrapped.is_empty() {
            match self
                .members
                .first()?
                .call(Operation::GenerateWrappedKey(()), SLOW_TIMEOUT)
                .await
            {
                Ok(response) if !response.data.is_empty() => self.key.wrapped = response.data.to_vec(),
                result => {
                    let member = self.members.remove(0);
                    let empty = || member.error(Cause::Refused, "it returned an empty wrapped key");
                    self.failures.push(result.err().unwrap_or_else(empty));
                }
            }
        }
        progress(CreateStep::Generated);
        let mut holders = Vec::new();
        for member in self.members.clone() {
            if self.store(member).await? {
                holders.push(member);
                progress(CreateStep::Stored(holders.len()));
            }
        }
        Some(holders)
    }

    /// Generates the key in one member and waits until the vendor's software has copied it to the others.
    /// There is no second attempt, which could leave two different keys with one name.
    async fn store_once(
        &mut self,
        cluster: &Cluster,
        progress: &(impl Fn(CreateStep) + Sync),
    ) -> Option<Vec<&'a Member>> {
        let mut holders = vec![*self.members.first()?];
        self.store(holders[0]).await?.then_some(())?;
        progress(CreateStep::Stored(1));
        let deadline = cluster.wait_deadline();
        for member in self.members.clone().into_iter().skip(1) {
            let loaded = loop {
                match member
                    .call(Operation::LoadKey((&self.key).into()), SLOW_TIMEOUT)
                    .await
                {
                    Err(error) if error.cause == Cause::KeyNotFound && Instant::now() < deadline => {}
                    result => break result,
                }
                sleep(VENDOR_COPY_POLL_INTERVAL).await;
            };
            match loaded {
                Ok(_) => {
                    holders.push(member);
                    progress(CreateStep::Stored(holders.len()));
                }
                Err(error) => self.failures.push(error),
            }
        }
        Some(holders)
    }

    /// Returns whether the member stored the key, or `None` if the creation must be abandoned.
    async fn store(&mut self, member: &'a Member) -> Option<bool> {
        let result = member
            .call(Operation::StoreNewKey((&self.key).into()), SLOW_TIMEOUT)
            .await;
        if result
            .as_ref()
            .is_ok_and(|response| response.outcome() == Outcome::NameInUse)
        {
            let detail = "it already holds a key of this name; check that no two members name the same token";
            self.failures.push(member.error(Cause::Refused, detail));
            return None;
        }
        self.written.push(member);
        Some(result.map_err(|error| self.failures.push(error)).is_ok())
    }

    /// Encrypts in one member, and counts the members that decrypt the result.
    async fn count_agreeing(&mut self, holders: &[&Member]) -> usize {
        let mut ciphertext = None;
        let mut agreeing = 0;
        for member in holders {
            match self.check(member, &mut ciphertext).await {
                Ok(()) => agreeing += 1,
                Err(error) => self.failures.push(error),
            }
        }
        agreeing
    }

    /// Decrypts the test ciphertext, after producing it if no member has done so yet.
    async fn check(&self, member: &Member, ciphertext: &mut Option<Response>) -> Result<(), MemberError> {
        let ciphertext = match ciphertext {
            Some(ciphertext) => ciphertext,
            None => {
                let encrypt = Operation::Encrypt(crypt(&self.key, TEST_MESSAGE, &[], TEST_MESSAGE));
                ciphertext.insert(self.use_key(member, &encrypt).await?)
            }
        };
        let decrypt = Operation::Decrypt(crypt(&self.key, TEST_MESSAGE, &ciphertext.iv, &ciphertext.data));
        if self.use_key(member, &decrypt).await?.data != TEST_MESSAGE[..] {
            return Err(member.error(Cause::Refused, "it cannot decrypt what another HSM encrypted"));
        }
        Ok(())
    }

    async fn use_key(&self, member: &Member, operation: &Operation) -> Result<Response, MemberError> {
        let serving = member.serving()?;
        let session = member.session(&serving).await?;
        member
            .call_with_key(&serving, session, &self.key, operation, SLOW_TIMEOUT)
            .await
    }
}

fn check_name(name: &str) -> Result<(), HsmError> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        let problem = format!("the name of an HSM key must have 1 to {NAME_BYTES_MAX} printable characters");
        return Err(HsmError::InvalidInput(problem));
    }
    Ok(())
}
