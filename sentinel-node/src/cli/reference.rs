//! Documents generated from the command definitions: completions, the manual page and the Markdown reference.

use std::io::{self, Write as _};
use std::process::ExitCode;

use clap_complete::{Shell, generate};
use clap_mangen::Man;

use super::commands::{definition, groups};

#[derive(Debug, clap::Args)]
pub(super) struct CompletionArgs {
    /// The shell
    shell: Shell,
}

/// Prints the script for both names of the program.
pub(super) fn completion(args: &CompletionArgs) -> ExitCode {
    let mut script = Vec::new();
    for program in ["sentinel-node", "sentinelctl"] {
        generate(args.shell, &mut definition().name(program), program, &mut script);
    }
    // A closed pipe is not an error.
    let _ = io::stdout().write_all(&script);
    ExitCode::SUCCESS
}

/// Prints one page that covers every subcommand.
pub(super) fn man() -> ExitCode {
    let page = |out: &mut dyn io::Write| -> io::Result<()> {
        let main = Man::new(definition()).source(concat!("Sentinel on Raft ", env!("CARGO_PKG_VERSION")));
        main.render_title(out)?;
        main.render_name_section(out)?;
        main.render_synopsis_section(out)?;
        writeln!(
            out,
            ".br\n.B sentinel-node\n/path/to/sentinel.conf\n.SH DESCRIPTION\n{}",
            definition().get_after_help().unwrap_or_default()
        )?;
        main.render_options_section(out)?;
        for group in groups() {
            writeln!(out, ".SH \"{}\"", group.get_name().to_uppercase())?;
            for command in group.get_subcommands() {
                let help = command
                    .clone()
                    .disable_help_flag(true)
                    .next_line_help(true)
                    .render_help()
                    .to_string();
                writeln!(out, ".SS {}", command.get_name())?;
                for line in help.lines() {
                    writeln!(out, "\\&{}\n.br", line.replace('-', "\\-"))?;
                }
            }
        }
        Ok(())
    };
    page(&mut io::stdout()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// The command reference of the manual.
#[must_use]
pub fn markdown() -> String {
    let all = definition();
    let mut text = format!(
        "{}\n\n## Global options\n\n{}",
        all.get_after_help().unwrap_or_default(),
        arguments(&all)
    );
    for group in groups() {
        text += &format!("\n## {}\n", group.get_name());
        for command in group.get_subcommands() {
            let example = command
                .get_after_help()
                .unwrap_or_default()
                .to_string()
                .replace("Example: ", "");
            text += &format!(
                "\n### {}\n\n{}: `{example}`\n\n{}",
                command.get_name(),
                command.get_about().unwrap_or_default(),
                arguments(command)
            );
        }
    }
    text.replace("\n\n\n", "\n\n")
}

fn arguments(command: &clap::Command) -> String {
    let mut command = command.clone().disable_help_flag(true);
    command.build();
    let line = |argument: &clap::Arg| {
        let default = argument
            .get_default_values()
            .first()
            .filter(|value| !value.is_empty() && argument.get_action().takes_values());
        let default = default.map(|value| format!(" (default {})", value.display()));
        let variable = argument.get_env().map(|name| format!(" (`{}`)", name.display()));
        format!(
            "- `{argument}`: {}{}\n",
            argument.get_help().unwrap_or_default(),
            default.or(variable).unwrap_or_default()
        )
    };
    command.get_arguments().map(line).collect()
}
