//! Building a state from stored rows.

use super::test_region::TestRegion;
use crate::state::StateLoader;
use crate::{Row, State};

pub(super) fn load(rows: impl IntoIterator<Item = Row>) -> Option<State> {
    let mut loader = StateLoader::default();
    for row in rows {
        loader.add(row);
    }
    loader.finish()
}

#[test]
fn loaded_state_equals_the_original_at_every_size() {
    let mut region = TestRegion::new();
    for number in 1..=70 {
        region.create_with(number, |_| ());
        let rows = Vec::from_iter(region.state.rows());
        assert_eq!(load(rows.into_iter().rev()).as_ref(), Some(&region.state));
    }
}

#[test]
fn repeated_row_is_rejected() {
    let mut region = TestRegion::new();
    region.create_with(1, |_| ());
    let key = region.state.rows().find(|row| matches!(row, Row::Key(_)));
    assert_eq!(load(region.state.rows().chain(key)), None);
}
