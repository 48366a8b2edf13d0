//! The commands, grouped by subject.

pub(crate) mod access;
pub(crate) mod approve;
pub(crate) mod audit;
pub(crate) mod certificates;
pub(crate) mod console;
pub(crate) mod crypto;
pub(crate) mod key_management;
pub(crate) mod key_stores;
pub(crate) mod kmip;
pub(crate) mod kubernetes_plugin;
pub(crate) mod local;
pub(crate) mod migrate;
pub(crate) mod multi_region;
pub(crate) mod pkcs11;
pub(crate) mod recover;
pub(crate) mod recovery;
pub(crate) mod region;
pub(crate) mod seal;
pub(crate) mod setup;
pub(crate) mod status;
mod whoami;
pub(crate) mod xks;

use crate::arguments::Command;
use crate::failure::Failure;
use crate::session::Session;

/// Runs a command. The status commands of one region also print the problems that affect it.
pub(crate) async fn run(session: &Session, command: &Command) -> Result<(), Failure> {
    let running = Box::pin(dispatch(session, command));
    let name = match command {
        Command::Region(region::RegionCommand::Status { .. }) => "region status",
        Command::Seal(seal::SealCommand::Status) => "seal status",
        Command::Replication(multi_region::replication::ReplicationCommand::Status { .. }) => {
            "replication status"
        }
        Command::Council(recovery::council::CouncilCommand::Status) => "council status",
        Command::Disaster(recovery::failover::DisasterCommand::Status) => "disaster status",
        _ => return running.await,
    };
    status::with_problems(session, name, running).await
}

async fn dispatch(session: &Session, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Status(command) => command.run(session).await,
        Command::Recover(command) => Box::pin(command.run(session)).await,
        Command::Console(command) => command.run(session).await,
        Command::Approve(command) => Box::pin(command.run(session)).await,
        Command::Keys(command) => command.run(session).await,
        Command::Aliases(command) => command.run(session).await,
        Command::Tags(command) => command.run(session).await,
        Command::Rotation(command) => command.run(session).await,
        Command::Policy(command) => command.run(session).await,
        Command::Blocks(command) => command.run(session).await,
        Command::Kmip(command) => Box::pin(command.run(session)).await,
        Command::Migrate(command) => Box::pin(command.run(session)).await,
        Command::Xks(command) => command.run(session).await,
        Command::Grants(command) => command.run(session).await,
        Command::Iam(command) => command.run(session).await,
        Command::Encrypt(command) => command.run(session).await,
        Command::Decrypt(command) => command.run(session).await,
        Command::ReEncrypt(command) => command.run(session).await,
        Command::Batch(command) => Box::pin(command.run(session)).await,
        Command::Sign(command) => command.run(session).await,
        Command::Verify(command) => command.run(session).await,
        Command::Mac(command) => command.run(session).await,
        Command::PublicKey(command) => command.run(session).await,
        Command::DeriveSharedSecret(command) => command.run(session).await,
        Command::Encapsulate(command) => command.run(session).await,
        Command::Decapsulate(command) => command.run(session).await,
        Command::DataKey(command) => command.run(session).await,
        Command::DataKeyPair(command) => command.run(session).await,
        Command::Random(command) => command.run(session).await,
        Command::Pkcs11(command) => Box::pin(command.run(session)).await,
        Command::Import(command) => command.run(session).await,
        Command::KeyStores(command) => command.run(session).await,
        Command::Replicate(command) => command.run(session).await,
        Command::Promote(command) => command.run(session).await,
        Command::Region(command) => command.run(session).await,
        Command::Seal(command) => command.run(session).await,
        Command::Audit(command) => command.run(session).await,
        Command::Backup(command) => command.run(session).await,
        Command::Council(command) => command.run(session).await,
        Command::Disaster(command) => command.run(session).await,
        Command::Accounts(command) => command.run(session).await,
        Command::AccessKeys(command) => command.run(session).await,
        Command::Replication(command) => command.run(session).await,
        Command::Profile(command) => command.run(session),
        Command::Whoami => Box::pin(whoami::run(session)).await,
        Command::Context(command) => command.run(session),
        Command::Completions(command) => command.run(),
        Command::ManPages(command) => command.run(),
        Command::Certificates(command) => command.run(session.options()),
        Command::Setup(command) => command.run(session.options()),
        Command::KubernetesPlugin(command) => command.run(session.options()),
    }
}
