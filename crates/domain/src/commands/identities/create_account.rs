//! Creates an account.

use crate::commands::Outcome;
use crate::limits::{ACCOUNT_ROWS_MAX, ACCOUNTS_MAX};
use crate::model::command::CreateAccount;
use crate::model::identity::{Account, AccountStatus};
use crate::multi_region::identities::home_row::change_home_row;
use crate::rules::identities::deciding_region;
use crate::rules::validation::check_account_name;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Creates the account with this region as its home. An id is never reused, even after deletion.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateAccount) -> Outcome {
    create(state, proposal, command, false)
}

/// Like [`handle`], for an account that no region protects by default.
pub(crate) fn unprotected(state: &State, proposal: &Proposal, command: &CreateAccount) -> Outcome {
    create(state, proposal, command, true)
}

fn create(
    state: &State,
    proposal: &Proposal,
    command: &CreateAccount,
    opts_out_of_protection: bool,
) -> Outcome {
    let region = deciding_region(state)?;
    check_account_name(&command.name)?;
    if let Some(held) = state.account(command.id) {
        return Err(KmsError::AlreadyExists(match held.status {
            AccountStatus::Deleted => {
                format!("account {} was deleted, and its id cannot be reused", held.id)
            }
            _ => format!(
                "account {} already exists; its home region is {}",
                held.id, held.home
            ),
        }));
    }
    if state.account_count() >= ACCOUNTS_MAX || state.accounts().len() >= ACCOUNT_ROWS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "the region has reached its limit of {ACCOUNTS_MAX} accounts, or of {ACCOUNT_ROWS_MAX} including \
             deleted ones"
        )));
    }
    let mut changes = Changes::none();
    let account = Account {
        id: command.id,
        name: command.name.clone(),
        status: AccountStatus::Active,
        creation_date: proposal.time,
        home: region.name.clone(),
        revision: 1,
        deactivations: Vec::new(),
        disputes: Vec::new(),
        opts_out_of_protection,
        former_homes: Vec::new(),
    };
    change_home_row(state, &mut changes, account);
    Ok((Reply::Done, changes))
}
