//! The paths of the schema pages.

use crate::path_name::segment;

pub(crate) const PATH: &str = "/console/schemas";

/// Returns the path of a subject's page.
pub(crate) fn path_of(subject: &str) -> String {
    format!("{PATH}/{}", segment(subject))
}
