//! Reads the elements of a policy or statement, and detects unknown ones.

use crate::Malformed;
use crate::json::{Json, Members};
use crate::malformed::quoted;

/// The elements of a policy or statement that have not been parsed yet, in the order of their names.
pub(crate) struct Elements<'a>(Vec<(&'a str, &'a Json)>);

impl<'a> Elements<'a> {
    pub(crate) fn of(members: &'a Members) -> Self {
        Self(
            members
                .iter()
                .map(|(name, element)| (name.as_str(), element))
                .collect(),
        )
    }

    /// Removes and parses an element. Returns `None` if it is absent.
    pub(crate) fn read<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&Json) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        let index = self.0.iter().position(|(known, _)| *known == name);
        let element = index.map(|index| self.0.remove(index).1);
        element
            .map(|element| read(element).map_err(|malformed| malformed.within(name)))
            .transpose()
    }

    /// Parses an element or its `Not` form, such as Action or NotAction, and fails if both are present. The
    /// second argument of `read` is true for the `Not` form.
    pub(crate) fn read_or_negated<T>(
        &mut self,
        [name, not]: [&str; 2],
        read: impl Fn(&Json, bool) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        let one = self.read(name, |element| read(element, false))?;
        let other = self.read(not, |element| read(element, true))?;
        if one.is_some() && other.is_some() {
            return Err(Malformed::new(format!(
                "a statement cannot have both {name} and {not}"
            )));
        }
        Ok(one.or(other))
    }

    /// Fails if any element has not been read. `of` names the enclosing object in the error.
    pub(crate) fn reject_unknown(&self, of: &str) -> Result<(), Malformed> {
        match self.0.first() {
            Some((unknown, _)) => Err(Malformed::new(format!(
                "{} is not a valid element of {of}",
                quoted(unknown)
            ))),
            None => Ok(()),
        }
    }
}
