//! Rejects well-formed statements that AWS KMS does not accept in key policies
//! (<https://docs.aws.amazon.com/kms/latest/developerguide/conditions-kms.html>).

use crate::Malformed;
use crate::malformed::quoted;
use crate::statement::Statement;

/// Lower-case prefixes of the condition keys that have a value only in identity policies.
const WITHOUT_VALUE: [&str; 2] = ["aws:resourcetag/", "kms:resourcealiases"];

/// Lower-case prefixes of single-valued condition keys. ForAllValues would match requests that lack the key.
const NOT_FOR_ALL_VALUES: [&str; 2] = ["kms:encryptioncontext:", "aws:requesttag/"];

/// Rejects a statement whose conditions would not have their apparent effect.
pub(crate) fn check(statement: &Statement) -> Result<(), Malformed> {
    let starts_with_one = |key: &str, starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
    if let Some(key) = statement.keys().find(|key| starts_with_one(key, &WITHOUT_VALUE)) {
        let why = "has no value in key policies: use it in an identity policy instead";
        return Err(Malformed::new(format!("{} {why}", quoted(key))));
    }
    let mut for_all_values = statement
        .conditions
        .iter()
        .filter(|condition| condition.is_for_all_values());
    if let Some(condition) =
        for_all_values.find(|condition| starts_with_one(condition.key(), &NOT_FOR_ALL_VALUES))
    {
        let why = "is single-valued: remove ForAllValues, which also matches requests without the key";
        return Err(Malformed::new(format!("{} {why}", quoted(condition.key()))));
    }
    Ok(())
}
