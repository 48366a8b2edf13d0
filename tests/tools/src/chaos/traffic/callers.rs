//! The callers. Each has its own seed and picks its next action at random according to `WEIGHTS`.

use crate::chaos::history::{Ciphertext, History, Name, Outcome};
use crate::chaos::plan::{Plan, one_of};
use crate::chaos::roster::Roster;
use crate::chaos::traffic::calls::Calls;
use crate::chaos::traffic::keys::{Keys, KnownKey};
use crate::chaos::validate::ciphertexts::When;
use anyhow::Context;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// Pause between two calls of one caller, so that nine nodes on two cores keep up.
const PAUSE_MS: std::ops::Range<u64> = 5..35;
/// Pause after a call with an unknown outcome.
const PAUSE_UNKNOWN_MS: std::ops::Range<u64> = 30..120;
/// The number of Encrypt calls sent between DisableKey and EnableKey.
const ENCRYPTS_WHILE_DISABLED: usize = 4;
/// The number of items in a batch. It is small, because every ciphertext is decrypted in every region later.
const BATCH_ITEMS: std::ops::Range<usize> = 1..9;
/// How many times EnableKey is tried before the key is left as it is.
const ENABLE_ATTEMPTS: usize = 5;

#[derive(Debug, Clone, Copy)]
enum Action {
    CreateKey,
    CreateMultiRegionKey,
    Replicate,
    Move,
    Rotate,
    Describe,
    SwitchOffAndOn,
    Encrypt,
    Decrypt,
    Batch(BatchAction),
}

#[derive(Debug, Clone, Copy)]
enum BatchAction {
    Encrypt,
    Decrypt,
    ReEncrypt,
    GenerateDataKey,
}

impl BatchAction {
    const ALL: [Self; 4] = [
        Self::Encrypt,
        Self::Decrypt,
        Self::ReEncrypt,
        Self::GenerateDataKey,
    ];
}

const WEIGHTS: [(Action, u32); 13] = [
    (Action::CreateKey, 2),
    (Action::CreateMultiRegionKey, 2),
    (Action::Replicate, 6),
    (Action::Move, 3),
    (Action::Rotate, 3),
    (Action::Describe, 15),
    (Action::SwitchOffAndOn, 3),
    (Action::Encrypt, 29),
    (Action::Decrypt, 29),
    (Action::Batch(BatchAction::Encrypt), 2),
    (Action::Batch(BatchAction::Decrypt), 2),
    (Action::Batch(BatchAction::ReEncrypt), 2),
    (Action::Batch(BatchAction::GenerateDataKey), 2),
];

/// The running callers.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    callers: JoinSet<()>,
}

impl Load {
    /// Starts the plan's callers in every region.
    pub fn start(plan: &Plan, history: &Arc<History>, keys: &Arc<Keys>, roster: &Roster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut callers = JoinSet::new();
        for (place, region) in (0..).zip(roster.regions()) {
            for number in 0..plan.callers_per_region {
                let seed = plan.seed.wrapping_mul(1_000_003) + place * 1_000 + number;
                let caller = Caller {
                    random: SmallRng::seed_from_u64(seed),
                    history: Arc::clone(history),
                    keys: Arc::clone(keys),
                    roster: roster.clone(),
                    region: region.clone(),
                    number,
                    callers: plan.callers_per_region,
                    keys_max: plan.keys_per_region_max,
                    messages: 0,
                };
                callers.spawn(caller.run(Arc::clone(&stop)));
            }
        }
        Self { stop, callers }
    }

    /// Stops the callers and waits for their current calls to finish.
    ///
    /// # Errors
    /// Fails if a caller panicked.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.callers.join_next().await {
            ended.context("a caller panicked")?;
        }
        Ok(())
    }
}

struct Caller {
    random: SmallRng,
    history: Arc<History>,
    keys: Arc<Keys>,
    roster: Roster,
    region: Name,
    number: u64,
    callers: u64,
    keys_max: usize,
    messages: u64,
}

impl Caller {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            let action = self.choose();
            let outcome = self.act(action).await;
            let pause = match outcome {
                Err(Outcome::Unknown) => PAUSE_UNKNOWN_MS,
                _ => PAUSE_MS,
            };
            tokio::time::sleep(Duration::from_millis(self.random.random_range(pause))).await;
        }
    }

    fn choose(&mut self) -> Action {
        let sum = WEIGHTS.iter().map(|(_, weight)| weight).sum();
        let mut point = self.random.random_range(0..sum);
        for (action, weight) in WEIGHTS {
            if point < weight {
                return action;
            }
            point -= weight;
        }
        Action::Encrypt
    }

    async fn act(&mut self, action: Action) -> Result<(), Outcome> {
        match action {
            Action::CreateKey => self.create(false).await,
            Action::CreateMultiRegionKey => self.create(true).await,
            Action::Replicate => self.replicate().await,
            Action::Move => self.move_primary().await,
            Action::Rotate => self.rotate().await,
            Action::Describe => self.describe().await,
            Action::SwitchOffAndOn => self.switch_off_and_on().await,
            Action::Encrypt => self.encrypt().await,
            Action::Decrypt => self.decrypt().await,
            Action::Batch(action) => {
                let here = self.region.clone();
                match self.pick(move |key| key.held_in(&here)) {
                    Some(key) => self.batch(action, &key.id).await,
                    None => Ok(()),
                }
            }
        }
    }

    /// Returns a client for a random node of `region`. The node may be down.
    fn calls<'h>(&mut self, history: &'h History, region: &'h Name) -> Option<Calls<'h>> {
        let nodes = self.roster.nodes(region);
        let node = one_of(&nodes, &mut self.random)?;
        Some(Calls {
            history,
            region,
            node: node.name.id,
            kms: node.kms.clone(),
        })
    }

    fn pick(&mut self, wanted: impl Fn(&KnownKey) -> bool) -> Option<Arc<KnownKey>> {
        one_of(&self.keys.select(wanted), &mut self.random).cloned()
    }

    /// Picks a key whose description and enabled state only this caller changes in this region, so that those
    /// changes are ordered.
    fn pick_own(&mut self) -> Option<Arc<KnownKey>> {
        let (region, number, callers) = (self.region.clone(), self.number, self.callers);
        self.pick(move |key| key.held_in(&region) && share(&key.id) % callers == number)
    }

    async fn create(&mut self, multi_region: bool) -> Result<(), Outcome> {
        let (history, region, keys) = (
            Arc::clone(&self.history),
            self.region.clone(),
            Arc::clone(&self.keys),
        );
        let created = keys.select(|key| key.created_in == region && key.multi_region == multi_region);
        if created.len() >= self.keys_max {
            return Ok(());
        }
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        let id = calls.create_key(multi_region).await?;
        keys.add(id, &region, multi_region);
        Ok(())
    }

    async fn replicate(&mut self) -> Result<(), Outcome> {
        let (history, region, all) = (
            Arc::clone(&self.history),
            self.region.clone(),
            self.roster.regions(),
        );
        let here = region.clone();
        let others = all.clone();
        let wanted = move |key: &KnownKey| {
            key.multi_region && key.primary() == here && !key.absent_from(&others).is_empty()
        };
        let Some(key) = self.pick(wanted) else {
            return Ok(());
        };
        let absent = key.absent_from(&all);
        let Some(to) = one_of(&absent, &mut self.random).cloned() else {
            return Ok(());
        };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        calls.replicate_key(&key.id, &to).await?;
        key.replica_requested(&to);
        Ok(())
    }

    async fn move_primary(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let here = region.clone();
        let wanted =
            move |key: &KnownKey| key.multi_region && key.primary() == here && key.holders().len() > 1;
        let Some(key) = self.pick(wanted) else {
            return Ok(());
        };
        let targets: Vec<Name> = key.holders().into_iter().filter(|to| *to != region).collect();
        let Some(to) = one_of(&targets, &mut self.random).cloned() else {
            return Ok(());
        };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        calls.update_primary_region(&key.id, &to).await
    }

    async fn rotate(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let here = region.clone();
        let Some(key) = self.pick(move |key| key.primary() == here) else {
            return Ok(());
        };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        calls.rotate(&key.id).await
    }

    async fn describe(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let Some(key) = self.pick_own() else { return Ok(()) };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        calls.describe_as(&key.id, key.next_number(&region)).await
    }

    /// Disables a key, sends Encrypt calls and batches through random nodes that must reject its use, and
    /// enables the key again.
    async fn switch_off_and_on(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let Some(key) = self.pick_own() else { return Ok(()) };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        let disabled = calls.switch(&key.id, false).await;
        if disabled.is_ok() {
            for _ in 0..ENCRYPTS_WHILE_DISABLED {
                let Some(mut calls) = self.calls(&history, &region) else {
                    break;
                };
                // The result can be ignored, because the oracle checks it in the history.
                drop(calls.encrypt(&key.id, self.message(&key.id)).await);
            }
            for action in BatchAction::ALL {
                drop(self.batch(action, &key.id).await);
            }
        }
        for _ in 0..ENABLE_ATTEMPTS {
            let Some(mut calls) = self.calls(&history, &region) else {
                break;
            };
            if calls.switch(&key.id, true).await.is_ok() {
                break;
            }
            let pause = self.random.random_range(PAUSE_UNKNOWN_MS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        disabled
    }

    async fn encrypt(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let here = region.clone();
        let Some(key) = self.pick(move |key| key.held_in(&here)) else {
            return Ok(());
        };
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        let message = self.message(&key.id);
        calls.encrypt(&key.id, message).await
    }

    /// Decrypts a random ciphertext from any region, if this region holds its key.
    async fn decrypt(&mut self) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let Some(ciphertext) = history.some_ciphertext(self.random.random()) else {
            return Ok(());
        };
        if !self
            .keys
            .get(&ciphertext.key)
            .is_some_and(|key| key.held_in(&region))
        {
            return Ok(());
        }
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        calls.decrypt(&ciphertext, When::Running).await
    }

    /// Sends a batch that uses `key`. One that decrypts also has ciphertexts of other keys and regions.
    async fn batch(&mut self, action: BatchAction, key: &Name) -> Result<(), Outcome> {
        let (history, region) = (Arc::clone(&self.history), self.region.clone());
        let Some(mut calls) = self.calls(&history, &region) else {
            return Ok(());
        };
        let count = self.random.random_range(BATCH_ITEMS);
        match action {
            BatchAction::Encrypt => {
                let plaintexts = (0..count).map(|_| self.message(key)).collect();
                calls.batch_encrypt(key, plaintexts).await
            }
            BatchAction::GenerateDataKey => calls.batch_generate_data_key(key, count).await,
            BatchAction::Decrypt | BatchAction::ReEncrypt => {
                let ciphertexts = self.ciphertexts(key, count);
                match action {
                    _ if ciphertexts.is_empty() => Ok(()),
                    BatchAction::ReEncrypt => calls.batch_re_encrypt(key, &ciphertexts).await,
                    // An index beyond the end spoils no item.
                    _ => {
                        calls
                            .batch_decrypt(&ciphertexts, self.random.random_range(BATCH_ITEMS) - 1)
                            .await
                    }
                }
            }
        }
    }

    /// Picks the newest ciphertext of `key`, and up to `count` random ones whose keys this region holds.
    fn ciphertexts(&mut self, key: &str, count: usize) -> Vec<Arc<Ciphertext>> {
        let random = (0..count).filter_map(|_| self.history.some_ciphertext(self.random.random()));
        let is_held = |ciphertext: &Arc<Ciphertext>| {
            self.keys
                .get(&ciphertext.key)
                .is_some_and(|key| key.held_in(&self.region))
        };
        random
            .filter(is_held)
            .chain(self.history.newest_ciphertext(key))
            .collect()
    }

    /// Returns a unique plaintext, so that a response to a different request cannot pass as correct.
    fn message(&mut self, key: &str) -> Vec<u8> {
        self.messages += 1;
        format!("{key}/{}/{}/{}", self.region, self.number, self.messages).into_bytes()
    }
}

/// Hashes a key id, to assign keys to callers.
fn share(id: &str) -> u64 {
    id.bytes().fold(17, |sum: u64, byte| {
        sum.wrapping_mul(31).wrapping_add(u64::from(byte))
    })
}
