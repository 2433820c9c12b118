//! Checks links between Markdown pages, and references to pages in code, messages and alerts.

use super::sources::File;
use std::path::Path;

/// Finds the references in `file` whose file or heading does not exist.
pub(super) fn broken(root: &Path, file: &File) -> Vec<String> {
    let is_markdown = file.path.ends_with(".md");
    let own_path = root.join(&file.path);
    let directory = own_path.parent().unwrap_or(root);
    let mut violations = Vec::new();
    for (index, line) in file.text.lines().enumerate() {
        let links = markdown_links(line).filter(|_| is_markdown).map(|link| (directory, link));
        for (base, target) in links.chain(page_references(line).map(|reference| (root, reference))) {
            let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
            let path = if path.is_empty() { own_path.clone() } else { base.join(path) };
            let has_anchor = |text: String| anchors(&text).iter().any(|heading| heading == anchor);
            if !path.exists() || !anchor.is_empty() && !std::fs::read_to_string(&path).is_ok_and(has_anchor) {
                violations.push(format!("{}:{}: {target} does not exist", file.path, index + 1));
            }
        }
    }
    violations
}

/// Returns the targets of relative links outside inline code.
fn markdown_links(line: &str) -> impl Iterator<Item = &str> {
    let prose = line.split('`').step_by(2);
    let targets = prose.flat_map(|text| text.split("](").skip(1)).filter_map(|rest| rest.split_once(')'));
    targets.map(|(target, _)| target).filter(|target| !target.contains("://"))
}

/// Returns the paths of Markdown pages that are written from the repository root.
fn page_references(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c));
    words
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
}

/// Returns the anchors of a page's headings, as GitHub derives them.
fn anchors(markdown: &str) -> Vec<String> {
    let prose = markdown.split("```").step_by(2).flat_map(str::lines);
    let headings = prose.filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_');
    headings
        .map(|heading| heading.to_lowercase().replace(' ', "-").chars().filter(is_kept).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_and_headings_are_reported() {
        let text = "[a](page.md#rules) [b](page.md#nothing) [c](gone.md) `[d](code)` \
                    [`e`](https://example.com)";
        let file = File { path: "README.md".to_owned(), text: text.to_owned(), is_test: false };
        let root = std::env::temp_dir().join(format!("xtask-links-{}", std::process::id()));
        std::fs::create_dir_all(&root).unwrap();
        std::fs::write(root.join("page.md"), "## Rules\n").unwrap();
        let violations = broken(&root, &file);
        std::fs::remove_dir_all(&root).unwrap();
        assert_eq!(
            violations,
            ["README.md:1: page.md#nothing does not exist", "README.md:1: gone.md does not exist"]
        );
    }

    #[test]
    fn references_end_before_punctuation() {
        let page = concat!("docs", "/guides/page.md#some-heading");
        assert_eq!(page_references(&format!("(see {page}).")).collect::<Vec<_>>(), [page]);
    }

    #[test]
    fn comments_in_code_blocks_are_not_headings() {
        assert_eq!(
            anchors("# Use `acks=all`, safely\n```\n# comment\n```\n## B"),
            ["use-acksall-safely", "b"]
        );
    }
}
