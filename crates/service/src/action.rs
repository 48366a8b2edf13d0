//! The actions that calls request.

use kms_authz::Action;
use kms_domain::Operation;
use kms_domain::vocabulary::KmipOperation;

/// The name of an operation that cannot be read from its request.
pub const UNKNOWN_OPERATION: &str = "Unknown";

/// The action of a call. Each API has its own type, which knows its operations.
pub trait CallAction: Copy + Sync + Into<Action> {
    /// Whether the action can change the state. The audit trail then records an intent before it runs.
    fn is_change(self) -> bool;

    /// Whether the action reads many rows. [`Service::read`](crate::Service::read) then runs it as a scan.
    fn is_listing(self) -> bool {
        false
    }
}

/// An action that changes nothing, and has no type of its own.
#[derive(Debug, Clone, Copy)]
pub struct ReadOnly(pub Action);

impl From<ReadOnly> for Action {
    fn from(action: ReadOnly) -> Self {
        action.0
    }
}

impl CallAction for ReadOnly {
    fn is_change(self) -> bool {
        false
    }
}

impl CallAction for KmipOperation {
    fn is_change(self) -> bool {
        Self::is_change(self)
    }
}

const _: () = {
    let mut remaining = KmipOperation::ALL;
    while let [operation, rest @ ..] = remaining {
        assert!(
            !KmipOperation::is_change(*operation) || kms_proto::revocations::is_declared(operation.as_str()),
            "declare in kms_proto::revocations whether the new KMIP operation can take access away",
        );
        remaining = rest;
    }
};

macro_rules! operations {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        impl CallAction for Operation {
            fn is_change(self) -> bool {
                match self {
                    $(Self::$name => stringify!($kind) == "change",)+
                }
            }

            fn is_listing(self) -> bool {
                self.as_str().starts_with("List")
            }
        }
    };
}

kms_proto::every_kms_operation!(operations);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operations_that_modify_state_are_changes() {
        for change in [
            Operation::EnableKey,
            Operation::DisableKey,
            Operation::UpdateAlias,
        ] {
            assert!(change.is_change(), "{change}");
        }
        for read_only in [Operation::Encrypt, Operation::ListKeys, Operation::ListGrants] {
            assert!(!read_only.is_change(), "{read_only}");
        }
    }
}
