//! Three-valued logic for conditions.

/// The result of a condition. The variants are ordered so that `min` is logical AND and `max` is logical OR.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Truth {
    /// The condition does not hold.
    False,
    /// The condition cannot be evaluated: the request's value has the wrong type, or a multivalued key is
    /// tested without a set operator. An Allow then does not apply, but a Deny does.
    Unknown,
    /// The condition holds.
    True,
}

impl Truth {
    pub(crate) const fn not(self) -> Self {
        match self {
            Self::False => Self::True,
            Self::Unknown => Self::Unknown,
            Self::True => Self::False,
        }
    }
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}
