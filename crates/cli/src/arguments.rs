//! Defines the top-level commands of `kmsctl`. Doc comments on clap items are the `--help` text.

mod groups;
#[cfg(test)]
mod reference;

use clap::{Parser, Subcommand};

use self::groups::{GROUPS, GroupedHelp};
use crate::commands::access::access_keys::AccessKeysCommand;
use crate::commands::access::accounts::AccountsCommand;
use crate::commands::access::blocks::BlocksCommand;
use crate::commands::access::grants::GrantsCommand;
use crate::commands::access::iam::Iam;
use crate::commands::access::policy::PolicyCommand;
use crate::commands::approve::Approve;
use crate::commands::audit::AuditCommand;
use crate::commands::certificates::CertificatesCommand;
use crate::commands::console::Console;
use crate::commands::crypto::batch::{self, BatchCommand};
use crate::commands::crypto::data_key::DataKey;
use crate::commands::crypto::data_key_pair::DataKeyPair;
use crate::commands::crypto::decapsulate::Decapsulate;
use crate::commands::crypto::decrypt::Decrypt;
use crate::commands::crypto::derive_shared_secret::DeriveSharedSecret;
use crate::commands::crypto::encapsulate::Encapsulate;
use crate::commands::crypto::encrypt::Encrypt;
use crate::commands::crypto::mac::MacCommand;
use crate::commands::crypto::public_key::PublicKey;
use crate::commands::crypto::random::Random;
use crate::commands::crypto::re_encrypt::ReEncrypt;
use crate::commands::crypto::sign::Sign;
use crate::commands::crypto::verify::Verify;
use crate::commands::key_management::aliases::AliasesCommand;
use crate::commands::key_management::import::ImportCommand;
use crate::commands::key_management::keys::KeysCommand;
use crate::commands::key_management::rotation::RotationCommand;
use crate::commands::key_management::tags::TagsCommand;
use crate::commands::key_stores::KeyStoresCommand;
use crate::commands::kmip::KmipCommand;
use crate::commands::kubernetes_plugin::KubernetesPlugin;
use crate::commands::local::completions::Completions;
use crate::commands::local::context::ContextCommand;
use crate::commands::local::man_pages::ManPages;
use crate::commands::local::profile::ProfileCommand;
use crate::commands::migrate::MigrateCommand;
use crate::commands::multi_region::promote::Promote;
use crate::commands::multi_region::replicate::Replicate;
use crate::commands::multi_region::replication::ReplicationCommand;
use crate::commands::pkcs11::Pkcs11;
use crate::commands::recover::Recover;
use crate::commands::recovery::backup::BackupCommand;
use crate::commands::recovery::council::CouncilCommand;
use crate::commands::recovery::failover::DisasterCommand;
use crate::commands::region::RegionCommand;
use crate::commands::seal::SealCommand;
use crate::commands::setup::Setup;
use crate::commands::status::Status;
use crate::commands::xks::XksCommand;
use crate::exit_code;
use crate::options::Options;

/// Command line of Concord KMS
#[derive(Debug, Parser)]
#[command(name = "kmsctl", version = kms_version::DESCRIPTION)]
#[command(about, after_help = exit_code::HELP, max_term_width = 110)]
#[command(grouped_help = GROUPS)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) options: Options,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The top-level commands. Add each new command to one of the `GROUPS`, or the help will not list it.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check all regions, and show each problem with the command to run next
    Status(Status),
    /// Bring all regions back to health after the loss of a node, a site or its disks
    Recover(Recover),
    /// Open the operator console, which shows all regions in a browser and guides a failover
    Console(Console),
    /// Approve another operator's request
    Approve(Approve),
    /// Create, list, describe, enable, disable and delete keys
    #[command(subcommand, visible_alias = "key")]
    Keys(KeysCommand),
    /// Manage aliases, the friendly names of keys
    #[command(subcommand, visible_alias = "alias")]
    Aliases(AliasesCommand),
    /// Manage the tags of keys
    #[command(subcommand, visible_alias = "tag")]
    Tags(TagsCommand),
    /// Show, replace, check and simulate key policies, and list who can use a key
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Manage the regions' deny lists
    #[command(subcommand)]
    Blocks(BlocksCommand),
    /// Manage grants, which allow the use of a key without changing its policy
    #[command(subcommand, visible_alias = "grant")]
    Grants(GrantsCommand),
    /// Manage users, groups, roles and policies with AWS IAM operations
    Iam(Iam),
    /// Rotate key material, automatically or on demand
    #[command(subcommand)]
    Rotation(RotationCommand),
    /// Encrypt up to 4,096 bytes from a file or standard input
    Encrypt(Encrypt),
    /// Decrypt a ciphertext to a file or standard output
    Decrypt(Decrypt),
    /// Re-encrypt a ciphertext under another key or encryption context
    ReEncrypt(ReEncrypt),
    /// Encrypt, decrypt, re-encrypt or generate data keys for each line of a JSON Lines file
    #[command(subcommand, after_help = batch::HELP)]
    Batch(BatchCommand),
    /// Sign a message or its digest
    Sign(Sign),
    /// Verify a signature
    Verify(Verify),
    /// Generate and verify message authentication codes (HMAC)
    #[command(subcommand)]
    Mac(MacCommand),
    /// Export the public key of an asymmetric key as PEM or DER
    PublicKey(PublicKey),
    /// Derive a shared secret from a key and another party's public key (ECDH)
    DeriveSharedSecret(DeriveSharedSecret),
    /// Generate a shared secret and encapsulate it under an ML-KEM key
    Encapsulate(Encapsulate),
    /// Recover a shared secret from its ML-KEM encapsulation
    Decapsulate(Decapsulate),
    /// Generate a data key for envelope encryption
    DataKey(DataKey),
    /// Generate an asymmetric data key pair for use outside the service
    DataKeyPair(DataKeyPair),
    /// Generate random bytes
    Random(Random),
    /// Encrypt the Secrets of a Kubernetes cluster, as its KMS v2 plugin
    KubernetesPlugin(KubernetesPlugin),
    /// Let OpenSSL, OpenSSH, nginx and other programs sign through PKCS#11
    Pkcs11(Pkcs11),
    /// Import your own key material into a key of origin EXTERNAL
    #[command(subcommand)]
    Import(ImportCommand),
    /// Manage custom key stores, which keep keys in HSMs or behind an XKS proxy
    #[command(subcommand, visible_alias = "key-store")]
    KeyStores(KeyStoresCommand),
    /// Create a replica of a multi-Region key in another region
    Replicate(Replicate),
    /// Make a replica the primary key, while both regions are up
    Promote(Promote),
    /// Manage a region's nodes and its pairing with other regions
    #[command(subcommand)]
    Region(RegionCommand),
    /// Unseal nodes, and manage the seals that protect the root key
    #[command(subcommand)]
    Seal(SealCommand),
    /// Search, export and verify the audit trail
    #[command(subcommand)]
    Audit(AuditCommand),
    /// Create and verify backups of a region
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Manage the council: the regions that vote on membership and failover
    #[command(subcommand)]
    Council(CouncilCommand),
    /// Fail over after the loss of a region, fail back, and run drills
    #[command(subcommand)]
    Disaster(DisasterCommand),
    /// Manage accounts, which own keys and identities
    #[command(subcommand, visible_alias = "account")]
    Accounts(AccountsCommand),
    /// Manage the access keys that AWS clients sign with
    #[command(subcommand, visible_alias = "access-key")]
    AccessKeys(AccessKeysCommand),
    /// Offer keys to AWS KMS or another cluster, as their external key store
    #[command(subcommand)]
    Xks(XksCommand),
    /// Adopt the keys of AWS KMS with their ARNs, and see who still needs that service
    #[command(subcommand)]
    Migrate(MigrateCommand),
    /// Manage the KMIP clients and objects of databases and storage systems
    #[command(subcommand)]
    Kmip(KmipCommand),
    /// Show and manage the replication of multi-Region keys
    #[command(subcommand)]
    Replication(ReplicationCommand),
    /// Export a profile for the AWS CLI and SDKs
    #[command(subcommand)]
    Profile(ProfileCommand),
    /// Set up an installation from a topology file
    Setup(Setup),
    /// List, renew, issue and revoke certificates
    #[command(subcommand)]
    Certificates(CertificatesCommand),
    /// List the configured contexts (regions) and choose the default
    #[command(subcommand)]
    Context(ContextCommand),
    /// Show the identities that the context uses, and check that the region accepts them
    Whoami,
    /// Print the completion script for a shell
    Completions(Completions),
    /// Write manual pages for all commands
    ManPages(ManPages),
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::{Arguments, Command};

    #[test]
    fn clap_definitions_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn global_options_parse_before_or_after_the_command() {
        for line in [
            ["kmsctl", "-c", "eu-west-1", "keys", "list", "--timeout", "2s"],
            [
                "kmsctl",
                "keys",
                "list",
                "--context",
                "eu-west-1",
                "--timeout",
                "2s",
            ],
        ] {
            let arguments = Arguments::try_parse_from(line).unwrap();
            assert_eq!(arguments.options.context.as_deref(), Some("eu-west-1"));
            assert_eq!(arguments.options.timeout.unwrap().as_secs(), 2);
            assert!(matches!(arguments.command, Command::Keys(_)));
        }
    }

    #[test]
    fn every_documented_command_parses() {
        for line in [
            "keys create --description d --multi-region --tag a=b --usage ENCRYPT_DECRYPT --spec SYMMETRIC_DEFAULT",
            "keys describe alias/a",
            "keys list --details",
            "keys update-description K text",
            "keys schedule-deletion K --days 7",
            "keys cancel-deletion K",
            "aliases create alias/a K",
            "alias update alias/a K",
            "aliases delete alias/a",
            "aliases list --key K",
            "tags add K a=b c=d",
            "tags remove K a c",
            "tags list K",
            "policy get K",
            "policy put K f --bypass-policy-lockout-safety-check",
            "policy list K",
            "policy check",
            "policy check f --type trust",
            "policy check f --key K",
            "policy access K --as P --action Decrypt --csv",
            "policy reset K --reason r",
            "disaster reprieve K --reason r",
            "grants create K --to A --operation Encrypt --operation Decrypt --retiring A --name n --context-equals a=b",
            "grants create K --to A --operation Encrypt --context-subset a=b",
            "grants list K --grantee A",
            "grants retirable A",
            "grants revoke K G",
            "grants retire K G",
            "iam CreateUser UserName=a Path=/b/",
            "rotation enable K --days 90",
            "rotation disable K",
            "rotation status K",
            "rotation rotate-now K",
            "rotation list K --all-materials",
            "encrypt K --in - --out f -e a=b --raw --dry-run",
            "decrypt --key K --in f -e a=b",
            "re-encrypt --to K --source-encryption-context a=b --destination-encryption-context c=d",
            "data-key K --spec AES_128 --plaintext-out f",
            "data-key K --bytes 64 --ciphertext-out f --plaintext-out -",
            "batch encrypt K --in f --out g -e a=b --text --from-line 7 --retry-for 5m",
            "batch decrypt --key K --algorithm RSAES_OAEP_SHA_256 --dry-run",
            "batch re-encrypt --to K --from K -e a=b --destination-encryption-context c=d",
            "batch data-key K --bytes 64 --grant-token t",
            "random 32 --raw",
            "pkcs11 --key alias/a --key K=f --socket s --allow-group",
            "keys create --spec RSA_4096 --usage SIGN_VERIFY --origin EXTERNAL",
            "keys last-usage K",
            "backup rehearsals --since 30d --limit 10 --csv",
            "keys inventory --account 111122223333 --csv",
            "encrypt K --algorithm RSAES_OAEP_SHA_256",
            "decrypt --key K --algorithm RSAES_OAEP_SHA_256",
            "re-encrypt --from K --source-algorithm RSAES_OAEP_SHA_1 --to K --destination-algorithm RSAES_OAEP_SHA_256",
            "sign K --algorithm ECDSA_SHA_256 --message-type DIGEST --in f --out s --raw --grant-token t --dry-run",
            "verify K --algorithm ML_DSA_SHAKE_256 --message-type EXTERNAL_MU --in f --signature s --raw --dry-run",
            "mac generate K --algorithm HMAC_SHA_512 --in f --out m --raw --dry-run",
            "mac verify K --algorithm HMAC_SHA_512 --in f --mac m --raw --dry-run",
            "public-key K --out f --der --grant-token t",
            "derive-shared-secret K --public-key f --out s --dry-run",
            "derive-shared-secret K --public-key f --dry-run",
            "encapsulate K --shared-secret-out s --ciphertext-out c --raw --dry-run",
            "decapsulate K --in c --out - --raw --dry-run",
            "data-key-pair K --spec RSA_2048 -e a=b --private-key-out p --ciphertext-out c --public-key-out q --der --dry-run",
            "import parameters K --wrapping-algorithm A --wrapping-key-spec S --public-key-out f --der --token-out t",
            "import material K --token t --encrypted-material m --raw --expires-at 2027-01-31T00:00:00Z --type NEW",
            "import material K --token t --encrypted-material m --no-expiry --type existing --description d --material-id i",
            "import material K --token t --encrypted-material m --no-expiry --type NEW_KEY_MATERIAL",
            "import delete K --material-id i --yes",
            "replicate K eu-west-1 --wait",
            "promote K eu-west-1 --wait=10s",
            "region status",
            "region bootstrap --member 1=localhost:7103 --member 2=localhost:7113",
            "region pair --with eu-west-1 --mutual --yes",
            "region unpair eu-west-1",
            "region identity",
            "region peers",
            "region add-node 4=localhost:7133",
            "region remove-node 2 --yes",
            "region transfer-leader --to 3",
            "region snapshot",
            "region wrapping-keys",
            "region unfence --dry-run",
            "backup create --out f",
            "backup verify f",
            "disaster readmit us-east-1 --reason x --yes",
            "council form --reason x",
            "council status",
            "council admit sa-east-1",
            "council dismiss sa-east-1 --reason gone",
            "council refound --dry-run --without sa-east-1 --to eu-west-1",
            "council refound --reason x --break-glass abc --yes",
            "disaster promote --lost us-east-1 --lost sa-east-1 --dry-run --keys --to eu-west-1 --expect 6",
            "disaster promote --lost us-east-1 --reason x --although-it-answers --yes",
            "disaster status",
            "disaster failover --lost us-east-1 --to eu-west-1",
            "disaster failback us-east-1 --yes",
            "replication status K",
            "keys create --replica eu-west-1 --replica sa-east-1 --description x",
            "blocks add AKIAAAAAAAAAAAAAAAAA --reason x",
            "blocks list",
            "blocks remove 111122223333 --approval a --approval b",
            "approve CODE CODE --yes",
            "replication abandon sa-east-1 111122223333/K --although-it-answers --yes",
            "accounts create 111122223333 --name Payroll",
            "accounts list --limit 10 --marker 111122223333",
            "account enable 111122223333",
            "accounts disable 111122223333",
            "accounts delete 111122223333 --yes",
            "access-keys create 111122223333 app --secret-out -",
            "access-keys create 111122223333 app --credentials-out f --profile p",
            "access-key list --account 111122223333",
            "access-keys enable AKIAAAAAAAAAAAAAAAAA",
            "access-keys disable AKIAAAAAAAAAAAAAAAAA",
            "access-keys delete AKIAAAAAAAAAAAAAAAAA --yes",
            "context list",
            "context use eu-west-1",
            "completions bash",
        ] {
            let words = ["kmsctl"].into_iter().chain(line.split(' '));
            if let Err(error) = Arguments::try_parse_from(words) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn invalid_and_conflicting_arguments_are_rejected() {
        for line in [
            "data-key K --spec AES_128 --bytes 16",
            "key-stores create vault",
            "key-stores create vault --hsm-cluster C",
            "key-stores create vault --hsm-cluster C --trust-anchor f --path /kms/xks/v1",
            "key-stores create outer --proxy U --proxy-config f --access-key-id A",
            "key-stores create outer --proxy U --password-file f",
            "key-stores update outer --secret-file f",
            "keys create --timeout 0",
            "keys list --endpoint http://localhost:7101",
            "keys list --limit 0",
            "tags add K",
            "batch encrypt K --dry-run --out f",
            "batch decrypt --from-line 0",
            "kmip clients add S U --topology t --out o --csr f --rsa",
            "random 0",
            "pkcs11",
            "pkcs11 --key K --allow-group",
            "approve",
            "blocks remove 111122223333 --approval us-east-1.request.code",
            "sign K",
            "verify K --algorithm ECDSA_SHA_256",
            "mac verify K --algorithm HMAC_SHA_256",
            "derive-shared-secret K --public-key f",
            "decapsulate K --in c",
            "encapsulate K --ciphertext-out c",
            "data-key-pair K",
            "import material K --token t --encrypted-material m",
            "import material K --token t --encrypted-material m --no-expiry --expires-at 2027-01-31T00:00:00Z",
            "import material K --token t --encrypted-material m --expires-at tomorrow",
            "import material K --token t --encrypted-material m --no-expiry --type OTHER",
            "region bootstrap",
            "accounts create 111122223333",
            "access-keys create 111122223333 app",
            "access-keys create 111122223333 app --secret-out s --credentials-out f",
            "access-keys create 111122223333 app --secret-out s --profile p",
        ] {
            let words = ["kmsctl"].into_iter().chain(line.split(' '));
            assert!(Arguments::try_parse_from(words).is_err(), "{line}");
        }
    }
}
