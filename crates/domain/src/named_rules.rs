//! Names for the outcomes of the protocol's decisions, and a record of the ones that a test has reached.
//!
//! Each decision consists of a pure classifier, which returns a rule, and an effect, which applies it.
//! [`crate::RULE_TABLES`] lists all rules.

/// The rules of one decision.
#[derive(Debug, Clone, Copy)]
pub struct RuleTable {
    /// The name of the enum, such as `ClaimRule`.
    pub decision: &'static str,
    /// The names of its variants, in the order of their declaration.
    pub rules: &'static [&'static str],
}

/// Declares an enum of rules, with its [`RuleTable`] as `TABLE` and a method `mark_reached`.
macro_rules! named_rules {
    (
        $(#[$doc:meta])*
        $visibility:vis enum $decision:ident $(<$lifetime:lifetime>)? {
            $($(#[$rule_doc:meta])+ $rule:ident $(($($field:ty),+))?,)+
        }
    ) => {
        $(#[$doc])*
        $visibility enum $decision $(<$lifetime>)? {
            $($(#[$rule_doc])+ $rule $(($($field),+))?,)+
        }

        impl $(<$lifetime>)? $decision $(<$lifetime>)? {
            pub(crate) const TABLE: $crate::named_rules::RuleTable = $crate::named_rules::RuleTable {
                decision: stringify!($decision),
                rules: &[$(stringify!($rule)),+],
            };

            /// Records this rule for the coverage test. Does nothing without the feature `planted`.
            pub(crate) fn mark_reached(&self) {
                #[cfg(feature = "planted")]
                $crate::named_rules::coverage::mark(stringify!($decision), match self {
                    $(Self::$rule { .. } => stringify!($rule),)+
                });
            }
        }
    };
}

pub(crate) use named_rules;

/// Records the rules that a test reaches.
#[cfg(feature = "planted")]
pub mod coverage {
    use std::cell::RefCell;
    use std::collections::BTreeSet;

    /// Pairs of a decision's name and a rule's name.
    pub type ReachedRules = BTreeSet<(&'static str, &'static str)>;

    thread_local! {
        static REACHED: RefCell<Option<ReachedRules>> = const { RefCell::new(None) };
    }

    /// Runs `work`, and returns the rules that it applied in this thread. Calls must not be nested.
    pub fn rules_reached_by(work: impl FnOnce()) -> ReachedRules {
        REACHED.set(Some(ReachedRules::new()));
        work();
        REACHED.take().unwrap_or_default()
    }

    pub(crate) fn mark(decision: &'static str, rule: &'static str) {
        REACHED.with_borrow_mut(|reached| {
            if let Some(reached) = reached {
                reached.insert((decision, rule));
            }
        });
    }
}
