//! What a region says of itself: clocks, metrics, alerts.

mod alerts;
mod prometheus;
mod region_time;
