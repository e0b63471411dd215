//! The macro for tables of renamed methods.
//!
//! The crates in `quorum/` include this file by its path, because an exported macro would become
//! a part of the supported API.

/// Turns each row `fn old(parameters) -> Result = new;` into a hidden method that calls `new`.
macro_rules! forward {
    ($(
        $(#[$attribute:meta])*
        impl $type:ty {
            $($($head:ident)+ ($($parameters:tt)*) $(-> $result:ty)? = $new:ident;)*
        }
    )*) => {$(
        $(#[$attribute])*
        #[doc(hidden)]
        impl $type {
            $(forward!([$($head)+] ($($parameters)*) $new $(-> $result)?);)*
        }
    )*};
    ([$($head:tt)+] (&self $(, $name:ident: $type:ty)*) $new:ident $($result:tt)*) => {
        pub $($head)+(&self $(, $name: $type)*) $($result)* { self.$new($($name),*) }
    };
    ([$($head:tt)+] (&mut self $(, $name:ident: $type:ty)*) $new:ident $($result:tt)*) => {
        pub $($head)+(&mut self $(, $name: $type)*) $($result)* { self.$new($($name),*) }
    };
    ([$($head:tt)+] (self $(, $name:ident: $type:ty)*) $new:ident $($result:tt)*) => {
        pub $($head)+(self $(, $name: $type)*) $($result)* { self.$new($($name),*) }
    };
    ([$($head:tt)+] ($($name:ident: $type:ty),*) $new:ident $($result:tt)*) => {
        pub $($head)+($($name: $type),*) $($result)* { Self::$new($($name),*) }
    };
}
pub(super) use forward;
