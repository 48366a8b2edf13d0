//! Groups the top-level commands by audience in `kmsctl --help`.
//!
//! Clap lists all subcommands under one heading, so the grouped list is rendered into a help template. Shell
//! completions and manual pages do not use the template.

use clap::Command;

/// The top-level commands for one audience.
pub(super) struct Group {
    /// The heading in the help and in the command reference.
    pub(super) heading: &'static str,
    /// The command names, in display order.
    commands: &'static [&'static str],
}

/// Every top-level command belongs to exactly one of these groups.
pub(super) const GROUPS: &[Group] = &[
    Group {
        heading: "For applications",
        commands: &[
            "encrypt",
            "decrypt",
            "re-encrypt",
            "data-key",
            "data-key-pair",
            "batch",
            "sign",
            "verify",
            "mac",
            "public-key",
            "derive-shared-secret",
            "encapsulate",
            "decapsulate",
            "random",
            "kubernetes-plugin",
            "pkcs11",
        ],
    },
    Group {
        heading: "For key administrators",
        commands: &[
            "keys",
            "aliases",
            "tags",
            "rotation",
            "import",
            "key-stores",
            "replicate",
            "promote",
        ],
    },
    Group {
        heading: "For access administrators",
        commands: &["policy", "grants", "iam"],
    },
    Group {
        heading: "For operators",
        commands: &[
            "status",
            "recover",
            "console",
            "approve",
            "setup",
            "certificates",
            "seal",
            "backup",
            "audit",
            "accounts",
            "access-keys",
            "blocks",
            "migrate",
            "xks",
            "kmip",
        ],
    },
    Group {
        heading: "Building blocks of setup and recover",
        commands: &["region", "council", "replication", "disaster"],
    },
    Group {
        heading: "Local configuration",
        commands: &["context", "whoami", "profile", "completions", "man-pages"],
    },
];

impl Group {
    /// Returns the subcommands of `root` that belong to this group, in display order.
    pub(super) fn commands<'a>(&self, root: &'a Command) -> Vec<&'a Command> {
        self.commands
            .iter()
            .filter_map(|name| root.find_subcommand(name))
            .collect()
    }
}

/// Extends clap's builder, so that a `#[command(...)]` attribute can request the grouped help.
pub(super) trait GroupedHelp {
    /// Lists the subcommands under the headings of `groups`. The subcommands must already be defined.
    fn grouped_help(self, groups: &[Group]) -> Self;
}

impl GroupedHelp for Command {
    fn grouped_help(self, groups: &[Group]) -> Self {
        let header = self.get_styles().get_header();
        let literal = self.get_styles().get_literal();
        let names = self.get_subcommands().map(Command::get_name);
        let width = names.map(str::len).max().unwrap_or_default();

        let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
        for group in groups {
            template.push_str(&format!("\n{header}{}:{header:#}\n", group.heading));
            for command in group.commands(&self) {
                let name = command.get_name();
                let summary = summary(command);
                template.push_str(&format!("  {literal}{name:width$}{literal:#}  {summary}\n"));
            }
        }

        template.push_str("\nRun `kmsctl COMMAND --help` for the arguments and examples of a command.\n");
        template.push_str(&format!(
            "\n{header}Global options:{header:#}\n{{options}}{{after-help}}"
        ));
        self.help_template(template)
    }
}

/// Returns the one-line description of a command, followed by its visible aliases.
pub(super) fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    match command.get_visible_aliases().collect::<Vec<_>>().as_slice() {
        [] => about,
        aliases => format!("{about} [alias: {}]", aliases.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::GROUPS;
    use crate::arguments::Arguments;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = Arguments::command();
        let mut defined: Vec<&str> = root.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.commands).copied().collect();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
    }

    #[test]
    fn help_lists_each_command_once_under_its_heading() {
        let help = Arguments::command().render_help().to_string();
        for group in GROUPS {
            let (_, rest) = help.split_once(&format!("\n{}:\n", group.heading)).unwrap();
            let listed: Vec<&str> = rest
                .lines()
                .map_while(|line| line.split_whitespace().next())
                .collect();
            assert_eq!(listed, group.commands, "{help}");
        }
        assert!(help.contains("\nFor operators:\n  status "), "{help}");
        assert!(
            help.contains("--context <NAME>") && !help.contains("\nCommands:"),
            "{help}"
        );
    }
}
