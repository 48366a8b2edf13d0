//! Sets of calls, and which of them a site knows of.

/// A set of calls, with one bit for each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Calls(u128);

impl Calls {
    /// The most calls in a set.
    pub(crate) const MAX: usize = 127;

    pub(crate) const fn first(count: usize) -> Self {
        Self((1 << count) - 1)
    }

    pub(crate) const fn only(call: usize) -> Self {
        Self(1 << call)
    }

    pub(crate) const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        (0..(u128::BITS - self.0.leading_zeros()) as usize).filter(move |call| self.0 >> call & 1 == 1)
    }
}

/// What a site or a backup knows. Where the oracle cannot tell whether a call has arrived, it accepts either outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Knowledge {
    pub(crate) certain: Calls,
    /// This includes the certain calls.
    pub(crate) possible: Calls,
}

impl Knowledge {
    pub(crate) const fn or(self, other: Self) -> Self {
        Self {
            certain: self.certain.or(other.certain),
            possible: self.possible.or(other.possible),
        }
    }
}
