//! Clock monitoring, metrics and alert rules.

mod alerts;
mod prometheus;
mod region_time;
