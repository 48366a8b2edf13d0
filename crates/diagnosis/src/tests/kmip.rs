//! KMIP objects.

use super::*;

#[test]
fn each_known_kmip_problem_is_one_warning() {
    for (name, expected) in [
        ("FromALaterRelease", &[][..]),
        ("Unconfirmed", &[(Kind::KmipUnconfirmed, Warning, US)]),
        ("MissingCopy", &[(Kind::KmipCopyMissing, Warning, US)]),
        ("TooFewCopies", &[(Kind::KmipTooFewCopies, Warning, US)]),
        ("DuplicateName", &[(Kind::KmipDuplicateName, Warning, US)]),
    ] {
        let mut world = World::healthy();
        world.health(US, |health| health.kmip_problems = [(name.to_owned(), 2)].into());
        world.expect(expected);
    }
}
