//! The numbered changes of the timing profile.

use super::read::{Broken, Reader};
use super::{Edit, key};
use crate::times::Profile;

/// One change of the profile. Changes are totally ordered, also two that got the same number on
/// different nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ProfileChange {
    /// The number of the change, from 1 on.
    pub number: u32,
    /// The new profile.
    pub profile: Profile,
}

impl ProfileChange {
    /// The keys of the last change that has ended: its number and its profile.
    pub(super) const ENDED: [&str; 2] = ["profile_change", "profile"];
    /// The same for a change that has begun.
    pub(super) const BEGUN: [&str; 2] = ["next_profile_change", "next_profile"];

    pub(super) fn read(read: &Reader<'_>, keys: [&str; 2]) -> Result<Option<Self>, Broken> {
        let [number, profile] = keys;
        let profile = read.text(profile)?.as_deref().and_then(Profile::from_name);
        let both = read.optional_number(number)?.zip(profile);
        Ok(both.map(|(number, profile)| Self { number, profile }))
    }

    pub(crate) fn write_beginning(self, edit: &mut Edit<'_>) {
        self.write(edit, Self::BEGUN);
    }

    pub(crate) fn write_end(self, edit: &mut Edit<'_>) {
        self.write(edit, Self::ENDED);
        for name in Self::BEGUN {
            edit.delete(key(&["cluster", name]));
        }
    }

    fn write(self, edit: &mut Edit<'_>, [number, profile]: [&str; 2]) {
        edit.set(key(&["cluster", number]), i64::from(self.number));
        edit.set(key(&["cluster", profile]), self.profile.name());
    }
}
