//! Recognizes a Deny that applies to every ordinary caller of a key.

use crate::budget::Context;
use crate::condition::Truth;
use crate::statement::Statement;
use crate::{Fact, Facts, PrincipalName};

/// The actions that use a key, and the one that repairs its policy.
const VITAL_ACTIONS: [&str; 9] = [
    "kms:decrypt",
    "kms:derivesharedsecret",
    "kms:encrypt",
    "kms:generatedatakey",
    "kms:generatemac",
    "kms:putkeypolicy",
    "kms:sign",
    "kms:verify",
    "kms:verifymac",
];

/// A user of the key's account whom no statement singles out, and who calls directly.
struct OrdinaryCaller<'a> {
    account: &'a str,
}

impl Facts for OrdinaryCaller<'_> {
    fn fact(&self, key: &str) -> Fact<'_> {
        match key {
            "aws:principalaccount" | "aws:resourceaccount" | "kms:calleraccount" => {
                Fact::One(self.account.into())
            }
            "aws:principalarn" => Fact::One(format!("arn:aws:iam::{}:user/-", self.account).into()),
            "aws:principalisawsservice" | "aws:viaawsservice" => Fact::One("false".into()),
            "aws:securetransport" => Fact::One("true".into()),
            _ => Fact::Absent,
        }
    }
}

/// Whether a Deny, which covers `actions`, keeps ordinary callers from using the key or from repairing its policy.
pub(super) fn denies_everyone(deny: &Statement, actions: &[&str], key_arn: &str) -> bool {
    let account = key_arn.split(':').nth(4).unwrap_or_default();
    let is_everyone = |name: &PrincipalName| match name {
        PrincipalName::Anyone => true,
        PrincipalName::Account(named) => named == account,
        _ => false,
    };
    let names_everyone = deny
        .principals
        .as_ref()
        .is_some_and(|principals| principals.is_negated() || principals.names.iter().any(is_everyone));

    let is_vital = actions.iter().any(|action| VITAL_ACTIONS.contains(action));
    let caller = OrdinaryCaller { account };
    names_everyone && is_vital && deny.holds_for(key_arn, &mut Context::new(&caller)) == Ok(Truth::True)
}
