//! The permission that each request requires over HTTPS.

use super::{May, Route};

/// What a token needs for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AccessRequirement {
    /// Any token.
    Look,
    /// `operate`, for the group in the path.
    OperateGroup,
    /// `operate`, not limited to groups.
    Operate,
    /// `administer`.
    Administer,
}

impl AccessRequirement {
    /// Returns the lowest permission level that can meet this requirement.
    #[must_use]
    pub const fn lowest_permission(self) -> May {
        match self {
            Self::Look => May::Look,
            Self::OperateGroup | Self::Operate => May::Operate,
            Self::Administer => May::Administer,
        }
    }
}

impl Route {
    /// What a token needs for this request.
    #[must_use]
    pub const fn need(&self) -> AccessRequirement {
        self.need
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ROUTES, RefillCopy, Request, RestoreGroup, StartGroupFrom};
    use super::AccessRequirement;

    #[test]
    fn requests_that_discard_data_need_the_right_to_administer() {
        for path in [RestoreGroup::PATH, RefillCopy::PATH, StartGroupFrom::PATH] {
            let route = ROUTES.iter().find(|route| route.path == path).unwrap();
            assert_eq!(route.need(), AccessRequirement::Administer, "{path}");
        }
    }
}
