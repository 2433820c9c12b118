//! The generated settings page matches the settings tables.

use std::path::Path;

#[test]
fn configuration_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let made = chronik_config::render_markdown();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &made).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        stored == made,
        "docs/reference/settings.md is out of date: run `UPDATE_DOCS=1 cargo xtask test --only crates/config/tests/it::docs::`"
    );
}
