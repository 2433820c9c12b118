//! The workspace's dependency graph, from `cargo metadata`.

use crate::shell;
use anyhow::{Context, Result};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The subset of `cargo metadata` that tidy and dist read.
#[derive(Deserialize)]
pub struct Metadata {
    pub packages: Vec<Package>,
    pub workspace_members: Vec<String>,
    pub workspace_root: PathBuf,
    pub resolve: Resolve,
}

#[derive(Deserialize)]
pub struct Package {
    pub id: String,
    pub name: String,
    pub version: String,
    #[serde(default)]
    pub authors: Vec<String>,
    pub manifest_path: PathBuf,
    pub license: Option<String>,
    pub dependencies: Vec<Dependency>,
    pub features: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
pub struct Dependency {
    pub name: String,
    pub kind: Option<String>,
}

#[derive(Deserialize)]
pub struct Resolve {
    pub nodes: Vec<Node>,
}

#[derive(Deserialize)]
pub struct Node {
    pub id: String,
    pub deps: Vec<Edge>,
}

#[derive(Deserialize)]
pub struct Edge {
    pub pkg: String,
    pub dep_kinds: Vec<EdgeKind>,
}

#[derive(Deserialize)]
pub struct EdgeKind {
    pub kind: Option<String>,
}

impl Metadata {
    /// Loads the graph for the host platform, with `features` (as CRATE/FEATURE) in addition to the defaults.
    pub fn load(features: &[String]) -> Result<Self> {
        Self::load_for(&shell::host()?, features)
    }

    /// Like [`Metadata::load`], for a target triple.
    pub fn load_for(target: &str, features: &[String]) -> Result<Self> {
        let text = shell::output(shell::cargo()?.args([
            "metadata",
            "--format-version=1",
            "--filter-platform",
            target,
            "--features",
            &features.join(","),
        ]))?;
        serde_json::from_str(&text).context("parsing the output of cargo metadata")
    }

    /// Returns the workspace's packages.
    pub fn members(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| self.workspace_members.contains(&package.id))
    }

    /// Returns all features of the workspace's packages, in the form that [`Metadata::load`] accepts.
    pub fn features(&self) -> impl Iterator<Item = String> {
        self.members().flat_map(|package| {
            package.features.keys().map(move |feature| format!("{}/{feature}", package.name))
        })
    }

    /// Returns the packages that a build of `name` compiles: itself, and its normal and build dependencies.
    pub fn built_for(&self, name: &str) -> Vec<&Package> {
        let by_id: BTreeMap<&str, &Package> = self.packages.iter().map(|p| (p.id.as_str(), p)).collect();
        let edges: BTreeMap<&str, &Node> = self.resolve.nodes.iter().map(|n| (n.id.as_str(), n)).collect();
        let mut open: Vec<&str> = self.members().filter(|p| p.name == name).map(|p| p.id.as_str()).collect();
        let mut seen: BTreeSet<&str> = open.iter().copied().collect();
        while let Some(id) = open.pop() {
            for edge in edges.get(id).map_or(&[][..], |node| &node.deps) {
                let built = edge.dep_kinds.iter().any(|kind| kind.kind.as_deref() != Some("dev"));
                if built && seen.insert(&edge.pkg) {
                    open.push(&edge.pkg);
                }
            }
        }
        seen.into_iter().filter_map(|id| by_id.get(id).copied()).collect()
    }
}
