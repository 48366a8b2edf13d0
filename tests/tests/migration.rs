//! Moving keys and data to Concord, and away from it.

mod aws;
mod guards;
mod leaving;
mod plans;
mod vault;
