//! After the loss of a region: claims the primary roles that it had, a few keys at a time, goes on with what it holds up, notes its
//! return, and finds out who would take which role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kms_domain::command::{LiftFence, SettleLoss, TakeHomes};
use kms_domain::council::{CouncilMember, Resolution};
use kms_domain::identity::IdentityId;
use kms_domain::key::KeyName;
use kms_domain::limits::KEYS_PER_SETTLEMENT_MAX;
use kms_domain::succession::Loss;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_resolution;
use pb::council_request::{Question, Survey};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::driver::council::{CouncilError, call, propose};
use crate::driver::greeting::GreetingAnswer;
use crate::driver::{Handle, Shared};

/// How often there is something to claim, while keys have no primary.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How often all keys are looked through for what a loss holds up.
const WALK_INTERVAL: Duration = Duration::from_secs(5);

/// How often accounts and access keys are looked through for what a region that has returned has told late.
const LATE_INTERVAL: Duration = Duration::from_secs(60);

/// Who would take the primary role of each key of lost regions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outlook {
    /// By key, the regions that have a copy, and whether its state allows it the role.
    pub copies: BTreeMap<KeyName, BTreeMap<RegionName, bool>>,
    /// Members that have not answered.
    pub silent: Vec<RegionName>,
}

impl Outlook {
    /// Who takes the role of a key, if somebody does; `order` is that of succession.
    pub fn successor<'a>(&self, key: &KeyName, order: &'a [RegionName]) -> Option<&'a RegionName> {
        let copies = self.copies.get(key)?;
        order.iter().find(|region| copies.get(*region) == Some(&true))
    }
}

impl Handle {
    /// Asks all members that are not lost which copies would have no primary without these regions, and which have none now.
    ///
    /// # Errors
    /// When this region does not answer itself.
    pub async fn outlook(&self, lost: &[RegionName], deadline: Instant) -> Result<Outlook, CouncilError> {
        let state = self.shared.region.read(deadline).await;
        let state = state.map_err(|error| CouncilError::TooFewVotes(error.to_string()))?;
        let own = state.region().map(|region| region.name.clone());
        let mut outlook = Outlook::default();
        let mut asking = JoinSet::new();
        let is_up =
            |member: &&CouncilMember| !lost.contains(&member.region) && !state.is_away(&member.region);
        for member in state.council().iter().filter(is_up).cloned() {
            if Some(&member.region) == own.as_ref() {
                for (key, takes) in state.orphans_without(lost, None) {
                    let copies = outlook.copies.entry(key).or_default();
                    copies.insert(member.region.clone(), takes);
                }
                continue;
            }
            let (shared, state, lost) = (Arc::clone(&self.shared), Arc::clone(&state), lost.to_vec());
            asking.spawn(async move {
                let copies = survey(&shared, &state, &member, &lost).await;
                (member.region, copies)
            });
        }
        while let Some(Ok((region, copies))) = asking.join_next().await {
            match copies {
                Ok(copies) => {
                    for (key, takes) in copies {
                        let copies = outlook.copies.entry(key).or_default();
                        copies.insert(region.clone(), takes);
                    }
                }
                Err(_) => outlook.silent.push(region),
            }
        }
        outlook.silent.sort();
        Ok(outlook)
    }

    /// Tells the other members what has been decided, so that they need not find out by themselves.
    pub async fn spread_newest_resolution(&self) {
        let state = self.shared.region.state();
        let Some(newest) = state.newest_resolution() else {
            return;
        };
        let mut telling = JoinSet::new();
        let is_up = |member: &&CouncilMember| !newest.motion.leaves_out(&member.region);
        for member in newest.motion.members.iter().filter(is_up) {
            let (shared, member) = (Arc::clone(&self.shared), member.clone());
            let (state, newest) = (Arc::clone(&state), Arc::clone(newest));
            telling.spawn(async move { tell(&shared, &state, &member, &newest).await });
        }
        telling.join_all().await;
    }
}

async fn tell(shared: &Shared, state: &State, member: &CouncilMember, resolution: &Resolution) {
    let question = Question::Decided(encode_resolution(resolution));
    if let Err(error) = call(shared, state, member, question).await {
        tracing::debug!(peer = %member.region, %error, "a region is not told of a resolution");
    }
}

/// All pages of a member's answer.
async fn survey(
    shared: &Shared,
    state: &State,
    member: &CouncilMember,
    lost: &[RegionName],
) -> Result<Vec<(KeyName, bool)>, String> {
    let mut copies: Vec<(KeyName, bool)> = Vec::new();
    loop {
        let question = Question::Survey(Survey {
            lost: lost.iter().map(ToString::to_string).collect(),
            after: copies.last().map(|(key, _)| name_of(key)),
        });
        let answer = call(shared, state, member, question).await;
        let page = answer.map_err(|error| error.to_string())?.copies;
        if page.is_empty() {
            return Ok(copies);
        }
        for copy in page {
            let key = key_of(copy.key.as_ref()).ok_or("an answer names no key")?;
            if copies.last().is_some_and(|(last, _)| *last >= key) {
                return Err("an answer is not in order".to_owned());
            }
            copies.push((key, copy.takes_role));
        }
    }
}

/// A key as regions name it to each other.
pub(crate) fn name_of(key: &KeyName) -> pb::KeyOfAccount {
    pb::KeyOfAccount {
        account: key.account.to_string(),
        key_id: key.key_id.to_string(),
    }
}

/// The key that is named, if it is one.
pub(crate) fn key_of(name: Option<&pb::KeyOfAccount>) -> Option<KeyName> {
    let name = name?;
    Some(KeyName {
        account: name.account.parse().ok()?,
        key_id: name.key_id.parse().ok()?,
    })
}

/// While this node leads, looks after what lost regions have left.
pub(crate) async fn look_after(shared: Arc<Shared>, cancel: CancellationToken) {
    let (mut walked, mut homes_walked) = (None, None);
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(LOOK_INTERVAL) => {}
        }
        let state = shared.region.state();
        if state.generation() == 0 || !shared.region.leads() {
            continue;
        }
        lift_fence(&shared, &state).await;
        note_returns(&shared, &state).await;
        let mut keys = BTreeSet::new();
        if is_next(&shared, &state) {
            keys.extend(state.to_be_claimed().map(|key| key.name));
        }
        // Whenever a resolution has come, and from time to time while a region is away.
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let waits = state.losses().any(|loss| loss.away);
        let due = walked.is_none_or(|(seen, at): (u64, Instant)| {
            seen != newest || (waits && at.elapsed() >= WALK_INTERVAL)
        });
        if due {
            keys.extend(state.held_up_by_loss().map(|key| key.name));
        }
        if settle(&shared, keys.into_iter().collect()).await && due {
            walked = Some((newest, Instant::now()));
        }
        // There may be a million access keys, and none to take over for years.
        let due = homes_walked.is_none_or(|(seen, at): (u64, Instant)| {
            let interval = if waits { WALK_INTERVAL } else { LATE_INTERVAL };
            seen != state.generation() || at.elapsed() >= interval
        });
        if due && all_have_told(&shared, &state) && take_homes(&shared, &state).await {
            homes_walked = Some((state.generation(), Instant::now()));
        }
    }
}

/// Whether everybody who goes before this region in the order of succession has taken what it may.
fn is_next(shared: &Shared, state: &State) -> bool {
    state
        .go_before()
        .iter()
        .all(|region| has_settled(shared, state, region))
}

fn has_settled(shared: &Shared, state: &State, region: &RegionName) -> bool {
    let greeting = shared.greetings.of(region);
    let told = greeting.and_then(|greeting| greeting.answer);
    told.is_some_and(|told| told.settled_resolution == state.generation())
}

/// Whether every member that is up has told the heirs what it holds of the accounts and access keys of lost homes.
fn all_have_told(shared: &Shared, state: &State) -> bool {
    let own = state.region().map(|region| &region.name);
    state.newest_loss().is_some_and(|newest| {
        let members = state.council().iter().map(|member| &member.region);
        let mut up = members.filter(|region| Some(*region) != own && !newest.motion.leaves_out(region));
        up.all(|region| !newest.motion.order.contains(region) || has_settled(shared, state, region))
    })
}

/// The heir takes them over. Says whether it has all.
async fn take_homes(shared: &Shared, state: &State) -> bool {
    let command = |identities: &[IdentityId]| {
        Command::TakeHomes(TakeHomes {
            resolution: state.generation(),
            identities: identities.to_vec(),
        })
    };
    let identities = state.homes_to_take();
    let commands = identities.chunks(KEYS_PER_SETTLEMENT_MAX).map(command);
    propose_all(shared, commands.collect()).await
}

/// Says whether all was proposed.
async fn settle(shared: &Shared, keys: Vec<KeyName>) -> bool {
    let command = |keys: &[KeyName]| Command::SettleLoss(SettleLoss { keys: keys.to_vec() });
    propose_all(
        shared,
        keys.chunks(KEYS_PER_SETTLEMENT_MAX).map(command).collect(),
    )
    .await
}

/// One after the other, until one fails. Says whether none did.
async fn propose_all(shared: &Shared, commands: Vec<Command>) -> bool {
    for command in commands {
        let deadline = Instant::now() + shared.limits.region_timeout;
        if let Err(error) = propose(shared, command, deadline).await {
            tracing::warn!(%error, "what a lost region has left is not settled yet");
            return false;
        }
    }
    true
}

/// A region that was restored serves again once every other one has told it all.
async fn lift_fence(shared: &Shared, state: &State) {
    let Some(region) = state.region().filter(|region| region.fenced) else {
        return;
    };
    if state.awaits().is_some() || !silent_about(shared, state).is_empty() {
        return;
    }
    let deadline = Instant::now() + shared.limits.region_timeout;
    let command = Command::LiftFence(LiftFence { alone: false });
    match propose(shared, command, deadline).await {
        Ok(_) => {
            tracing::info!(region = %region.name, "the region has heard what it missed, and serves again")
        }
        Err(error) => tracing::warn!(%error, "the region stays fenced"),
    }
}

/// Regions that have not told this one all that they hold.
fn silent_about(shared: &Shared, state: &State) -> Vec<RegionName> {
    let newest = state.newest_resolution().map_or(0, |newest| newest.number);
    let has_told = |region: &RegionName| {
        let greeting = shared
            .greetings
            .of(region)
            .filter(|greeting| greeting.problem.is_none());
        let told = greeting.and_then(|greeting| greeting.answer);
        let is_up_to_date =
            |told: &GreetingAnswer| told.newest_resolution == newest || !state.is_member(region);
        told.is_some_and(|told| is_up_to_date(&told) && told.untold == Some(0) && !told.has_former_blocks)
    };
    let peers = state.peers().map(|peer| &peer.name);
    let others = peers.filter(|region| !state.is_away(region) && !has_told(region));
    others.cloned().collect()
}

impl Handle {
    /// Regions that have not told this one, which was restored, all that they hold.
    pub fn silent_about_the_past(&self) -> Vec<RegionName> {
        silent_about(&self.shared, &self.shared.region.state())
    }
}

/// A region that holds the resolution which names it lost follows from then on.
async fn note_returns(shared: &Shared, state: &State) {
    let is_awaited = |loss: &&Arc<Loss>| loss.away && state.is_member(&loss.region);
    for loss in state.losses().filter(is_awaited) {
        let greeting = shared.greetings.of(&loss.region);
        let told = greeting.filter(|greeting| greeting.problem.is_none());
        let told = told.and_then(|greeting| greeting.answer);
        let newest = loss.resolutions.last().copied().unwrap_or(u64::MAX);
        let own = state.newest_resolution().map_or(0, |newest| newest.number);
        let has_returned =
            |told: GreetingAnswer| (newest..=own).contains(&told.newest_resolution) && !told.disagrees(state);
        if !told.is_some_and(has_returned) {
            continue;
        }
        let deadline = Instant::now() + shared.limits.region_timeout;
        let command = Command::NoteReturn(loss.region.clone());
        match propose(shared, command, deadline).await {
            Ok(_) => tracing::info!(peer = %loss.region, "a region that was lost has returned"),
            Err(error) => tracing::debug!(peer = %loss.region, %error, "a return is not noted yet"),
        }
    }
}
