//! `kmsctl tags`: tags of keys.

use clap::Subcommand;
use kms_proto::kms::v1::{ListResourceTagsRequest, Tag, TagResourceRequest, UntagResourceRequest};
use kms_text::count;

use crate::failure::Failure;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json, output, parse};

/// Commands on tags.
#[derive(Debug, Subcommand)]
pub(crate) enum TagsCommand {
    /// Add tags to a key, or replace their values
    Add {
        /// Key ID or key ARN
        key: String,
        /// Tags to add, such as team=payroll
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse::tag)]
        tags: Vec<Tag>,
    },
    /// Remove tags from a key
    Remove {
        /// Key ID or key ARN
        key: String,
        /// Keys of the tags to remove
        #[arg(required = true, value_name = "TAG_KEY")]
        tag_keys: Vec<String>,
    },
    /// List a key's tags
    List {
        /// Key ID or key ARN
        key: String,
        #[command(flatten)]
        page: Page,
    },
}

impl TagsCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Add { key, tags } => add(session, key, tags).await,
            Self::Remove { key, tag_keys } => remove(session, key, tag_keys).await,
            Self::List { key, page } => list(session, key, page).await,
        }
    }
}

async fn add(session: &Session, key: &str, tags: &[Tag]) -> Result<(), Failure> {
    let request = TagResourceRequest {
        key_id: key.to_owned(),
        tags: tags.to_vec(),
    };
    session.kms()?.call(request).await?;
    output::done(
        session.format(),
        &format!("set {} on {key}", count(tags.len(), "tag")),
    )
}

async fn remove(session: &Session, key: &str, tag_keys: &[String]) -> Result<(), Failure> {
    let request = UntagResourceRequest {
        key_id: key.to_owned(),
        tag_keys: tag_keys.to_vec(),
    };
    session.kms()?.call(request).await?;
    output::done(
        session.format(),
        &format!("removed {} from {key}", count(tag_keys.len(), "tag")),
    )
}

async fn list(session: &Session, key: &str, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("Tags", async |limit, marker| {
            let request = ListResourceTagsRequest {
                key_id: key.to_owned(),
                limit,
                marker,
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        output::list(
            pages::rows(&response, "Tags"),
            &[("TAG KEY", "/TagKey"), ("VALUE", "/TagValue")],
        )
    })
}
