//! Members of the objects that a document consists of.

use std::collections::BTreeMap;

use crate::Malformed;
use crate::json::{Json, Members};
use crate::malformed::quoted;

/// Elements of a document or statement that nobody has read yet.
pub(crate) struct Elements<'a>(BTreeMap<&'a str, &'a Json>);

impl<'a> Elements<'a> {
    pub(crate) fn of(members: &'a Members) -> Self {
        Self(
            members
                .iter()
                .map(|(name, element)| (name.as_str(), element))
                .collect(),
        )
    }

    /// Reads an element, if it is there.
    pub(crate) fn read<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&Json) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        let element = self.0.remove(name);
        element
            .map(|element| read(element).map_err(|malformed| malformed.within(name)))
            .transpose()
    }

    /// Reads the element of this name or the one that means all others; says which it was.
    pub(crate) fn read_or_negated<T>(
        &mut self,
        name: &str,
        read: impl Fn(&Json, bool) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        let not = format!("Not{name}");
        let one = self.read(name, |element| read(element, false))?;
        let other = self.read(&not, |element| read(element, true))?;
        if one.is_some() && other.is_some() {
            return Err(Malformed::new(format!(
                "a statement cannot have both {name} and {not}"
            )));
        }
        Ok(one.or(other))
    }

    /// Refuses what is left.
    pub(crate) fn reject_unknown(&self, of: &str) -> Result<(), Malformed> {
        match self.0.keys().next() {
            Some(unknown) => Err(Malformed::new(format!(
                "{} is not a valid element of {of}",
                quoted(unknown)
            ))),
            None => Ok(()),
        }
    }
}
