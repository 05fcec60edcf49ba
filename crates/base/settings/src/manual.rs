//! The manual page and the completions for shells.

use std::io::{self, Write as _};

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::catalog::SettingsCatalog;

impl SettingsCatalog {
    /// The script that completes commands and flags in `shell`.
    pub fn completions(&self, shell: Shell) -> Vec<u8> {
        let (mut command, mut script) = (self.command.clone(), Vec::new());
        clap_complete::generate(shell, &mut command, self.command.get_name(), &mut script);
        script
    }

    /// One manual page, in roff, with a section for each subcommand.
    ///
    /// # Errors
    /// When the generator fails.
    pub fn manual(&self) -> io::Result<Vec<u8>> {
        let mut command = self.command.clone().disable_help_subcommand(true);
        command.build();
        let (manual, mut page) = (Man::new(command.clone()), Vec::new());
        manual.render_title(&mut page)?;
        manual.render_name_section(&mut page)?;
        manual.render_synopsis_section(&mut page)?;
        manual.render_description_section(&mut page)?;
        examples(&command, &mut page)?;
        command.get_subcommands().try_for_each(|command| section(command, &mut page))?;
        let program = command.get_name();
        writeln!(
            page,
            ".SH FILES\n~/.config/{program}/{program}.toml, else /etc/{program}/{program}.toml"
        )?;
        Ok(page)
    }
}

fn examples(command: &Command, page: &mut Vec<u8>) -> io::Result<()> {
    let Some(text) = command.get_after_long_help() else { return Ok(()) };
    let text = text.to_string().replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq");
    writeln!(page, ".PP\n.nf\n\\&{}\n.fi", text.replace('\n', "\n\\&"))
}

fn section(command: &Command, page: &mut Vec<u8>) -> io::Result<()> {
    if command.is_hide_set() {
        return Ok(());
    }
    if command.has_subcommands() {
        return command.get_subcommands().try_for_each(|command| section(command, page));
    }
    let (manual, mut parts) = (Man::new(command.clone()), Vec::new());
    manual.render_synopsis_section(&mut parts)?;
    manual.render_description_section(&mut parts)?;
    manual.render_options_section(&mut parts)?;
    examples(command, &mut parts)?;
    let title = command.get_bin_name().unwrap_or(command.get_name()).to_uppercase();
    write!(page, ".SH \"{title}\"\n{}", String::from_utf8_lossy(&parts).replace("\n.SH ", "\n.SS "))
}
