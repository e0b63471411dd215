//! Exhaustive forms of the machines' outputs, for this project's own drivers.
//!
//! The released enums are `#[non_exhaustive]`, so a match in another crate needs a wildcard arm,
//! which would silently drop a new output. Drivers match these copies instead. A new variant then
//! breaks the build here, and in every driver once it has a row.

use crate::{Instant, arbitration, tenancy};

/// Defines each enum, and its conversion from the released one. The conversion needs a name for
/// every element of a tuple variant.
#[doc(hidden)]
#[macro_export]
macro_rules! exhaustive {
    ($(enum $name:ident from $module:ident::$released:ident {$(
        $variant:ident
        $(($($element:ident: $element_type:ty),+))?
        $({$($field:ident: $field_type:ty),+})?,
    )+})+) => {$(
        #[doc = concat!("An exhaustive `", stringify!($module::$released), "`.")]
        #[derive(Debug)]
        pub enum $name {$(
            /// See the released variant.
            $variant $(($($element_type),+))? $({$(
                /// See the released field.
                $field: $field_type
            ),+})?,
        )+}

        impl From<$module::$released> for $name {
            fn from(released: $module::$released) -> Self {
                match released {$(
                    $module::$released::$variant $(($($element),+))? $({$($field),+})? => {
                        Self::$variant $(($($element),+))? $({$($field),+})?
                    }
                )+}
            }
        }
    )+};
}

exhaustive! {
    enum TenancyOutput from tenancy::Output {
        Enter(phase: tenancy::Phase),
        Mount,
        Unmount,
        Detach,
        ClaimLog,
        KeepLog,
        DropLog,
        BlameLog,
        Mark,
        Start,
        Stop,
        Kill,
        Fence,
        KillKeeper,
        Release,
        Park,
        DisarmWatchdog,
        TellStopped { at: Instant, why: arbitration::Stopped, handed_over: bool },
        TellUnmounted { error: Option<String> },
        TellMarked { error: Option<String> },
        TellLogHangs,
        TellAllHangs,
    }
}
