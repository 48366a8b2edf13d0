//! Applies a log entry to the state. Apply is synchronous and deterministic, and accepts any input.
//!
//! The steps run in a fixed order:
//!
//! 1. Check that the region is bootstrapped.
//! 2. If the request is a retry, return its cached reply.
//! 3. Reject the proposal if its guard is stale.
//! 4. Call the command's handler, which reads the state and returns the changes.
//! 5. Run the passes of `apply/passes.rs`, which complete those changes or reject the command.
//! 6. If the proposal has a caller and a request id, add its reply to the cache.
//! 7. Write all changes in one step.

mod passes;

use crate::commands::dispatch::dispatch;
use crate::limits::{ANSWERS_PER_PRINCIPAL_MAX, OPERATION_NAME_BYTES_MAX, REQUEST_ID_BYTES_MAX};
use crate::model::identity::IdentityId;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::MultiRegion;
use crate::model::rows::{Answer, Row, RowKey};
use crate::multi_region::keys::linking::keep_linked;
use crate::vocabulary::Principal;
use crate::{Applied, Changes, Command, Guard, KmsError, Proposal, Reply, RequestKey, State};
use passes::run_passes;
use std::sync::Arc;

/// Maximum number of cached replies that one command evicts, so that lowering the cache limit cannot make a
/// single command slow.
const EVICTIONS_PER_COMMAND_MAX: usize = 16;

impl State {
    /// Applies the proposal committed at `log_index`. Never panics. A rejected proposal changes no rows.
    pub fn apply(&mut self, log_index: u64, proposal: &Proposal) -> Applied {
        match self.decide(log_index, proposal) {
            Err(refusal) => Applied {
                result: Err(refusal),
                effects: Vec::new(),
                changes: Vec::new(),
            },
            Ok((reply, changes)) => {
                let (rows, effects) = changes.into_parts();
                Applied {
                    result: Ok(reply),
                    effects,
                    changes: self.write(rows),
                }
            }
        }
    }

    /// Returns the cached reply if this principal has sent the same request before, and `None` if the request
    /// is new. Returns [`KmsError::RequestIdReused`] if the request id was used with different parameters.
    ///
    /// The server calls this before it processes a request, and authorizes the caller again before it repeats
    /// the reply.
    pub fn cached_reply(
        &self,
        principal: &Principal,
        request: &RequestKey,
    ) -> Option<Result<Reply, KmsError>> {
        let answer = self.answer(principal, &request.operation, &request.id)?;
        if answer.parameters_hash == request.parameters_hash {
            Some(Ok(answer.reply.clone()))
        } else {
            Some(Err(KmsError::RequestIdReused))
        }
    }

    /// Whether `command` would change the settings that the linked copies of `key` share. If so, the change
    /// that it requests is not currently in effect.
    pub fn would_change_linked(&self, key: &KeyName, command: Command) -> bool {
        let proposal = Proposal::internal(self.log_time(), command);
        let Ok((_, mut changes)) = dispatch(self, &proposal) else {
            return false;
        };
        // On a replica, `keep_linked` rejects any command that would change the linked settings.
        let is_refused = keep_linked(self, &proposal.command, &mut changes).is_err();
        let stamp = |key: &Arc<Key>| key.multi_region.as_deref().map(MultiRegion::stamp);
        is_refused
            || matches!(changes.pending(&RowKey::Key(*key)), Some(Some(Row::Key(changed))) if stamp(changed) != self.key(key).and_then(stamp))
    }

    /// Whether every row that the guard names is unchanged, and none of its identities is blocked.
    pub fn guard_holds(&self, guard: &Guard) -> bool {
        let keys_hold = guard
            .keys
            .iter()
            .all(|(name, read)| self.key(name).map(|key| key.revisions.authz) == *read);
        let aliases_hold = guard
            .aliases
            .iter()
            .all(|(account, alias, read)| self.alias(*account, alias).map(|row| row.revision) == *read);
        let wrapping_key_holds = guard
            .wrapping_key
            .is_none_or(|id| self.region().is_some_and(|region| region.wrapping_key == id));
        let access_keys_hold = guard
            .access_keys
            .iter()
            .all(|(id, read)| self.access_key(id).map(|row| row.revision) == *read);
        let accounts_hold = guard
            .accounts
            .iter()
            .all(|(id, read)| self.account(*id).map(|row| row.revision) == *read);
        let iam_holds = guard
            .iam
            .iter()
            .all(|(id, read)| self.iam_resource(id).map(|row| row.revision) == *read);
        keys_hold
            && aliases_hold
            && access_keys_hold
            && accounts_hold
            && iam_holds
            && wrapping_key_holds
            && !self.guard_has_blocked_identity(guard)
    }

    /// Whether the guard names a blocked identity. A block does not change the identity's revision, so this
    /// check is what invalidates an authorization that was made before the block.
    fn guard_has_blocked_identity(&self, guard: &Guard) -> bool {
        if self.blocks().len() == 0 {
            return false;
        }
        let access_keys = guard.access_keys.iter().map(|(id, _)| IdentityId::AccessKey(*id));
        let accounts = guard.accounts.iter().map(|(id, _)| IdentityId::Account(*id));
        let iam = guard.iam.iter().map(|(id, _)| IdentityId::IamResource(*id));
        access_keys
            .chain(accounts)
            .chain(iam)
            .any(|id| self.block(&id).is_some())
    }

    fn decide(&self, log_index: u64, proposal: &Proposal) -> Result<(Reply, Changes), KmsError> {
        let bootstraps = matches!(proposal.command, Command::Bootstrap(_));
        if self.region().is_none() && !bootstraps {
            return Err(KmsError::Bootstrap("the region is not bootstrapped".into()));
        }

        let caller = proposal.principal.as_ref().zip(proposal.request.as_ref());
        if let Some((principal, request)) = caller {
            check_request(request)?;
            if let Some(answer) = self.cached_reply(principal, request) {
                return answer.map(|reply| (reply, Changes::none()));
            }
        }

        if !self.guard_holds(&proposal.guard) {
            return Err(KmsError::StaleGuard);
        }

        let (reply, mut changes) = dispatch(self, proposal)?;
        run_passes(self, log_index, proposal, &mut changes)?;

        if let Some((principal, request)) = caller {
            self.remember(&mut changes, log_index, principal, request, &reply);
        }
        Ok((reply, changes))
    }

    fn remember(
        &self,
        changes: &mut Changes,
        log_index: u64,
        principal: &Principal,
        request: &RequestKey,
        reply: &Reply,
    ) {
        let kept = self.answer_count_of(principal);
        let surplus = (kept + 1).saturating_sub(ANSWERS_PER_PRINCIPAL_MAX);
        let mut earlier = self.answers_of(principal).peekable();
        // Sharing these texts saves memory, and cache misses in every comparison of the replies' keys.
        let oldest = earlier.peek().copied();
        let same_operation = oldest.filter(|oldest| *oldest.operation == *request.operation);
        for answer in earlier.take(surplus.min(EVICTIONS_PER_COMMAND_MAX)) {
            changes.remove(Row::Answer(Arc::clone(answer)).key());
        }
        changes.put(Row::Answer(Arc::new(Answer {
            principal: oldest.map_or(principal, |oldest| &oldest.principal).clone(),
            operation: same_operation.map_or_else(
                || request.operation.as_str().into(),
                |oldest| Arc::clone(&oldest.operation),
            ),
            request_id: request.id.as_str().into(),
            parameters_hash: request.parameters_hash,
            reply: reply.clone(),
            remembered_at: self.log_time(),
            sequence: log_index,
        })));
    }
}

/// Limits the size of a request key, which is stored with the cached reply.
fn check_request(request: &RequestKey) -> Result<(), KmsError> {
    if !(1..=REQUEST_ID_BYTES_MAX).contains(&request.id.len()) {
        return Err(KmsError::Validation(format!(
            "a request id must be 1 to {REQUEST_ID_BYTES_MAX} bytes long"
        )));
    }
    if request.operation.len() > OPERATION_NAME_BYTES_MAX {
        return Err(KmsError::Validation("unknown operation".into()));
    }
    Ok(())
}
