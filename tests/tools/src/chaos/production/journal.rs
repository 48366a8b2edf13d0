//! The readable history of a run. `history.txt` has every line, and the output has the steps.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The most lines of the last step that are repeated after a failure.
const REPEATED_LINES_MAX: usize = 80;

/// A handle of the history. A line that cannot be written is dropped, because the run can still reach its verdict.
#[derive(Clone)]
pub(super) struct Journal(Arc<Mutex<Pages>>);

struct Pages {
    began: Instant,
    file: File,
    out: Box<dyn Write + Send>,
    /// The lines since the current step began.
    details: Vec<String>,
}

impl Journal {
    pub(super) fn create(folder: &Path, out: impl Write + Send + 'static) -> anyhow::Result<Self> {
        Ok(Self(Arc::new(Mutex::new(Pages {
            began: Instant::now(),
            file: File::create(folder.join("history.txt"))?,
            out: Box::new(out),
            details: Vec::new(),
        }))))
    }

    pub(super) fn begin_step(&self, text: &str) {
        self.pages().details.clear();
        self.announce(text);
    }

    /// Records a line, and prints it.
    pub(super) fn announce(&self, text: &str) {
        let mut pages = self.pages();
        let line = pages.record(text);
        drop(writeln!(pages.out, "{line}"));
    }

    /// Records a detail of the current step.
    pub(super) fn note(&self, text: &str) {
        self.pages().record(&format!("   {text}"));
    }

    /// Prints the end of the current step.
    pub(super) fn repeat_details(&self) {
        let mut pages = self.pages();
        let omitted = pages.details.len().saturating_sub(REPEATED_LINES_MAX);
        let lines = pages.details[omitted..].join("\n");
        drop(writeln!(
            pages.out,
            "\nThe run ended as follows. history.txt has all steps in this detail.\n{lines}"
        ));
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pages {
    fn record(&mut self, text: &str) -> String {
        let text = text.trim_end().replace('\n', "\n                 ");
        let line = format!("{:>6.1} s  {text}", self.began.elapsed().as_secs_f64());
        drop(writeln!(self.file, "{line}"));
        self.details.push(line.clone());
        line
    }
}
