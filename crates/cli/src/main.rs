//! `kmsctl`, the command line of Concord KMS. It uses only the public APIs in proto/kms/v1.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod actions;
mod approval;
mod arguments;
mod aws_profiles;
mod blob_output;
mod commands;
mod comparison;
mod config;
mod confirm;
mod connection;
mod exit_code;
mod failure;
mod floor;
mod gap;
mod input;
mod json;
mod key_file;
mod node_status;
mod options;
mod output;
mod output_file;
mod pages;
mod parse;
mod payload;
mod progress;
mod rotation;
mod secrets;
mod session;
mod sites;
mod warnings;

use std::process;

use clap::Parser;
use clap::error::ErrorKind;

use crate::arguments::{Arguments, Command};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::options::Options;
use crate::output::Format;
use crate::session::{Session, block_on};

fn main() -> process::ExitCode {
    let Arguments { options, command } = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && Format::is_json_requested(std::env::args_os()) => {
            let failure = Failure::Usage(error_summary(&error));
            return process::ExitCode::from(report(Format::Json, Err(failure)) as u8);
        }
        // Exits with status 2 for invalid arguments, and with 0 after printing help or the version.
        Err(error) => error.exit(),
    };
    let format = options.output;
    let result = match command {
        Command::Audit(ref audit) => audit
            .run_offline(format)
            .unwrap_or_else(|| run(options, &command)),
        Command::Completions(completions) => completions.run(),
        Command::ManPages(pages) => pages.run(),
        Command::Certificates(certificates) => certificates.run(&options),
        Command::Setup(setup) => setup.run(&options),
        Command::KubernetesPlugin(plugin) => plugin.run(&options),
        Command::Kmip(commands::kmip::KmipCommand::Import(import)) => block_on(import.run(format)),
        command => run(options, &command),
    };
    process::ExitCode::from(report(format, result) as u8)
}

/// Returns the first paragraph of a clap error, without the usage text.
fn error_summary(error: &clap::Error) -> String {
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return "a command is missing".to_owned();
    }
    let text = error.to_string();
    let first = text.split("\n\n").next().unwrap_or_default();
    first.trim_start_matches("error: ").to_owned()
}

/// Runs a command that needs the configuration.
fn run(options: Options, command: &Command) -> Result<(), Failure> {
    block_on(commands::run(
        &Session::open(options, output::print_stderr)?,
        command,
    ))
}

/// Prints the error or the dry-run result of a command, if any, and returns the exit code.
fn report(format: Format, result: Result<(), Failure>) -> ExitCode {
    let failure = match result {
        Ok(()) => return ExitCode::Ok,
        // The report that was printed is the whole output.
        Err(Failure::Unhealthy) => return ExitCode::Unhealthy,
        Err(failure) if failure.is_dry_run_success() => {
            return match output::done(format, "dry run: the call would succeed") {
                Ok(()) => ExitCode::Ok,
                Err(failure) => failure.exit_code(),
            };
        }
        Err(failure) => failure,
    };
    match format {
        Format::Table => output::print_stderr(&failure.to_text()),
        Format::Json => output::print_stderr(&output::json_text(&failure.to_json())),
    }
    failure.exit_code()
}
