//! The errors for web identity tokens, with the codes of AWS STS.

/// The reason why a web identity token is rejected. The message quotes nothing from the token except its
/// issuer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token is malformed, is meant for another audience, or has a wrong signature.
    #[error("{0}")]
    Invalid(String),
    /// The token has expired.
    #[error("Token expired: current date/time must be before the expiration date/time")]
    Expired,
    /// The provider's keys could not be fetched.
    #[error("{0}")]
    Provider(String),
}

impl TokenError {
    /// Returns the error code that the caller receives.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "InvalidIdentityToken",
            Self::Expired => "ExpiredTokenException",
            Self::Provider(_) => "IDPCommunicationError",
        }
    }

    /// Returns the error for a token that lacks `claim`.
    pub fn missing_claim(claim: &str) -> Self {
        Self::Invalid(format!("Missing a required claim: {claim}"))
    }

    /// Returns the error for a token that is invalid for the reason in `text`.
    pub fn invalid(text: &str) -> Self {
        Self::Invalid(text.to_owned())
    }
}
