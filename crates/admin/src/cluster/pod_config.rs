//! `chronik cluster pod-config`: the init container of the Helm chart. It writes the configuration file of one pod.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde_json::Value;

use super::kubernetes::KubernetesApi;
use crate::connect::ConnectArgs;
use crate::{input, output};

/// The maximum length of a Kubernetes label value.
const LABEL_VALUE_MAX: usize = 63;

/// Arguments of `chronik cluster pod-config`.
#[derive(Args)]
pub struct PodConfigArgs {
    /// The pod's name
    #[arg(value_name = "POD")]
    pod: String,
    /// The directory with a file POD.toml for each pod
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// The configuration file to write
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Set broker.rack to this zone, the value of the pod's zone label. An empty value is an error
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Set broker.rack to this label of the Kubernetes node
    #[arg(long, value_name = "LABEL", conflicts_with = "zone", requires_all = ["node", "api_host", "api_port", "service_account"])]
    node_label: Option<String>,
    /// The name of the Kubernetes node
    #[arg(long, value_name = "NAME", requires = "node_label")]
    node: Option<String>,
    /// The directory with the service account's `token` and `ca.crt`
    #[arg(long, value_name = "DIR", requires = "node_label")]
    service_account: Option<PathBuf>,
    /// The host of the Kubernetes API server
    #[arg(long, value_name = "HOST", env = "KUBERNETES_SERVICE_HOST")]
    api_host: Option<String>,
    /// The port of the Kubernetes API server
    #[arg(long, value_name = "PORT", env = "KUBERNETES_SERVICE_PORT")]
    api_port: Option<u16>,
}

/// Writes the pod's file, with its rack if one was requested.
pub async fn run(connect: &ConnectArgs, args: &PodConfigArgs) -> anyhow::Result<ExitCode> {
    let source = args.from.join(format!("{}.toml", args.pod));
    let mut text = match input::read_text(&source) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => anyhow::bail!(
            "pod {} has no configuration ({} does not exist): to add nodes, run `helm upgrade` with more \
             `replicas` instead of scaling the StatefulSet",
            args.pod,
            source.display()
        ),
        text => text.with_context(|| format!("failed to read {}", source.display()))?,
    };
    if let Some(rack) = rack(args, connect.timeout()).await? {
        text = format!("{}\n{text}", rack_line(&rack)?);
        output::line(&format!("pod {} is in rack {rack}", args.pod));
    }
    std::fs::write(&args.out, text).with_context(|| format!("failed to write {}", args.out.display()))?;
    Ok(ExitCode::SUCCESS)
}

async fn rack(args: &PodConfigArgs, timeout: Duration) -> anyhow::Result<Option<String>> {
    if let Some(zone) = &args.zone {
        anyhow::ensure!(
            !zone.is_empty(),
            "pod {} has no zone label: Kubernetes copies it from the node only since version 1.35, and only if \
             the node has one. Set the chart's rack.source=node, or label the node and delete the pod",
            args.pod
        );
        return Ok(Some(zone.clone()));
    }
    let (Some(label), Some(node), Some(host), Some(port), Some(account)) =
        (&args.node_label, &args.node, &args.api_host, args.api_port, &args.service_account)
    else {
        return Ok(None);
    };
    let api = KubernetesApi::new(host, port, account, timeout)?;
    let object = api.get(&format!("/api/v1/nodes/{node}")).await.with_context(|| {
        format!(
            "failed to read the Kubernetes node {node}, which has the rack; the pod must reach the API server, \
             and its service account must be allowed to get nodes (the chart's rack.createClusterRole)"
        )
    })?;
    let object = object.with_context(|| format!("the Kubernetes node {node} does not exist"))?;
    let labels = object.pointer("/metadata/labels");
    match labels.and_then(|labels| labels.get(label)).and_then(Value::as_str) {
        None | Some("") => anyhow::bail!(
            "the Kubernetes node {node} has no label {label} to use as the rack: run `kubectl label node {node} \
             {label}=ZONE`, or change the chart's rack.nodeLabel"
        ),
        Some(zone) => Ok(Some(zone.to_owned())),
    }
}

/// Formats the setting. A label value needs no escaping in TOML.
fn rack_line(rack: &str) -> anyhow::Result<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    anyhow::ensure!(
        rack.len() <= LABEL_VALUE_MAX && rack.chars().all(is_allowed),
        "the zone {rack:?} is not a Kubernetes label value: use at most {LABEL_VALUE_MAX} letters, digits, `-`, `_` \
         and `.`"
    );
    Ok(format!("broker.rack = \"{rack}\""))
}
