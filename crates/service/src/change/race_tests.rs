//! Tests a change that needs several permissions and races with a policy change.

use super::{AuthorizedChange, ChangeRequest, Region, commit_change};
use crate::testing::{LONG_WAIT, call};
use futures_util::future::BoxFuture;
use kms_authz::Authorized;
use kms_domain::model::command::{
    CreateKey, DeleteAlias, NewMaterial, PutKeyPolicy, RaiseFeatureLevel, SetAlias,
};
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::{AliasName, KeyId, KeyOrigin, KeySpec, KeyUsage, MaterialId, Timestamp};
use kms_domain::{Command, Guard, Operation, Proposal, Reply, State};
use kms_keyring::testing::bootstrapped_state;
use kms_platform::errors::OperationError;
use kms_raft::{Applied, AppliedId, ProposeError, ReadError, View};
use std::future::ready;
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

/// A real state machine that applies the command `first` before every proposal.
struct RacingRegion {
    state: Mutex<State>,
    first: Command,
}

impl RacingRegion {
    fn run(&self, command: Command) {
        let proposal = Proposal {
            time: Timestamp(1),
            principal: None,
            request: None,
            guard: Guard::default(),
            command,
        };
        self.state.lock().unwrap().apply(2, &proposal).result.unwrap();
    }
}

impl Region for RacingRegion {
    fn read(&self, _: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(ready(Ok(self.view())))
    }

    fn view(&self) -> Arc<View> {
        Arc::new(View {
            state: Arc::new(self.state.lock().unwrap().clone()),
            applied: Some(AppliedId { term: 1, index: 3 }),
            ..View::default()
        })
    }

    fn propose<'a>(
        &'a self,
        proposal: &'a Proposal,
        _: Instant,
    ) -> BoxFuture<'a, Result<Applied, ProposeError>> {
        self.run(self.first.clone());
        let reply = self.state.lock().unwrap().apply(3, proposal).result;
        Box::pin(ready(Ok(Applied { log_index: 3, reply })))
    }
}

fn create(name: KeyName) -> Command {
    Command::CreateKey(Box::new(CreateKey {
        name,
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: KeyOrigin::AwsKms,
        description: String::new(),
        policy: String::new(),
        tags: Default::default(),
        multi_region: None,
        material: Some(NewMaterial {
            material_id: MaterialId([1; 32]),
            wrapped: WrappedMaterial {
                wrapping_key: 1,
                bytes: [0; 40].into(),
            },
        }),
    }))
}

/// Deletes an alias while its key concurrently gets a policy with this `effect`.
async fn delete_alias(effect: &str) -> Result<Reply, OperationError> {
    let call = call(Operation::DeleteAlias, LONG_WAIT);
    let account = call.account();
    let key_id = KeyId::uuid([7; 16]);
    let key = KeyName { account, key_id };
    let alias: AliasName = "alias/a".parse().unwrap();
    let policy =
        format!(r#"{{"Statement":{{"Effect":"{effect}","Principal":"*","Action":"kms:*","Resource":"*"}}}}"#);

    let region = RacingRegion {
        state: Mutex::new(bootstrapped_state()),
        first: Command::PutKeyPolicy(PutKeyPolicy { key, policy }),
    };
    region.run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level: 7 }));
    region.run(create(key));
    region.run(Command::CreateAlias(SetAlias {
        key,
        alias: alias.clone(),
    }));

    let change = ChangeRequest {
        call: &call,
        request: RequestKey {
            operation: "DeleteAlias".to_owned(),
            id: "1".to_owned(),
            parameters_hash: [0; 32],
        },
        deadline: call.deadline,
        now: &|| Timestamp(1),
    };
    let command = Command::DeleteAlias(DeleteAlias {
        account,
        alias: alias.clone(),
    });

    let changed = commit_change(
        &region,
        &change,
        |authorizer| {
            authorizer.key_of_alias(&alias)?;
            // Authorize an absent key under the name of an existing one, as ReplicateKey does for a replica's
            // tags.
            authorizer.new_key(key)?;
            authorizer.alias(&alias)
        },
        |allowed: &Authorized| Ok(AuthorizedChange::new(allowed, command.clone())),
    );
    Ok(changed.await?.reply)
}

#[tokio::test]
async fn delete_alias_is_denied_by_concurrent_key_policy_change() {
    assert_eq!(delete_alias("Allow").await, Ok(Reply::Done));
    assert_eq!(
        delete_alias("Deny").await.unwrap_err().exception(),
        "AccessDeniedException"
    );
}
