//! Generates the metrics reference from the family declarations.

use std::fmt::Write;

use crate::Family;

/// A group of related families.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// The section title.
    pub title: &'static str,
    /// An introduction in Markdown; may be empty.
    pub about: &'static str,
    /// The families, in display order.
    pub families: &'static [&'static Family],
}

/// Renders the sections as Markdown, with one table each.
pub fn render_markdown(sections: &[Section]) -> String {
    let mut text = String::new();
    for section in sections {
        // Writing to a string can't fail.
        let _ = writeln!(text, "\n## {}", section.title);
        if !section.about.is_empty() {
            let _ = writeln!(text, "{}\n", section.about);
        }
        text.push_str("| name | kind | labels | meaning |\n|---|---|---|---|\n");
        for family in section.families {
            let labels: Vec<String> = family.labels.iter().map(|label| format!("`{label}`")).collect();
            let (name, kind) = (family.line_name(), family.kind.word());
            let _ = writeln!(text, "| `{name}` | {kind} | {} | {} |", labels.join(", "), family.help);
        }
    }
    text.push_str("\n## Deprecated names\nThese names are still exported, with the same values.\n\n");
    text.push_str("| deprecated name | current name |\n|---|---|\n");
    for family in sections.iter().flat_map(|section| section.families) {
        if let Some(deprecated) = family.deprecated() {
            let _ = writeln!(text, "| `{}` | `{}` |", deprecated.line_name(), family.line_name());
        }
    }
    text
}
