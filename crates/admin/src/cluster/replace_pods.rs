//! `chronik cluster replace-pods`: a Job of the Helm chart, which lets an upgrade repair pods that cannot start.
//!
//! A rolling update waits for each pod to be ready, and none becomes ready while a majority is broken. Deleting a pod
//! whose node does not run costs no availability, and the StatefulSet recreates it from the current template.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::kubernetes::KubernetesApi;
use crate::connect::ConnectArgs;
use crate::{arg_parsers, output};

/// The name of the container that runs the node.
const CONTAINER: &str = "chronik";

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `chronik cluster replace-pods`.
#[derive(Args)]
pub struct ReplacePodsArgs {
    /// The StatefulSet's name
    #[arg(value_name = "STATEFULSET")]
    stateful_set: String,
    /// The StatefulSet's namespace
    #[arg(long, value_name = "NAME")]
    namespace: String,
    /// The directory with the service account's `token` and `ca.crt`
    #[arg(long, value_name = "DIR")]
    service_account: PathBuf,
    /// The host of the Kubernetes API server
    #[arg(long, value_name = "HOST", env = "KUBERNETES_SERVICE_HOST")]
    api_host: String,
    /// The port of the Kubernetes API server
    #[arg(long, value_name = "PORT", env = "KUBERNETES_SERVICE_PORT")]
    api_port: u16,
    /// How long to watch outdated pods that run but are not ready, because they may crash again
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = arg_parsers::wait)]
    wait: Duration,
}

/// What to do with a pod.
#[derive(Debug, PartialEq)]
enum PodAction {
    /// It is current, ready or terminating, so it is left to the rolling update.
    Keep,
    /// Its node is not ready, but may still lead partitions.
    Watch,
    Delete,
}

/// Deletes the outdated pods whose node does not run.
pub async fn run(connect: &ConnectArgs, args: &ReplacePodsArgs) -> anyhow::Result<ExitCode> {
    let api = KubernetesApi::new(&args.api_host, args.api_port, &args.service_account, connect.timeout())?;
    let (began, mut deleted) = (Instant::now(), Vec::new());
    let unready = loop {
        let unready = replace(&api, args, &mut deleted).await;
        if unready.as_ref().is_ok_and(Vec::is_empty) || began.elapsed() >= args.wait {
            break unready;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let unready = unready.with_context(|| {
        format!(
            "failed to check the pods of the StatefulSet {}; let this pod reach the API server, or set the \
             chart's replaceBrokenPods=false",
            args.stateful_set
        )
    })?;
    if connect.json {
        output::json(&json!({"deleted": deleted, "unready": unready}));
    } else if unready.is_empty() {
        output::line("no broken pod blocks the update");
    } else {
        output::warning(&format!(
            "some outdated pods run but are not ready; if the update is stuck, run `kubectl --namespace {} delete \
             pod {}`",
            args.namespace,
            unready.join(" ")
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Checks each pod once, and returns those to check again.
async fn replace(
    api: &KubernetesApi,
    args: &ReplacePodsArgs,
    deleted: &mut Vec<String>,
) -> anyhow::Result<Vec<String>> {
    let ReplacePodsArgs { stateful_set, namespace, .. } = args;
    let set = api.get(&format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{stateful_set}")).await?;
    let set = set.context("the StatefulSet does not exist")?;
    let is_observed = set["status"]["observedGeneration"] == set["metadata"]["generation"];
    let revision = set["status"]["updateRevision"].as_str().filter(|_| is_observed);
    let revision = revision.context("Kubernetes has not processed the StatefulSet's last change")?;
    let mut unready = Vec::new();
    for ordinal in 0..set["spec"]["replicas"].as_u64().unwrap_or(0) {
        let name = format!("{stateful_set}-{ordinal}");
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
        let Some(pod) = api.get(&path).await? else { continue };
        let action = action(&pod, revision);
        if action == PodAction::Delete && api.delete_unchanged(&path, &pod).await? {
            output::note(&format!("deleted pod {name}, which is outdated and whose node does not run"));
            deleted.push(name);
        } else if action != PodAction::Keep {
            unready.push(name);
        }
    }
    Ok(unready)
}

fn action(pod: &Value, revision: &str) -> PodAction {
    let metadata = &pod["metadata"];
    if metadata["labels"]["controller-revision-hash"] == revision || !metadata["deletionTimestamp"].is_null()
    {
        return PodAction::Keep;
    }
    let mut containers = pod["status"]["containerStatuses"].as_array().into_iter().flatten();
    match containers.find(|container| container["name"] == CONTAINER) {
        Some(node) if node["ready"].as_bool() == Some(true) => PodAction::Keep,
        Some(node) if node["state"]["running"].is_object() => PodAction::Watch,
        _ => PodAction::Delete,
    }
}
