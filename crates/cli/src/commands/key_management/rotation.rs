//! `kmsctl rotation`: automatic and on-demand rotation of key material.

use clap::Subcommand;
use kms_proto::kms::v1::{
    DisableKeyRotationRequest, EnableKeyRotationRequest, GetKeyRotationStatusRequest,
    ListKeyRotationsRequest, RotateKeyOnDemandRequest,
};

use crate::failure::Failure;
use crate::output::Column;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json, output};

/// Commands on rotation.
#[derive(Debug, Subcommand)]
pub(crate) enum RotationCommand {
    /// Enable automatic rotation, or change its period
    Enable {
        /// Key ID or key ARN
        key: String,
        /// Days between rotations, 90 to 2560 [default: 365]
        #[arg(long)]
        days: Option<i32>,
    },
    /// Disable automatic rotation
    Disable {
        /// Key ID or key ARN
        key: String,
    },
    /// Show whether automatic rotation is enabled, and the next rotation date
    Status {
        /// Key ID or key ARN
        key: String,
    },
    /// Rotate the key material now; existing ciphertexts can still be decrypted
    RotateNow {
        /// Key ID or key ARN
        key: String,
    },
    /// List a key's rotations
    List {
        /// Key ID or key ARN
        key: String,
        /// Also show the key's first material and any material that is pending rotation
        #[arg(long)]
        all_materials: bool,
        #[command(flatten)]
        page: Page,
    },
}

const STATUS: &[Column] = &[
    ("key", "/KeyId"),
    ("automatic rotation", "/KeyRotationEnabled"),
    ("period (days)", "/RotationPeriodInDays"),
    ("next rotation", "/NextRotationDate"),
    ("on-demand rotation since", "/OnDemandRotationStartDate"),
];

const LIST: &[Column] = &[
    ("KEY MATERIAL", "/KeyMaterialId"),
    ("STATE", "/KeyMaterialState"),
    ("ROTATED", "/RotationDate"),
    ("TYPE", "/RotationType"),
    ("IMPORT", "/ImportState"),
    ("VALID TO", "/ValidTo"),
    ("DESCRIPTION", "/KeyMaterialDescription"),
];

impl RotationCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Enable { key, days } => enable(session, key, *days).await,
            Self::Disable { key } => disable(session, key).await,
            Self::Status { key } => status(session, key).await,
            Self::RotateNow { key } => rotate_now(session, key).await,
            Self::List {
                key,
                all_materials,
                page,
            } => list(session, key, *all_materials, page).await,
        }
    }
}

async fn enable(session: &Session, key: &str, days: Option<i32>) -> Result<(), Failure> {
    let request = EnableKeyRotationRequest {
        key_id: key.to_owned(),
        rotation_period_in_days: days,
    };
    session.kms()?.call(request).await?;
    output::done(session.format(), &format!("enabled automatic rotation of {key}"))
}

async fn disable(session: &Session, key: &str) -> Result<(), Failure> {
    let request = DisableKeyRotationRequest {
        key_id: key.to_owned(),
    };
    session.kms()?.call(request).await?;
    output::done(session.format(), &format!("disabled automatic rotation of {key}"))
}

async fn status(session: &Session, key: &str) -> Result<(), Failure> {
    let request = GetKeyRotationStatusRequest {
        key_id: key.to_owned(),
    };
    let value = json::of(&session.kms()?.call(request).await?);
    output::print(session.format(), &value, || output::record(&value, STATUS))
}

async fn rotate_now(session: &Session, key: &str) -> Result<(), Failure> {
    let request = RotateKeyOnDemandRequest {
        key_id: key.to_owned(),
    };
    let value = json::of(&session.kms()?.call(request).await?);
    output::print(session.format(), &value, || {
        format!("the rotation of {key} has started")
    })
}

async fn list(session: &Session, key: &str, all_materials: bool, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("Rotations", async |limit, marker| {
            let request = ListKeyRotationsRequest {
                key_id: key.to_owned(),
                include_key_material: all_materials.then(|| "ALL_KEY_MATERIAL".to_owned()),
                limit,
                marker,
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        output::list(pages::rows(&response, "Rotations"), LIST)
    })
}
