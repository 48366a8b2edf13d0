//! Drives `tests/interop/pkcs11_program.py`, which keeps one connection to the token for as long as it runs.

use super::{Host, SCRIPT_WITHIN};
use crate::interop::python;
use anyhow::{Context, ensure};
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::time::timeout;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../interop/pkcs11_program.py");

/// The running program. Dropping it kills it, which also ends its token.
pub struct Program {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    errors: PathBuf,
    /// How much of that file has been returned.
    seen_bytes: usize,
}

impl Program {
    /// Starts the program with the module that OpenSSL would load on `host`.
    pub fn start(host: &Host<'_>) -> anyhow::Result<Self> {
        let python = python().context("CONCORD_PYTHON is not set")?;
        let proxy = host.p11_kit.proxy();
        let script = format!("exec {python:?} -B {SCRIPT:?} ${{PKCS11_MODULE_PATH:-{proxy:?}}}");
        let errors = host.path(&format!("program-{}.log", uuid::Uuid::new_v4()));

        let mut process = host
            .shell(&script)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(&errors)?)
            .spawn()?;
        Ok(Self {
            input: process.stdin.take().context("no input")?,
            output: BufReader::new(process.stdout.take().context("no output")?).lines(),
            process,
            errors,
            seen_bytes: 0,
        })
    }

    /// Runs one of the program's commands, and returns its result or the name of its error.
    pub async fn call(&mut self, command: &str) -> anyhow::Result<String> {
        self.input.write_all(format!("{command}\n").as_bytes()).await?;
        let line = timeout(SCRIPT_WITHIN, self.output.next_line()).await;
        match line.with_context(|| format!("{command:?} hangs"))?? {
            Some(line) => Ok(line),
            None => anyhow::bail!("the program has ended at {command:?}:\n{}", self.new_errors()?),
        }
    }

    /// Runs a command, and checks its result. The standard error since the last check must contain `reason`.
    pub async fn expect(&mut self, command: &str, result: &str, reason: &str) -> anyhow::Result<()> {
        let actual = self.call(command).await?;
        let errors = self.new_errors()?;
        ensure!(
            actual == result && errors.contains(reason),
            "expected {result} and {reason:?} of {command:?}, but got {actual} and:\n{errors}"
        );
        Ok(())
    }

    /// Returns what the program and its token have written to standard error since the last time.
    pub fn new_errors(&mut self) -> anyhow::Result<String> {
        let errors = fs::read_to_string(&self.errors)?.split_off(self.seen_bytes);
        self.seen_bytes += errors.len();
        Ok(errors)
    }

    /// Lets the program finalize the module. p11-kit would complain of a token that fails or does not exit.
    pub async fn finish(mut self) -> anyhow::Result<()> {
        drop(self.input);
        let status = timeout(SCRIPT_WITHIN, self.process.wait()).await??;
        let errors = fs::read_to_string(&self.errors)?.split_off(self.seen_bytes);
        ensure!(status.success() && errors.is_empty(), "{status}: {errors}");
        Ok(())
    }
}
