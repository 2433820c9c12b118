//! Man pages, converted from the generated reference pages: one per command, and one for the settings.

use super::{Release, read, write};
use crate::shell;
use anyhow::{Context, Result};

const CONNECTION_OPTIONS: &str = "Connection options";

/// A man page in Markdown.
#[derive(Debug)]
struct ManPage {
    name: String,
    section: u8,
    markdown: String,
}

/// Writes the pages to `share/man` of the staged tree.
pub fn write_pages(release: &Release) -> Result<()> {
    let reference = |name| read(&release.root.join("docs/reference").join(name));
    let mut pages = command_pages(&reference("cli.md")?)?;
    pages.push(settings_page(&reference("settings.md")?));
    let (source, date) = (release.scratch("manual")?.join("page.md"), release.date("%F")?);
    for ManPage { name, section, markdown } in pages {
        write(&source, &simplify(&markdown))?;
        let mut lowdown = release.command("lowdown");
        lowdown.args([
            "-s",
            "-tman",
            "--out-no-smarty",
            "--parse-no-autolink",
            "--parse-no-super",
            "--parse-no-metadata",
        ]);
        lowdown.args([format!("-Mtitle={}", name.to_uppercase()), format!("-Msection={section}")]);
        lowdown.args([format!("-Mdate={date}"), format!("-Msource=Chronik {}", release.version)]);
        let roff = shell::output(lowdown.arg("-Mvolume=Chronik Manual").arg(&source))?;
        // Hyphenation would break the names of settings and flags.
        let roff = roff.replacen("\n.SH", "\n.nh\n.ad l\n.SH", 1);
        write(&release.tree.join(format!("share/man/man{section}/{name}.{section}")), &roff)?;
    }
    Ok(())
}

/// Splits the command line reference at its second-level headings, and adds the overview `chronik(1)`.
fn command_pages(reference: &str) -> Result<Vec<ManPage>> {
    let sections = || reference.split("\n## ").skip(1).filter_map(|section| section.split_once('\n'));
    let connection = sections().find(|(title, _)| *title == CONNECTION_OPTIONS);
    let (_, connection) = connection.context("the command line reference has no connection options")?;
    let (mut pages, mut commands) = (Vec::new(), String::new());
    for (title, body) in sections().filter(|(title, _)| *title != CONNECTION_OPTIONS) {
        let name = title.replace(' ', "-");
        let (summary, body) = body.split_once('\n').unwrap_or((body, ""));
        commands += &format!("**{name}**(1)\n: {summary}\n\n");
        let mut markdown = format!("# NAME\n{name} - {summary}\n\n# DESCRIPTION\n{body}\n");
        if body.contains("(#connection-options)") {
            markdown += &format!("# CONNECTION OPTIONS\n{connection}\n");
        }
        markdown += "# SEE ALSO\n**chronik**(1), **chronik.toml**(5)\n";
        pages.push(ManPage { name, section: 1, markdown: markdown.replace("\n### ", "\n## ") });
    }
    let markdown = format!(
        "# NAME\nchronik - Kafka-compatible streaming broker and its command line\n\n\
         # SYNOPSIS\n**chronik** *COMMAND* [*OPTIONS*]\n\n\
         # COMMANDS\n{commands}# SEE ALSO\n**chronik.toml**(5)\n"
    );
    pages.push(ManPage { name: "chronik".to_owned(), section: 1, markdown });
    Ok(pages)
}

fn settings_page(reference: &str) -> ManPage {
    // The first two paragraphs are the title and a remark for contributors.
    let body = reference.splitn(3, "\n\n").last().unwrap_or_default();
    let markdown = format!(
        "# NAME\nchronik.toml - settings of a Chronik node\n\n# DESCRIPTION\n{body}\n# SEE ALSO\n**chronik**(1)\n"
    );
    ManPage { name: "chronik.toml".to_owned(), section: 5, markdown }
}

/// Turns tables into definition lists, which fit a terminal, and links into their text.
fn simplify(markdown: &str) -> String {
    let (mut result, mut headings, mut is_code) = (String::new(), Vec::new(), false);
    for line in markdown.lines() {
        let is_fence = line.starts_with("```");
        is_code ^= is_fence;
        if is_code || is_fence {
            result += &if is_code && is_fence { "\n```\n".to_owned() } else { format!("{line}\n") };
        } else if !line.starts_with('|') {
            headings.clear();
            result += &format!("{}{}\n", if line.starts_with('#') { "\n" } else { "" }, without_links(line));
        } else if headings.is_empty() {
            headings = cells(line);
        } else if !line.starts_with("|-") {
            result += &definition(&headings, &cells(&without_links(line)));
        }
    }
    result
}

fn cells(row: &str) -> Vec<String> {
    let row = row.replace("\\|", "\0");
    row.trim().trim_matches('|').split('|').map(|cell| cell.trim().replace('\0', "|")).collect()
}

/// Formats a table row: the first cell is the term, the last its description, and the others follow with their headings.
fn definition(headings: &[String], cells: &[String]) -> String {
    let [term, details @ .., description] = cells else { return format!("{}\n\n", cells.concat()) };
    let details = headings.iter().skip(1).zip(details).filter(|(_, cell)| !cell.is_empty());
    let details: Vec<String> = details.map(|(heading, cell)| format!("{heading}: {cell}")).collect();
    let details = if details.is_empty() { String::new() } else { format!(" ({})", details.join("; ")) };
    format!("{term}\n: {description}{details}\n\n")
}

fn without_links(line: &str) -> String {
    let (mut result, mut rest) = (String::new(), line);
    while let Some((before, after)) = rest.split_once("](")
        && let Some((before, text)) = before.rsplit_once('[')
        && let Some((_, after)) = after.split_once(')')
    {
        result.extend([before, text]);
        rest = after;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_become_definitions_and_code_stays() {
        let markdown = "| name | default | description |\n|---|---|---|\n| `a\\|b` | 1 | See [x](y.md) |\n```sh\n| [c](d)\n```";
        assert_eq!(simplify(markdown), "`a|b`\n: See x (default: 1)\n\n\n```\n| [c](d)\n```\n");
    }

    #[test]
    fn every_command_of_the_reference_has_a_page_with_its_options() {
        let pages =
            command_pages(&read(&shell::root().unwrap().join("docs/reference/cli.md")).unwrap()).unwrap();
        let page = |name| &pages.iter().find(|page| page.name == name).unwrap().markdown;
        assert!(page("chronik-topic").contains("\n## chronik topic create\n"));
        assert!(page("chronik-topic").contains("--bootstrap-server <"));
        assert!(!page("chronik-completions").contains("--bootstrap-server <"));
        assert_eq!(page("chronik").matches("**(1)\n").count(), pages.len() - 1);
    }
}
