//! The seal calls of a node that is not sealed. Each acts on this node only. `kms-server` has
//! those of a sealed node.

use crate::call::AdminCall;
use futures_util::future::join_all;
use kms_crypto::wrap::RootKey;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::KeyArn;
use kms_keyring::seal::manager::{conflict, refusal, secret};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_seal::{Action, Passphrase, Quorum, Seal, SealError, SealName, Secret};
use kms_tasks::backup::is_standalone;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// How long the removal of a seal waits for a backup, and how often it looks for one.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(15);
const BACKUP_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl AdminCall {
    /// Has no effect, because the node is not sealed. The secret is zeroized without being tried.
    pub(crate) async fn unseal(
        &self,
        request: v1::UnsealRequest,
    ) -> Result<v1::UnsealResponse, OperationError> {
        secret(request.secret)?;
        Ok(v1::UnsealResponse { name: None })
    }

    /// Returns the stored seals of the root key in use.
    pub(crate) async fn export_seals(
        &self,
        _: v1::ExportSealsRequest,
    ) -> Result<v1::ExportSealsResponse, OperationError> {
        let seals = self.seals.export().await?;
        Ok(v1::ExportSealsResponse { seals })
    }

    /// Always fails: a node that has its root key verifies each new seal against it.
    pub(crate) async fn install_seals(
        &self,
        _: v1::InstallSealsRequest,
    ) -> Result<v1::InstallSealsResponse, OperationError> {
        Err(conflict(
            "this node is not sealed: give it seals with `kmsctl seal add`",
        ))
    }

    /// Creates a shamir or passphrase seal without storing it, so that the operator holds the shares before
    /// any node relies on them.
    pub(crate) async fn create_seal(
        &self,
        request: v1::CreateSealRequest,
    ) -> Result<v1::CreateSealResponse, OperationError> {
        let passphrase = request.passphrase.map(Zeroizing::new);
        let name: SealName = request.name.parse().map_err(refusal)?;

        self.prepare_seal_change().await?;
        self.seals.check_new_secrets()?;
        self.check_name_is_not_configured(&name)?;
        if self.find_seal(&name).await?.is_some() {
            return Err(conflict(format!("a seal named \"{name}\" already exists")));
        }

        let store = self.seals.store();
        let root = self.sealed_key()?;
        let created = match (request.threshold, request.share_count, passphrase) {
            (Some(threshold), Some(count), None) => {
                store.create_shares(name, &root, Quorum::new(threshold, count).map_err(refusal)?)
            }
            (None, None, Some(text)) => {
                let passphrase = Passphrase::new(&text).map_err(refusal)?;
                let created = store.create_passphrase(name, &root, &passphrase).await;
                created.map(|seal| (seal, Vec::new()))
            }
            _ => return Err(invalid("set either share_count and threshold, or passphrase")),
        };
        let (seal, shares) = created.map_err(refusal)?;

        Ok(v1::CreateSealResponse {
            seals: kms_seal::encode_seals(&[seal]),
            shares: shares.iter().map(|share| share.to_text().to_string()).collect(),
        })
    }

    /// Adds a seal, or tests it again if the node already has it. It never replaces a seal.
    pub(crate) async fn add_seal(
        &self,
        request: v1::AddSealRequest,
    ) -> Result<v1::AddSealResponse, OperationError> {
        let secret = secret(request.secret)?;
        let name: SealName = request.name.parse().map_err(refusal)?;
        let _changing = self.seals.lock().await;
        self.prepare_seal_change().await?;
        let existing = self.find_seal(&name).await?;
        match (request.seals, secret) {
            (Some(encoded), secret) => {
                self.add_manual_seal(&name, existing.as_ref(), &encoded, secret)
                    .await?
            }
            (None, None) => self.add_configured_seal(&name, existing.as_ref()).await?,
            (None, Some(_)) => return Err(invalid("a seal from the configuration has no secret to submit")),
        }

        let seal = self.find_seal(&name).await?;
        if (existing.is_none() || request.keep)
            && let Some(seal) = seal.clone()
        {
            let recording = self.seals.change(move |store| {
                store.record_change(Action::Added, &seal)?;
                store.clear_reinstatement(&seal.name)
            });
            recording.await?;
            // Until a retry succeeds, a restore at worst treats the seal as still removed.
            self.upload_seal_changes().await;
        }

        Ok(v1::AddSealResponse {
            added: existing.is_none(),
            seal: seal.map(|seal| self.seals.status_of(&seal)),
        })
    }

    /// Records the node's changes of seals in its backup store, if it has one. Returns why that failed.
    async fn upload_seal_changes(&self) -> Option<String> {
        let uploaded = self.backups.as_ref()?.upload_seal_changes().await;
        uploaded.err().map(|error| error.to_string())
    }

    async fn add_configured_seal(
        &self,
        name: &SealName,
        existing: Option<&Seal>,
    ) -> Result<(), OperationError> {
        if let Some(seal) = existing {
            if !seal.provider().is_automatic() {
                return Err(name_in_use(seal));
            }
            return self.seals.test(seal, None).await.map_err(|error| match error {
                OperationError::Unavailable(_) => error,
                _ => conflict(format!(
                    "a seal named \"{name}\" already exists, and does not open: {error}. Repair it, or add its \
                     replacement under another name. If this node has a new token of its own, such as a TPM, first \
                     run `kmsctl --endpoint ADMIN_URL seal remove {name}` for this node alone"
                )),
            });
        }
        let root = self.sealed_key()?;
        let is_own_key = |arn: &str| self.is_own_key(arn);
        let created = self.seals.store().create(name, &root, &is_own_key).await;
        created.map(drop).map_err(refusal)
    }

    /// Whether `arn` names a key of this region, which could never unseal the region.
    pub(crate) fn is_own_key(&self, arn: &str) -> bool {
        arn.parse::<KeyArn>().is_ok_and(|arn| {
            let account = arn.account;
            let key_id = arn.key_id;
            arn.region == self.config.region
                && self.raft.view().state.key(&KeyName { account, key_id }).is_some()
        })
    }

    async fn add_manual_seal(
        &self,
        name: &SealName,
        existing: Option<&Seal>,
        encoded: &[u8],
        secret: Option<Secret>,
    ) -> Result<(), OperationError> {
        let root = self.sealed_key()?;
        let mut received = kms_seal::decode_seals(encoded).map_err(refusal)?.into_iter();
        let seal =
            received.find(|seal| seal.name == *name && seal.holds(&root) && !seal.provider().is_automatic());
        let seal = seal.ok_or_else(|| {
            let id = root.id();
            invalid(format!(
                "the request has no shamir or passphrase seal \"{name}\" of root key {id}"
            ))
        })?;
        match existing {
            Some(own) if (own.provider(), own.created_at_ms) != (seal.provider(), seal.created_at_ms) => {
                Err(name_in_use(own))
            }
            Some(own) if secret.is_some() => self.seals.test(own, secret.as_ref()).await,
            Some(_) => Ok(()),
            None => self.store_manual_seal(seal, secret).await,
        }
    }

    async fn store_manual_seal(&self, mut seal: Seal, secret: Option<Secret>) -> Result<(), OperationError> {
        self.seals.check_new_secrets()?;
        self.check_name_is_not_configured(&seal.name)?;
        if let Some(secret) = secret {
            self.seals.open(&seal, &secret).await?;
            seal.tested_at_ms = Some(self.clock.now().0);
        }
        let root = self.sealed_key()?;
        self.seals.change(move |store| store.store(seal, &root)).await
    }

    /// Removes a seal, provided that the node can start and the region can be restored without it. A
    /// compromised seal is removed without waiting for a backup that the other seals open.
    pub(crate) async fn remove_seal(
        &self,
        request: v1::RemoveSealRequest,
    ) -> Result<v1::RemoveSealResponse, OperationError> {
        let name: SealName = request.name.parse().map_err(refusal)?;
        let _changing = self.seals.lock().await;
        self.prepare_seal_change().await?;

        let (named, others): (Vec<Seal>, Vec<Seal>) = self
            .own_seals()
            .await?
            .into_iter()
            .partition(|seal| seal.name == name);
        let seal = named.into_iter().next();
        if seal.is_some() {
            self.check_another_seal_opens(&name, others.clone()).await?;
            if !request.compromised {
                Box::pin(self.await_backup_that_opens_without(&name, others)).await?;
            }
        }
        if request.dry_run {
            return Ok(v1::RemoveSealResponse::default());
        }

        let removed = seal.is_some();
        if let Some(seal) = seal {
            let removing = self.seals.change(move |store| {
                store.record_change(Action::Removed, &seal)?;
                match store.remove(&seal.name, seal.root_key) {
                    // Another node that shares the root key file may just have deleted it.
                    Ok(()) | Err(SealError::NoSuchSeal(_)) => store.clear_reinstatement(&seal.name),
                    failed => failed,
                }
            });
            removing.await?;
        }
        self.seals.forget_file(&name);

        Ok(v1::RemoveSealResponse {
            removed,
            unrecorded_reason: self.upload_seal_changes().await,
        })
    }

    /// Waits until one of `others` opens the backup from which a restore would start.
    async fn await_backup_that_opens_without(
        &self,
        name: &SealName,
        others: Vec<Seal>,
    ) -> Result<(), OperationError> {
        let Some(backups) = &self.backups else {
            return Ok(());
        };
        // Without a rotation, every backup has the same root key, so the store need not be read.
        let has_one_root_key = self
            .raft
            .view()
            .state
            .key_hierarchy()
            .is_none_or(|keys| keys.former_root_keys.is_empty());
        let standalone = others
            .iter()
            .filter(|seal| is_standalone(seal))
            .cloned()
            .collect();
        if has_one_root_key && self.check_another_seal_opens(name, standalone).await.is_ok() {
            return Ok(());
        }

        let mut reason = "the store does not respond".to_owned();
        let waiting = async {
            loop {
                reason = match backups.usable_seals(&others).await {
                    Ok(usable) => match self.check_another_seal_opens(name, usable).await {
                        Ok(()) => return,
                        Err(_) => "no intact backup carries one yet".to_owned(),
                    },
                    Err(error) => error.to_string(),
                };
                tokio::time::sleep(BACKUP_POLL_INTERVAL).await;
            }
        };
        let waited = tokio::time::timeout(BACKUP_TIMEOUT, waiting).await;
        waited.map_err(|_| conflict(format!(
            "seal \"{name}\" cannot be removed until a remaining seal opens a stored backup: {reason}. Repeat the \
             command when the backup store works. If the seal cannot wait, add --compromised"
        )))
    }

    /// Fails unless one of `others` can replace the seal `name`. Shares and passphrases count if they were
    /// tested. An automatic seal counts only if it opens now.
    async fn check_another_seal_opens(
        &self,
        name: &SealName,
        mut others: Vec<Seal>,
    ) -> Result<(), OperationError> {
        // Removing a file seal deletes its file, even if a second entry names the same file.
        if let Some(file) = self.file_of(name) {
            others.retain(|other| self.file_of(&other.name).as_ref() != Some(&file));
        }
        let (automatic, manual): (Vec<Seal>, Vec<Seal>) = others
            .into_iter()
            .partition(|seal| seal.provider().is_automatic());
        if manual.iter().any(|seal| seal.tested_at_ms.is_some()) {
            return Ok(());
        }
        let results = join_all(automatic.iter().map(|seal| self.seals.test(seal, None))).await;
        if results.iter().any(Result::is_ok) {
            return Ok(());
        }
        for result in results {
            if let Err(busy @ OperationError::Unavailable(_)) = result {
                return Err(busy);
            }
        }
        let failing = automatic
            .iter()
            .map(|seal| format!(" Seal \"{}\" does not open.", seal.name));
        let untested = manual
            .iter()
            .map(|seal| format!(" Seal \"{}\" is untested.", seal.name));
        Err(conflict(format!(
            "seal \"{name}\" cannot be removed, because the node has no other tested seal.{} First run `kmsctl \
             seal add` or `kmsctl seal test` for another seal",
            failing.chain(untested).collect::<String>()
        )))
    }

    /// Opens a seal, and records that it works.
    pub(crate) async fn test_seal(
        &self,
        request: v1::TestSealRequest,
    ) -> Result<v1::TestSealResponse, OperationError> {
        let secret = secret(request.secret)?;
        let name: SealName = request.name.parse().map_err(refusal)?;
        self.seals.reconfigure().await?;

        let missing = || {
            let config = self.seals.store().config();
            let file = config.files().find(|(entry, _)| **entry == name);
            let cause =
                file.map(|(_, path)| format!(": {} is missing, or has another root key", path.display()));
            conflict(format!(
                "this node has no seal named \"{name}\"{}",
                cause.unwrap_or_default()
            ))
        };
        let seal = self.find_seal(&name).await?.ok_or_else(missing)?;
        if seal.provider().is_automatic() == secret.is_some() {
            let verb = if secret.is_some() { "takes no" } else { "needs its" };
            return Err(invalid(format!(
                "{} seal \"{name}\" {verb} secret",
                seal.provider()
            )));
        }

        self.seals.test(&seal, secret.as_ref()).await?;
        Ok(v1::TestSealResponse {})
    }

    /// Checks that the region allows changes to seals, and rereads their configuration.
    async fn prepare_seal_change(&self) -> Result<(), OperationError> {
        if self.raft.view().state.root_key_rotation().is_some() {
            return Err(conflict(
                "a root key rotation is in progress: finish it, or run `kmsctl seal rotate --cancel`",
            ));
        }
        self.seals.reconfigure().await
    }

    fn check_name_is_not_configured(&self, name: &SealName) -> Result<(), OperationError> {
        match self
            .seals
            .store()
            .config()
            .entries
            .get(name)
            .map(|entry| entry.provider())
        {
            Some(provider) if provider.is_automatic() => Err(conflict(format!(
                "the node's configuration uses the name \"{name}\" for a {provider} seal: choose another name"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the root key that new seals protect: the region's, or the node's own before it has a region.
    fn sealed_key(&self) -> Result<Arc<RootKey>, OperationError> {
        let view = self.raft.view();
        match view.state.region() {
            Some(_) => self.keyring.root_of(&view.state),
            None => Ok(self.keyring.root()),
        }
    }

    /// Returns the seals of the root key in use.
    async fn own_seals(&self) -> Result<Vec<Seal>, OperationError> {
        let mut seals = self.seals.list().await?;
        let id = self.sealed_key()?.id();
        seals.retain(|seal| seal.root_key == id);
        Ok(seals)
    }

    async fn find_seal(&self, name: &SealName) -> Result<Option<Seal>, OperationError> {
        Ok(self
            .own_seals()
            .await?
            .into_iter()
            .find(|seal| seal.name == *name))
    }

    /// Returns the real path of a file seal, or `None` for any other seal.
    fn file_of(&self, name: &SealName) -> Option<PathBuf> {
        let config = self.seals.store().config();
        let (_, path) = config.files().find(|(entry, _)| *entry == name)?;
        path.canonicalize().ok()
    }
}

fn name_in_use(seal: &Seal) -> OperationError {
    conflict(format!(
        "the name \"{}\" belongs to a different {} seal on this node: choose another name, or remove that seal",
        seal.name,
        seal.provider()
    ))
}
