//! What commands and services print and parse alike.

pub mod advice;
pub mod exit;
pub mod prometheus;
pub mod units;
