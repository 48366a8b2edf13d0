//! Clock monitoring, metrics, alert rules and the dashboard.

mod alerts;
mod dashboard;
mod prometheus;
mod region_time;
