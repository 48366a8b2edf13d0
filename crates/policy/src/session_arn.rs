//! The ARN of an assumed-role session.

use std::fmt;

/// The length of a role's unique id.
const ROLE_ID_CHARS: usize = 21;

/// The parts of `arn:aws:sts::ACCOUNT:assumed-role/ROLE/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionArn<'a> {
    /// The role's account.
    pub account: &'a str,
    /// The role's name, without its path. A stored policy has the role's unique id here instead, so that a
    /// recreated role inherits no permissions.
    pub role: &'a str,
    /// The session name that was passed when the role was assumed.
    pub name: &'a str,
}

impl<'a> SessionArn<'a> {
    /// Parses a session ARN. Returns `None` for any other ARN.
    pub fn of(arn: &'a str) -> Option<Self> {
        let (account, named) = arn.strip_prefix("arn:aws:sts::")?.split_once(":assumed-role/")?;
        let (role, name) = named.split_once('/')?;
        Some(Self { account, role, name })
    }

    /// Whether `role` has the form of a unique id. It is then compared only with unique ids, so a role whose
    /// name imitates one gains no access.
    pub fn has_role_id(&self) -> bool {
        let is_digit = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit();
        self.role.len() == ROLE_ID_CHARS && self.role.starts_with("AROA") && self.role.bytes().all(is_digit)
    }

    /// Returns this ARN with `role` replaced.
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
