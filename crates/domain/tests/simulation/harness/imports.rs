//! The workload for imported keys. A key's owner has the bytes of every material, and imports them into each
//! region.

use super::model_crypto::{commit, committed, unwrap, wrap};
use super::world::World;
use kms_domain::model::command::{DeleteImportedKeyMaterial, ImportKeyMaterial, NewMaterial};
use kms_domain::model::key::{Key, KeyName, Material};
use kms_domain::model::rows::ImportParameters;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{
    ImportTokenId, ImportType, KeyOrigin, MaterialId, Timestamp, WrappingAlgorithm, WrappingKeySpec,
};
use kms_domain::{Command, State};
use std::sync::Arc;

impl World {
    pub(crate) fn create_imported_key(&mut self, here: usize) -> Command {
        let mut command = self.create_key(here);
        if let Command::CreateKey(create) = &mut command {
            create.origin = KeyOrigin::External;
            create.material = None;
        }
        command
    }

    /// Queues a random request for an imported key in `here`.
    pub(crate) fn request_about_imports(&mut self, here: usize, key: &Key) {
        let rows: Vec<Arc<Material>> = self.regions[here]
            .state
            .materials_of(key.name, 0)
            .cloned()
            .collect();
        let expires = if self.prng.chance(20) {
            Some(self.regions[here].state.log_time().plus_ms(3 * DAY_MS))
        } else {
            None
        };
        // A key is seldom ready to rotate for long, so favour the rotation.
        let could_rotate = rows.iter().any(|row| could_rotate(key, row));
        if could_rotate && self.prng.chance(50) {
            self.decide(here, Some(key), Command::RotateToImportedMaterial(key.name));
            return;
        }
        match self.prng.below(20) {
            0..=10 if !rows.is_empty() => {
                // Import missing material first. If none is missing, reimport one with a new expiry time.
                let missing: Vec<_> = rows.iter().filter(|row| row.wrapped.is_none()).cloned().collect();
                let choice = if missing.is_empty() { &rows } else { &missing };
                let secret = self.prng.pick(choice).and_then(|row| self.secret_of(here, row));
                if let Some(secret) = secret {
                    self.import(here, key, &secret, expires);
                    self.import_elsewhere(here, key, &secret);
                }
            }
            0..=13 => {
                let mut secret: [u8; 32] = self.prng.bytes();
                // With few secrets, removed materials return, and both sides of a failover import the same one.
                if key.derives_material_ids() {
                    secret = [secret[0] % 8; 32];
                }
                self.import(here, key, &secret, expires);
            }
            14 | 15 => {
                let target = self.any_region();
                if let Some(command) = self.update_primary(here, key, &target) {
                    self.decide(here, Some(key), command);
                }
            }
            16 | 17 => {
                let ids: Vec<MaterialId> = rows.iter().map(|row| row.material_id).collect();
                let delete = DeleteImportedKeyMaterial {
                    key: key.name,
                    material_id: self.prng.pick(&ids).copied(),
                };
                self.decide(here, Some(key), Command::DeleteImportedKeyMaterial(delete));
            }
            _ => self.decide(here, Some(key), Command::RotateToImportedMaterial(key.name)),
        }
    }

    /// Imports the same bytes into each other copy, with a probability of 50 %.
    fn import_elsewhere(&mut self, here: usize, key: &Key, secret: &[u8]) {
        for there in (0..self.regions.len()).filter(|there| *there != here) {
            let held = self.regions[there].state.key(&key.name).cloned();
            if let Some(held) = held.filter(|_| self.prng.chance(50)) {
                self.import(there, &held, secret, None);
            }
        }
    }

    /// Recovers the bytes of an imported material from its commitment, standing in for the key's owner.
    pub(crate) fn secret_of(&self, here: usize, row: &Material) -> Option<Vec<u8>> {
        committed(&unwrap(
            &self.regions[here].name,
            &row.imported.as_ref()?.commitment,
        )?)
    }

    /// Queues the creation of an import token, and an import that uses it.
    pub(crate) fn import(&mut self, here: usize, key: &Key, secret: &[u8], expires: Option<Timestamp>) {
        for command in self.import_commands(here, key, secret, expires) {
            self.decide(here, None, command);
        }
    }

    pub(crate) fn import_commands(
        &mut self,
        here: usize,
        key: &Key,
        secret: &[u8],
        expires: Option<Timestamp>,
    ) -> [Command; 2] {
        let region = self.regions[here].region().clone();
        let token = ImportTokenId(self.prng.bytes());
        let parameters = ImportParameters {
            id: token,
            key: key.name,
            algorithm: WrappingAlgorithm::RsaAesKeyWrapSha256,
            wrapping_key_spec: WrappingKeySpec::Rsa4096,
            public_sha256: [7; 32],
            private_wrapped: wrap(&region, b"a private key"),
            expires: self.regions[here].clock(self.now_ms).plus_ms(DAY_MS),
            used: None,
        };
        let matched = self.recognized(&self.regions[here].state, here, &key.name, secret);
        let import = ImportKeyMaterial {
            key: key.name,
            token,
            request_sha256: self.prng.bytes(),
            import_type: match matched {
                Some(_) => ImportType::Existing,
                None => ImportType::New,
            },
            matched,
            material: NewMaterial {
                material_id: matched.unwrap_or(new_material_id(key, secret, self.prng.bytes())),
                wrapped: wrap(&region, secret),
            },
            commitment: wrap(&region, &commit(secret)),
            expires,
            description: None,
        };
        [
            Command::PutImportParameters(Box::new(parameters)),
            Command::ImportKeyMaterial(Box::new(import)),
        ]
    }

    /// Returns the id of the key's material that has these bytes, if there is one.
    fn recognized(&self, state: &State, here: usize, key: &KeyName, secret: &[u8]) -> Option<MaterialId> {
        state
            .materials_of(*key, 0)
            .find(|row| self.secret_of(here, row).as_deref() == Some(secret))
            .map(|row| row.material_id)
    }
}

/// The id of new material. It models the derivation by folding the secret.
fn new_material_id(key: &Key, secret: &[u8], random: [u8; 32]) -> MaterialId {
    if !key.derives_material_ids() {
        return MaterialId(random);
    }

    let mut id = [0; 32];
    for (at, byte) in secret.iter().enumerate() {
        id[at % 32] ^= byte;
    }
    MaterialId(id)
}

/// Whether `row` is pending rotation, and is imported in the primary and in every replica.
fn could_rotate(key: &Key, row: &Material) -> bool {
    let imported_in = row.imported.as_ref().map(|imported| &imported.imported_in);
    key.imported_pending() == Some(row.material_id)
        && row.wrapped.is_some()
        && key.multi_region.as_deref().is_some_and(|copy| {
            !copy.replicas.is_empty()
                && copy
                    .replicas
                    .keys()
                    .all(|region| imported_in.is_some_and(|there| there.contains(region)))
        })
}
