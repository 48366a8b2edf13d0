use super::*;
use crate::change::is_removed;
use crate::{
    Action, Passphrase, Quorum, SealChange, Share, ShareError, decode_seals, encode_seals, system_rng,
};
use std::fs;
use std::os::unix::fs::PermissionsExt;

const FILE_SEAL: &str = "provider = 'file'\npath = 'root.key'";

fn node(folder: &Path, config: &str, development: bool) -> Seals {
    let mut config: SealConfig = toml::from_str(config).unwrap();
    config.resolve_paths(folder);
    let place = Place {
        data_dir: folder.join("data"),
        cluster: "prod".to_owned(),
        region: "us-east-1".to_owned(),
        development,
        kmsd: PathBuf::new(),
    };
    Seals::new(config, place)
}

fn root() -> RootKey {
    RootKey::generate(&mut system_rng())
}

fn name(text: &str) -> SealName {
    text.parse().unwrap()
}

async fn add_file(seals: &Seals, root: &RootKey) -> Result<Seal> {
    seals.create(&name("file"), root, &|_| false).await
}

fn add_shares(seals: &Seals, seal: &str, root: &RootKey) -> Secret {
    let (seal, shares) = seals.create_shares(name(seal), root, Quorum::default()).unwrap();
    seals.store(seal, root).unwrap();
    Secret::Shares(shares)
}

async fn automatic_ids(seals: &Seals) -> Vec<RootKeyId> {
    seals
        .open_automatic(None)
        .await
        .keys
        .iter()
        .map(RootKey::id)
        .collect()
}

#[tokio::test]
async fn root_key_file_holds_both_keys_of_a_rotation() {
    let folder = tempfile::tempdir().unwrap();
    let (seals, path) = (
        node(folder.path(), FILE_SEAL, false),
        folder.path().join("root.key"),
    );
    let (old, new) = (root(), root());
    for root in [&old, &new, &new] {
        add_file(&seals, root).await.unwrap();
    }
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(automatic_ids(&seals).await, [old.id(), new.id()]);

    seals.remove_root_key(old.id()).unwrap();
    assert_eq!(fs::read(&path).unwrap(), seals.root_key_file(&new).expose());
    let failure = seals
        .open_automatic(Some(old.id()))
        .await
        .failures
        .remove(0)
        .to_string();
    assert!(
        failure.starts_with(&format!("file seal \"file\": it holds root key {}", new.id())),
        "{failure}"
    );
    seals.remove(&name("file"), new.id()).unwrap();
    assert!(!path.exists() && !seals.path().exists());
}

#[tokio::test]
async fn operator_changes_a_read_only_file_with_cat() {
    let folder = tempfile::tempdir().unwrap();
    let (seals, path) = (
        node(folder.path(), FILE_SEAL, true),
        folder.path().join("root.key"),
    );
    let (old, new) = (root(), root());
    let provide = |parts: &[&[u8]]| {
        files::replace(&path, &parts.concat()).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o400)).unwrap();
    };
    provide(&[seals.root_key_file(&old).expose(), b"\r\n"]);
    assert!(matches!(
        add_file(&seals, &new).await,
        Err(SealError::ReadOnlyFile { .. })
    ));

    provide(&[
        &fs::read(&path).unwrap(),
        seals.root_key_file(&new).expose(),
        b"\n",
    ]);
    add_file(&seals, &new).await.unwrap();
    add_shares(&seals, "recovery", &old);
    assert!(matches!(
        seals.remove_root_key(old.id()),
        Err(SealError::ReadOnlyFile { .. })
    ));
    assert!(seals.stored().unwrap().is_empty());
    assert_eq!(automatic_ids(&seals).await, [old.id(), new.id()]);
}

#[tokio::test]
async fn damaged_root_key_file_is_refused_and_kept() {
    let folder = tempfile::tempdir().unwrap();
    let (seals, path) = (
        node(folder.path(), FILE_SEAL, false),
        folder.path().join("root.key"),
    );
    let intact = seals.root_key_file(&root()).expose().to_vec();
    for damaged in [
        &[],
        &intact[1..],
        &intact[..89],
        &[intact.clone(), vec![0; 9]].concat()[..],
    ] {
        files::replace(&path, damaged).unwrap();
        let error = seals.open_automatic(None).await.failures.remove(0).error;
        assert!(matches!(error, SealError::UnusableFile { .. }), "{error}");
        assert!(add_file(&seals, &root()).await.is_err());
        assert_eq!(fs::read(&path).unwrap(), damaged);
    }
}

#[tokio::test]
async fn production_refuses_what_development_created() {
    let folder = tempfile::tempdir().unwrap();
    let (development, root) = (node(folder.path(), FILE_SEAL, true), root());
    add_file(&development, &root).await.unwrap();
    let shares = add_shares(&development, "recovery", &root);

    let production = node(folder.path(), FILE_SEAL, false);
    let error = production.open_automatic(None).await.failures.remove(0).error;
    assert!(matches!(error, SealError::Development(_)), "{error}");
    assert!(matches!(
        production.open_with(&shares, None).await,
        Err(SealError::Development(_))
    ));
}

#[tokio::test]
async fn shares_find_their_seal_until_it_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let seals = node(folder.path(), "provider = 'shamir'", false);
    let (old, new) = (root(), root());
    let [first, second, of_new] =
        [("a", &old), ("b", &old), ("a", &new)].map(|(n, key)| add_shares(&seals, n, key));

    let (seal, key) = seals.open_with(&first, None).await.unwrap();
    assert_eq!((seal.name.as_str(), key.id()), ("a", old.id()));
    let tested: Vec<bool> = seals
        .list()
        .unwrap()
        .iter()
        .map(|seal| seal.tested_at_ms.is_some())
        .collect();
    assert_eq!(tested, [true, false, false]);
    let error = seals.open_with(&of_new, Some(old.id())).await.err().unwrap();
    assert!(
        matches!(error, SealError::Share(ShareError::OtherRootKey { .. })),
        "{error}"
    );

    seals.remove(&name("b"), old.id()).unwrap();
    let error = seals.open_with(&second, None).await.err().unwrap();
    assert!(
        matches!(error, SealError::Share(ShareError::OtherSet { .. })),
        "{error}"
    );
}

#[tokio::test]
async fn damaged_seal_file_does_not_block_a_root_key_file() {
    let folder = tempfile::tempdir().unwrap();
    let (seals, root) = (node(folder.path(), FILE_SEAL, false), root());
    add_shares(&seals, "paper", &root);
    add_file(&seals, &root).await.unwrap();
    fs::write(seals.path(), "{").unwrap();
    assert!(matches!(seals.list(), Err(SealError::UnusableSealFile { .. })));
    assert_eq!(automatic_ids(&seals).await, [root.id()]);
}

#[tokio::test]
async fn seals_are_installed_only_in_a_new_node_of_their_region() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = folders
        .each_ref()
        .map(|folder| node(folder.path(), FILE_SEAL, false));
    let root = root();
    add_file(&first, &root).await.unwrap();
    let shares = add_shares(&first, "recovery", &root);
    first.open_with(&shares, None).await.unwrap();
    let exported = || decode_seals(&encode_seals(&first.list().unwrap())).unwrap();
    assert!(matches!(&exported()[..], [seal] if seal.tested_at_ms.is_none()));

    let mut foreign = exported();
    foreign[0].region = "eu-west-1".to_owned();
    assert!(
        second
            .install(foreign)
            .unwrap_err()
            .to_string()
            .contains("belongs to region eu-west-1")
    );
    assert!(second.store(exported().remove(0), &self::root()).is_err());
    second.install(exported()).unwrap();
    second.open_with(&shares, None).await.unwrap();
    second.install(exported()).unwrap();
    add_shares(&first, "more", &root);
    assert!(matches!(
        second.install(exported()),
        Err(SealError::AlreadyInitialized(_))
    ));
}

#[tokio::test]
async fn passphrase_seal_opens_only_with_its_passphrase() {
    let folder = tempfile::tempdir().unwrap();
    let (seals, root) = (node(folder.path(), "provider = 'passphrase'", false), root());
    let phrase = |text| Passphrase::new(text).unwrap();
    assert!(
        seals
            .create_passphrase(name("p"), &root, &phrase("too short"))
            .await
            .is_err()
    );
    let seal = seals
        .create_passphrase(name("p"), &root, &phrase("größer als zwölf"))
        .await
        .unwrap();
    seals.store(seal, &root).unwrap();

    let right = Secret::Passphrase(phrase(" größer als zwölf\r\n"));
    assert_eq!(seals.open_with(&right, None).await.unwrap().1.id(), root.id());
    let wrong = Secret::Passphrase(phrase("Größer als zwölf"));
    assert!(
        seals
            .open_with(&wrong, None)
            .await
            .is_err_and(|error| error.is_wrong_secret())
    );
}

/// Shares on paper and seals in old backups must open with every later version.
#[tokio::test]
async fn seals_and_shares_of_format_1_still_open() {
    let folder = tempfile::tempdir().unwrap();
    let seals = node(folder.path(), "provider = 'shamir'", false);
    let stored = decode_seals(include_bytes!("../../tests/format-1/seals.json")).unwrap();
    let shares = Share::parse_all(include_str!("../../tests/format-1/shares.txt")).unwrap();
    let passphrase = Passphrase::new("correct horse battery staple").unwrap();
    for secret in [Secret::Shares(shares), Secret::Passphrase(passphrase)] {
        let (_, root) = seals.open_with_among(&stored, &secret, None).await.unwrap();
        assert!(stored.iter().all(|seal| seal.holds(&root)));
    }
}

fn removal_of(seal: &Seal) -> SealChange {
    SealChange::new(Action::Removed, seal, seal.created_at_ms + 10)
}

#[tokio::test]
async fn restore_installs_a_removed_seal_only_if_no_other_opens() {
    for has_file in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let seals = node(folder.path(), FILE_SEAL, false);
        let root = root();
        if has_file {
            add_file(&seals, &root).await.unwrap();
        }
        let secret = add_shares(&seals, "old", &root);
        add_shares(&seals, "not-presented", &root);
        let (old, _) = seals.open_with(&secret, None).await.unwrap();

        let carried = seals.stored().unwrap();
        seals
            .restore(carried, &root, &[removal_of(&old)], true)
            .await
            .unwrap();

        let is_installed = seals.list().unwrap().iter().any(|seal| seal.name == old.name);
        assert_eq!(is_installed, !has_file);
        assert_eq!(seals.reinstatement(&old.name).is_some(), !has_file);
        assert_eq!(seals.reinstatement(&name("not-presented")), None);
    }
}

#[tokio::test]
async fn restore_marks_removed_files_and_unverified_seals() {
    let folder = tempfile::tempdir().unwrap();
    let seals = node(folder.path(), FILE_SEAL, false);
    let root = root();
    add_file(&seals, &root).await.unwrap();
    let file = seals.list().unwrap().remove(0);
    let (shares, _) = seals
        .create_shares(name("recovery"), &root, Quorum::default())
        .unwrap();

    seals
        .restore(vec![shares], &root, &[removal_of(&file)], false)
        .await
        .unwrap();
    assert_eq!(seals.list().unwrap().len(), 2);
    assert!(
        seals
            .reinstatement(&file.name)
            .unwrap()
            .contains("its file again")
    );
    assert!(
        seals
            .reinstatement(&name("recovery"))
            .unwrap()
            .contains("could not be read")
    );

    fs::write(folder.path().join("data/seal/file.reinstated"), [0xff]).unwrap();
    assert!(seals.reinstatement(&file.name).is_some());
    seals.clear_reinstatement(&file.name).unwrap();
    assert_eq!(seals.reinstatement(&file.name), None);
}

#[test]
fn removal_follows_the_shares_and_spares_their_successor() {
    let folder = tempfile::tempdir().unwrap();
    let seals = node(folder.path(), "", false);
    let root = root();
    let create = || {
        seals
            .create_shares(name("recovery"), &root, Quorum::default())
            .unwrap()
    };
    let (predecessor, _) = create();
    let (old, shares) = create();
    let (adopted, _) = seals.adopt_shares(name("recovery-2"), &shares).unwrap();
    let later_ms = old.created_at_ms + 20;
    let successor = Seal {
        created_at_ms: later_ms,
        ..create().0
    };

    let mut changes = vec![
        removal_of(&old),
        SealChange::new(Action::Added, &successor, later_ms),
    ];
    let removed = [&predecessor, &old, &adopted, &successor].map(|seal| is_removed(seal, &changes));
    assert_eq!(removed, [true, true, true, false]);

    changes.push(SealChange::new(Action::Added, &old, later_ms));
    assert!(!is_removed(&old, &changes));
}

#[test]
fn removal_is_pending_only_once_it_has_taken_effect() {
    let folder = tempfile::tempdir().unwrap();
    let seals = node(folder.path(), "", false);
    add_shares(&seals, "old", &root());
    let old = seals.list().unwrap().remove(0);

    seals.record_change(Action::Removed, &old).unwrap();
    assert!(seals.pending_changes().unwrap().is_empty());

    seals.remove(&old.name, old.root_key).unwrap();
    let pending = seals.pending_changes().unwrap();
    assert!(is_removed(&old, &pending));

    seals.forget_change(&pending[0]).unwrap();
    assert!(seals.pending_changes().unwrap().is_empty());
}
