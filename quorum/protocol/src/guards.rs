//! Guards: named conditions that enforce the rules of a design.
//!
//! Each guard is checked in exactly one place, so that a test can disable it alone and require a
//! failure. A guard whose removal goes unnoticed is either untested or unnecessary. All guards are
//! enabled in production.

/// Defines a machine's `Guard` enum and its `Guards` set of enabled guards.
#[macro_export]
macro_rules! guards {
    ($($(#[doc = $doc:literal])* $name:ident,)*) => {
        /// One guard.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Guard { $($(#[doc = $doc])* $name,)* }

        impl Guard {
            /// All guards.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the variant's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }

        /// The set of enabled guards.
        #[derive(Clone, Copy, PartialEq, Eq, Hash)]
        pub struct Guards {
            off: Option<Guard>,
        }

        impl Guards {
            /// All guards enabled, as in production.
            pub const ALL_ON: Self = Self { off: None };

            /// Disables only `guard`, to test that its absence is detected.
            #[must_use]
            pub const fn all_but(guard: Guard) -> Self {
                Self { off: Some(guard) }
            }

            /// Returns whether `guard` is enabled.
            #[must_use]
            pub fn stands(self, guard: Guard) -> bool {
                self.off != Some(guard)
            }
        }

        impl Default for Guards {
            fn default() -> Self {
                Self::ALL_ON
            }
        }

        impl std::fmt::Debug for Guards {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self.off {
                    None => f.write_str("all on"),
                    Some(guard) => write!(f, "all but {}", guard.name()),
                }
            }
        }
    };
}
