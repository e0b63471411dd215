//! Little-endian integers stored as byte arrays, so that on-disk structs depend on neither
//! alignment nor the host's byte order.

use bytemuck::{Pod, Zeroable};

macro_rules! word {
    ($name:ident, $number:ty) => {
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Pod, Zeroable)]
        #[repr(transparent)]
        pub(crate) struct $name([u8; size_of::<$number>()]);

        impl $name {
            pub(crate) const fn new(value: $number) -> Self {
                Self(value.to_le_bytes())
            }

            pub(crate) const fn get(self) -> $number {
                <$number>::from_le_bytes(self.0)
            }
        }
    };
}

word!(Le16, u16);
word!(Le32, u32);
word!(Le64, u64);

/// Converts a length or offset that is known to be far below 4 GiB.
///
/// # Panics
/// Panics if the value does not fit, which would be a broken invariant.
pub(crate) fn to_u32(length: usize) -> u32 {
    u32::try_from(length).expect("bounded below 4 GiB")
}

/// Rounds `value` up to a multiple of `unit`.
pub(crate) const fn round_up(value: u64, unit: u64) -> u64 {
    value.div_ceil(unit) * unit
}
