//! The name of a role's session.

use std::fmt;

/// Characters of a role's unique id.
const ROLE_ID_CHARS: usize = 21;

/// `arn:aws:sts::ACCOUNT:assumed-role/ROLE/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionArn<'a> {
    /// The role's account.
    pub account: &'a str,
    /// The role's name, without its path. In a policy as it is kept, its unique id: a role that is made again inherits nothing.
    pub role: &'a str,
    /// What the session was called by whoever began it.
    pub name: &'a str,
}

impl<'a> SessionArn<'a> {
    /// `None` for any other ARN.
    pub fn of(arn: &'a str) -> Option<Self> {
        let (account, named) = arn.strip_prefix("arn:aws:sts::")?.split_once(":assumed-role/")?;
        let (role, name) = named.split_once('/')?;
        Some(Self { account, role, name })
    }

    /// Whether the role stands in it by its unique id. A role that is called like one gets nothing by that.
    pub fn has_role_id(&self) -> bool {
        let is_digit = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
        self.role.len() == ROLE_ID_CHARS && self.role.starts_with("AROA") && self.role.bytes().all(is_digit)
    }

    /// The same session with another name for its role.
    #[must_use]
    pub fn with_role(self, role: &'a str) -> Self {
        Self { role, ..self }
    }
}

impl fmt::Display for SessionArn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "arn:aws:sts::{}:assumed-role/{}/{}",
            self.account, self.role, self.name
        )
    }
}
