//! Spreads the independent runs of one test over all processors.

use std::num::NonZero;
use std::sync::Mutex;

/// Calls `run` once for each of `inputs`. A failing run reports itself in its thread, and the scope propagates
/// its panic.
pub(crate) fn run_in_parallel<T: Send>(inputs: Vec<T>, run: impl Fn(T) + Sync) {
    let inputs = Mutex::new(inputs.into_iter());
    let next = || inputs.lock().unwrap().next();

    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| std::iter::from_fn(next).for_each(&run));
        }
    });
}
