//! The names of a record's caller: the one that listings show, and all that a search accepts.

use crate::Identity;

/// Returns what follows the last slash or colon of a name.
pub(crate) fn last_part(name: &str) -> &str {
    name.rsplit(['/', ':']).next().unwrap_or(name)
}

/// Returns the part of an ARN that follows its account, such as `user/app`.
fn resource_part(arn: &str) -> Option<&str> {
    arn.splitn(6, ':').nth(5)
}

impl Identity<'_> {
    /// Returns the role of a role's session. The ARN has it even if the role has been deleted.
    fn role(&self) -> Option<&str> {
        if self.kind != "AssumedRole" {
            return None;
        }
        self.arn.as_deref()?.rsplit('/').nth(1)
    }

    /// Returns the caller's name within its account. A caller chooses the name of its session, so that name never
    /// stands alone, and no kind of caller can pass for another. IAM's names have no slashes or colons.
    fn short_name(&self) -> Option<String> {
        let name = [&self.user_name, &self.principal_id, &self.invoked_by]
            .into_iter()
            .find_map(Option::as_deref)?;
        Some(match (self.role(), &*self.kind) {
            (Some(role), _) => format!("{role}/{name}"),
            (None, "WebIdentityUser") => format!("web-identity:{name}"),
            (None, "ProxyStore") => format!("proxy-store:{name}"),
            (None, _) => name.to_owned(),
        })
    }

    /// Returns the name that listings show, such as `ACCOUNT/USER` or `ACCOUNT/ROLE/SESSION`.
    pub fn display_name(&self) -> Option<String> {
        Some(format!("{}/{}", self.account_id, self.short_name()?))
    }

    /// Whether `name` is the caller's displayed name with or without the account, its account, or the name, ARN or
    /// unique id of its user, role or session.
    pub fn is_named(&self, name: &str) -> bool {
        let issuer = self
            .session_context
            .as_ref()
            .map(|session| &session.session_issuer);
        let arns = [self.arn.as_deref(), issuer.map(|issuer| issuer.arn.as_str())];
        let mut arns = arns.into_iter().flatten();
        let in_account = name
            .strip_prefix(&*self.account_id)
            .and_then(|rest| rest.strip_prefix('/'))
            .unwrap_or(name);

        self.is_named_for_owner(name)
            || self.invoked_by.as_deref() == Some(name)
            || self.unique_id() == Some(name)
            || self.role() == Some(in_account)
            || self.short_name().as_deref() == Some(in_account)
            || arns.any(|arn| arn == name || resource_part(arn) == Some(name))
    }

    /// Whether `name` is one by which the owner of a key may search for this caller from another account.
    pub(crate) fn is_named_for_owner(&self, name: &str) -> bool {
        self.account_id == name
            || self.user_name.as_deref() == Some(name)
            || self.principal_id.as_deref() == Some(name)
    }

    /// Returns the unique id of the caller's user or role.
    fn unique_id(&self) -> Option<&str> {
        self.principal_id.as_deref()?.split(':').next()
    }

    /// Returns names whose [last parts](last_part), together with the user name, are those of all the caller's names.
    pub(crate) fn indexed_names(&self) -> impl Iterator<Item = &str> {
        let divided_name = self.user_name.as_deref().filter(|name| last_part(name) != *name);
        let names = [
            Some(&*self.account_id),
            divided_name,
            self.role(),
            self.unique_id(),
            self.invoked_by.as_deref(),
        ];
        names.into_iter().flatten()
    }
}
