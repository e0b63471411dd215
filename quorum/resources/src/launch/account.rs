//! The user and the groups under which a program runs.

use crate::kinds::{Outcome, Trouble};
use nix::unistd::{
    Gid, Group, Uid, User, geteuid, getgrouplist, setegid, seteuid, setgid, setgroups, setuid,
};
use std::ffi::CString;
use std::io;
use std::process::Command;

/// A user of this host, with its groups.
pub(crate) struct Account {
    user: User,
    /// Supplementary groups beyond those that list the user as a member.
    extra_groups: Vec<Gid>,
}

impl Account {
    /// Looks up a user and a group, each given by name or number. An empty group means the user's.
    pub(crate) fn find(user: &str, group: &str) -> Result<Self, Trouble> {
        let lookup = match user.parse() {
            Ok(number) => User::from_uid(Uid::from_raw(number)),
            Err(_) => User::from_name(user),
        };
        let mut user = required("user", user, lookup)?;
        if !group.is_empty() {
            user.gid = find_group(group)?;
        }
        Ok(Self {
            user,
            extra_groups: Vec::new(),
        })
    }

    /// Returns the account for a service's `User=`, `Group=` and `SupplementaryGroups=`, if any of
    /// them is set.
    pub(crate) fn of_service(
        user: &str,
        group: &str,
        extra_groups: &[String],
    ) -> Result<Option<Self>, Trouble> {
        if user.is_empty() && group.is_empty() && extra_groups.is_empty() {
            return Ok(None);
        }
        let mut account = Self::find(if user.is_empty() { "0" } else { user }, group)?;
        for name in extra_groups {
            account.extra_groups.push(find_group(name)?);
        }
        Ok(Some(account))
    }

    pub(crate) const fn uid(&self) -> Uid {
        self.user.uid
    }

    /// Switches this process to the account for good, and gives the command its login variables.
    pub(crate) fn enter(&self, command: &mut Command) -> Outcome {
        let User {
            name, dir, shell, ..
        } = &self.user;
        command.envs([("USER", name), ("LOGNAME", name)]);
        command.envs([("HOME", dir), ("SHELL", shell)]);
        self.switch(|uid, gid| setgid(gid).and_then(|()| setuid(uid)))
    }

    /// Switches only the effective IDs, so that the user cannot stop this process with a signal.
    pub(super) fn impersonate(&self) -> Outcome {
        self.switch(|uid, gid| setegid(gid).and_then(|()| seteuid(uid)))
    }

    fn switch(&self, set_ids: fn(Uid, Gid) -> nix::Result<()>) -> Outcome {
        let User { name, uid, gid, .. } = &self.user;
        // A service without the right to set groups can still run programs as itself.
        let is_same_user = *uid == geteuid();
        if is_same_user
            && (!uid.is_root() || *gid == Gid::effective() && self.extra_groups.is_empty())
        {
            return Ok(());
        }
        let switch = || -> io::Result<()> {
            let mut groups = getgrouplist(&CString::new(name.as_str())?, *gid)?;
            groups.extend(&self.extra_groups);
            setgroups(&groups)?;
            Ok(set_ids(*uid, *gid)?)
        };
        switch().map_err(|why| Trouble(format!("cannot switch to the user {name}: {why}")))
    }
}

fn find_group(group: &str) -> Result<Gid, Trouble> {
    match group.parse() {
        Ok(number) => Ok(Gid::from_raw(number)),
        Err(_) => Ok(required("group", group, Group::from_name(group))?.gid),
    }
}

fn required<T>(what: &str, name: &str, lookup: nix::Result<Option<T>>) -> Result<T, Trouble> {
    lookup
        .map_err(|why| Trouble(format!("cannot look up the {what} {name}: {why}")))?
        .ok_or_else(|| Trouble(format!("the {what} {name} does not exist")))
}
