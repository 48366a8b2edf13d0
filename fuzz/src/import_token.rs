//! Fuzzes the parser of import tokens.

use crate::Seed;
use crate::inputs::mutate;
use crate::world::{NOW, World, multi_region_key, plain_key};
use kms_crypto::import_token::{ImportToken, ImportTokens};
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::ImportTokenId;
use std::sync::LazyLock;

static TOKENS: LazyLock<ImportTokens> = LazyLock::new(|| ImportTokens::new(&[7; 32]));

/// Parses the input as a token, and as a mutation of an issued one. Checks that an accepted token equals the
/// token issued for its contents, and is valid only for its own key.
pub fn import_token(bytes: &[u8]) -> bool {
    is_accepted(&mutate(&issued(), bytes));
    is_accepted(bytes)
}

fn is_accepted(token: &[u8]) -> bool {
    let opened = TOKENS.verify(here(), &plain_key(1), token);
    if let Ok(contents) = &opened {
        assert_eq!(TOKENS.issue(here(), &plain_key(1), contents), token);
        assert!(TOKENS.verify(here(), &multi_region_key(1), token).is_err());
    }
    opened.is_ok()
}

fn issued() -> Vec<u8> {
    let token = ImportToken {
        id: ImportTokenId([9; 32]),
        expires: NOW.plus_days(1),
    };
    TOKENS.issue(here(), &plain_key(1), &token)
}

fn here() -> &'static Region {
    World::get()
        .here
        .state
        .region()
        .expect("the region is bootstrapped")
}

/// One issued token.
pub fn seeds() -> Vec<Seed> {
    vec![Seed::new("given-out", issued())]
}
