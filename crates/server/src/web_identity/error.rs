//! Why a token proves nobody, in the codes of AWS STS.

/// A refusal of a web identity token. Its text holds nothing of the token but the issuer's name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefused {
    /// It is none, is meant for somebody else, or its signature does not hold.
    #[error("{0}")]
    Invalid(String),
    /// Its time is over.
    #[error("Token expired: current date/time must be before the expiration date/time")]
    Expired,
    /// Its provider's keys cannot be had.
    #[error("{0}")]
    Provider(String),
}

impl TokenRefused {
    /// The code that callers are told.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "InvalidIdentityToken",
            Self::Expired => "ExpiredTokenException",
            Self::Provider(_) => "IDPCommunicationError",
        }
    }

    pub(super) fn missing_claim(claim: &str) -> Self {
        Self::Invalid(format!("Missing a required claim: {claim}"))
    }

    pub(super) fn invalid(text: &str) -> Self {
        Self::Invalid(text.to_owned())
    }
}
