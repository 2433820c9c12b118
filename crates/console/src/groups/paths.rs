//! The paths of the group pages.

pub(super) const PATH: &str = "/console/groups";

pub(super) fn path_of(group: &str) -> String {
    format!("{PATH}/{}", crate::path_name::segment(group))
}
