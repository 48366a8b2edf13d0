//! Finds the actions that policies cannot tell apart, so that a report evaluates only one of each group.
//! It also outlines the policies, so that one evaluation can serve many resources.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use crate::Document;
use crate::action::{Action, ActionPattern};
use crate::budget::{Context, DECISION_STEPS_MAX};
use crate::condition::Truth;
use crate::decide::works_across_accounts;
use crate::reach::NoFacts;

/// The cost of matching a pattern differs between actions. Beyond this many steps for one document, it could exhaust
/// the budget of only some of them.
const DOCUMENT_STEPS_MAX: usize = DECISION_STEPS_MAX / 25;

const USUAL_OUTLINE_BYTES: usize = 256;

/// Some actions of an [`ActionList`], as one bit for each position.
pub type ActionSet = u64;

/// Disjoint sets of actions, none of them empty.
#[derive(Debug)]
pub struct ActionGroups {
    sets: Vec<ActionSet>,
    /// The actions whose decision can depend on more than the outline.
    particular: ActionSet,
    outline: Outline,
}

/// Keeps every byte that a value hashes. Different values write different bytes, so equal outlines are no accident.
#[derive(Debug)]
struct Outline(Vec<u8>);

impl Hasher for Outline {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        self.0.len() as u64
    }
}

impl ActionGroups {
    /// Starts with one group.
    pub fn of(actions: ActionSet) -> Self {
        Self {
            sets: Vec::from_iter((actions != 0).then_some(actions)),
            particular: 0,
            outline: Outline(Vec::with_capacity(USUAL_OUTLINE_BYTES)),
        }
    }

    /// Adds something on which the decisions depend to the outline.
    pub fn depend_on(&mut self, value: &impl Hash) {
        value.hash(&mut self.outline);
    }

    /// Everything on which the decision for `group` depends, or `None` if that is not known, as with a condition.
    pub fn outline_of(&self, group: ActionSet) -> Option<&[u8]> {
        (group & self.particular == 0).then_some(&self.outline.0)
    }

    /// Splits each group into the part that is in `actions` and the rest.
    pub fn split(&mut self, actions: ActionSet) {
        for index in 0..self.sets.len() {
            let (inside, outside) = (self.sets[index] & actions, self.sets[index] & !actions);
            if inside != 0 && outside != 0 {
                self.sets[index] = inside;
                self.sets.push(outside);
            }
        }
    }

    /// Gives each of `actions` a group of its own, which has no outline.
    pub fn separate(&mut self, actions: ActionSet) {
        self.particular |= actions;
        for position in positions(actions) {
            self.split(1 << position);
        }
    }

    /// The groups, in no particular order.
    pub fn sets(&self) -> &[ActionSet] {
        &self.sets
    }
}

/// The positions of the actions in a set, in ascending order.
pub fn positions(mut actions: ActionSet) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (actions != 0).then(|| actions.trailing_zeros() as usize);
        actions &= actions.wrapping_sub(1);
        lowest
    })
}

/// The actions that a pattern matches.
#[derive(Clone, Copy)]
struct Matched {
    actions: ActionSet,
    /// The most steps that one action takes.
    steps: usize,
}

/// The actions of one page of a report. It remembers every pattern, because most policies share theirs.
pub struct ActionList {
    actions: Vec<Action>,
    across_accounts: ActionSet,
    matched: BTreeMap<ActionPattern, Matched>,
}

impl ActionList {
    /// Takes as many names, such as `kms:Encrypt`, as an [`ActionSet`] has bits.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        let names = names.into_iter().take(ActionSet::BITS as usize);
        let actions: Vec<Action> = names.map(|name| Action::new(&name)).collect();
        Self {
            across_accounts: set_of(&actions, works_across_accounts),
            actions,
            matched: BTreeMap::new(),
        }
    }

    /// The actions that a policy can allow to callers in other accounts.
    pub const fn across_accounts(&self) -> ActionSet {
        self.across_accounts
    }

    /// Splits `groups` until each statement of `document` treats all actions of a group alike. `differs` says whether
    /// the value of a lower-case condition key can depend on the action.
    pub fn split_by(
        &mut self,
        groups: &mut ActionGroups,
        document: &Document,
        resource: &str,
        differs: fn(&str) -> bool,
    ) {
        let mut steps = 0;
        let mut context = Context::new(&NoFacts);
        groups.depend_on(&document.all_statements().len());
        for statement in document.all_statements() {
            let (patterns, is_negated) = statement.action_patterns();
            let mut named = 0;
            for pattern in patterns {
                let matched = self.matched_by(pattern);
                named |= matched.actions;
                steps += matched.steps;
            }

            let covered = if is_negated { !named } else { named };
            groups.split(covered);
            if covered.count_ones() > 1 && statement.keys().any(differs) {
                groups.separate(covered);
            }

            groups.depend_on(&covered);
            if statement.keys().next().is_some() {
                groups.particular |= covered;
                groups.depend_on(&false);
            } else {
                let holds = statement.holds_for(resource, &mut context) == Ok(Truth::True);
                groups.depend_on(&(
                    true,
                    holds,
                    statement.effect,
                    &statement.sid,
                    &statement.principals,
                ));
            }
        }
        if steps + context.steps_taken() > DOCUMENT_STEPS_MAX {
            groups.separate(ActionSet::MAX);
        }
    }

    fn matched_by(&mut self, pattern: &ActionPattern) -> Matched {
        if let Some(known) = self.matched.get(pattern) {
            return *known;
        }

        let mut steps = 0;
        let actions = set_of(&self.actions, |action| {
            let mut context = Context::new(&NoFacts);
            let is_match = pattern.matches(action, &mut context) == Ok(true);
            steps = context.steps_taken().max(steps);
            is_match
        });
        self.matched.insert(pattern.clone(), Matched { actions, steps });
        Matched { actions, steps }
    }
}

fn set_of(actions: &[Action], mut is_in: impl FnMut(&Action) -> bool) -> ActionSet {
    let included = actions.iter().enumerate().filter(|(_, action)| is_in(action));
    included.map(|(position, _)| 1 << position).sum()
}
