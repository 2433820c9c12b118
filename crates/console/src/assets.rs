//! Styles, scripts and images. They are embedded in the binary, and browsers cache them: the URL changes with the
//! content.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, Path};

/// An embedded file.
pub(crate) struct Asset {
    name: &'static str,
    media_type: &'static str,
    text: &'static str,
}

macro_rules! script {
    ($name:literal) => {
        Asset { name: $name, media_type: "text/javascript", text: include_str!(concat!("../assets/", $name)) }
    };
}

pub(crate) const STYLE: Asset = Asset {
    name: "console.css",
    media_type: "text/css",
    text: concat!(
        include_str!("../assets/console.css"),
        include_str!("../assets/cluster.css"),
        include_str!("../assets/manage.css"),
        include_str!("../assets/records.css"),
    ),
};
/// The script that imports the others.
pub(crate) const SCRIPT: Asset = script!("console.js");
pub(crate) const ICON: Asset =
    Asset { name: "icon.svg", media_type: "image/svg+xml", text: include_str!("../assets/icon.svg") };

const ALL: &[Asset] = &[
    STYLE,
    SCRIPT,
    ICON,
    script!("dom.js"),
    script!("forms.js"),
    script!("tables.js"),
    script!("cluster.js"),
    script!("manage.js"),
    script!("records.js"),
];

/// One version for all assets, so that scripts can import each other by relative paths.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    ALL.iter().for_each(|asset| asset.text.hash(&mut hasher));
    format!("{:016x}", hasher.finish())
});

impl Asset {
    /// Returns the URL path.
    pub(crate) fn path(&self) -> String {
        format!("/console/assets/{}/{}", *VERSION, self.name)
    }
}

pub(crate) async fn show(Path((version, name)): Path<(String, String)>) -> Result<Response, ApiError> {
    let asset = ALL.iter().find(|asset| asset.name == name);
    let asset = asset.ok_or_else(|| {
        ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("file {name:?} not found"))
    })?;
    // During a rolling upgrade, a page of one version may request assets from a node of another.
    let is_same = version == *VERSION;
    let keep = if is_same { "public, max-age=31536000, immutable" } else { "no-cache" };
    let headers = [(header::CONTENT_TYPE, asset.media_type), (header::CACHE_CONTROL, keep)];
    Ok((headers, asset.text).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_page_stays_small() {
        let bytes: usize = ALL.iter().map(|asset| asset.text.len()).sum();
        assert!(bytes < 60_000, "{bytes}");
    }
}
