//! `kmsctl random`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::kms::v1::GenerateRandomRequest;
use zeroize::Zeroizing;

use crate::actions::key_stores::optional_id_of;
use crate::failure::Failure;
use crate::output::Format;
use crate::payload::{self, Encoding};
use crate::session::Session;
use crate::{json, output};

/// Arguments of `kmsctl random`.
#[derive(Args, Debug)]
pub(crate) struct Random {
    /// Number of bytes, 1 to 1024
    #[arg(value_parser = clap::value_parser!(i32).range(1..=1024))]
    bytes: i32,
    /// Write binary instead of base64
    #[arg(long)]
    raw: bool,
    /// Write the bytes to this file (mode 0600) [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Generate the bytes in the HSMs of this key store (ID or name)
    #[arg(long, value_name = "KEY_STORE")]
    custom_key_store_id: Option<String>,
}

impl Random {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = GenerateRandomRequest {
            number_of_bytes: Some(self.bytes),
            custom_key_store_id: optional_id_of(session, self.custom_key_store_id.as_deref()).await?,
            recipient: None,
        };
        let mut response = session.kms()?.call(request).await?;
        if self.out.is_none() && session.format() == Format::Json {
            return output::print_text(&output::json_text(&json::of(&response)));
        }
        let bytes = Zeroizing::new(std::mem::take(&mut response.plaintext));
        payload::write_secret(self.out.as_deref(), &bytes, Encoding::new(self.raw))
    }
}
