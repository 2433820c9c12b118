//! `chronik apply`, `diff` and `export`: topics, configs, ACLs, quotas and schemas as a file.

mod left_behind;
mod report;
mod runs;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::anyhow;
use chronik_access::Principal;
use chronik_apply::{
    ApplyOptions, ApplyPlan, ClusterResources, ClusterSpec, Operator, ReadResourcesError, SpecFiles,
    SpecSection, TargetCluster, printable,
};
use chronik_base::ErrorCode;
use chronik_client::{Client, HttpError, HttpUrl, SecuritySettings};
use chronik_status::StateKind;
use clap::Args;

use self::runs::ApplyRun;
use crate::connect::{self, ConnectArgs};
use crate::user_group::access_api;
use crate::{output, schema};

const APPLY_HELP: &str =
    "Everything is validated before anything is changed. Resources that the file does not declare are kept.

A file (docs/guides/topics-as-code.md has all keys):
  topics:
    - name: orders
      partitions: 6
      configs: {retention.ms: 30d}

Examples:
  chronik apply cluster.yaml
  chronik apply base/ staging.yaml
  chronik apply cluster.yaml --prune configs,acls,quotas
  chronik apply cluster.yaml --prune topics --allow-data-loss";

const DIFF_HELP: &str = "Exit codes:
  0  no differences
  1  `chronik apply` would change the cluster
  2  the file is invalid or cannot be applied, or another error

Examples:
  chronik diff cluster.yaml
  chronik diff cluster.yaml --prune topics,configs --json";

const EXPORT_HELP: &str = "Examples:
  chronik export > cluster.yaml
  chronik export --only topics,acls";

/// The exit code of `chronik diff` for an error, as in diff(1).
const DIFF_FAILED: u8 = 2;

/// Arguments of `chronik apply`.
#[derive(Args)]
#[command(after_help = APPLY_HELP)]
pub struct ApplyArgs {
    #[command(flatten)]
    comparison: ComparisonArgs,
    /// Allow changes that can lose records, such as shortening retention or deleting a topic
    #[arg(long)]
    allow_data_loss: bool,
    /// Allow changes of ACLs, user groups and users that can take away your permission to change ACLs
    #[arg(long)]
    allow_lockout: bool,
}

/// Arguments of `chronik diff`.
#[derive(Args)]
#[command(after_help = DIFF_HELP)]
pub struct DiffArgs {
    #[command(flatten)]
    comparison: ComparisonArgs,
}

/// Arguments of `chronik export`.
#[derive(Args)]
#[command(after_help = EXPORT_HELP)]
pub struct ExportArgs {
    /// Export only these: topics, configs (of the cluster), groups (their configs), acls, user_groups, quotas, schemas
    #[arg(long, value_name = "KIND[,...]", value_delimiter = ',', value_parser = section)]
    only: Vec<SpecSection>,
    #[command(flatten)]
    target: TargetArgs,
}

#[derive(Args)]
struct ComparisonArgs {
    /// YAML or JSON files, directories of them, or - for standard input. Later ones override earlier ones
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Lower each replication factor and min.insync.replicas to this number, for a smaller cluster
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    max_replication_factor: Option<i16>,
    /// Let the registry assign schema ids. Records that are copied byte for byte are then read with other schemas
    #[arg(long)]
    ignore_schema_ids: bool,
    /// Include deleting what the file does not declare: topics, configs, groups, users, acls, user_groups, quotas, schemas
    #[arg(long, value_name = "KIND[,...]", value_delimiter = ',', value_parser = section)]
    prune: Vec<SpecSection>,
    #[command(flatten)]
    target: TargetArgs,
}

#[derive(Args)]
struct TargetArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]", value_delimiter = ',', value_parser = schema::registry_url)]
    schema_registry: Vec<HttpUrl>,
}

fn section(text: &str) -> Result<SpecSection, String> {
    let name = text.trim().replace('-', "_");
    let found = SpecSection::ALL.into_iter().find(|section| section.name().eq_ignore_ascii_case(&name));
    found.ok_or_else(|| format!("expected a list of {}", SpecSection::ALL.map(SpecSection::name).join(", ")))
}

/// Runs `chronik apply`.
pub fn apply(args: &ApplyArgs) -> ExitCode {
    connect::run(async {
        let (run, mut plan) = args.comparison.plan().await?;
        if !args.allow_data_loss && plan.changes.iter().any(|change| !change.data_loss.is_empty()) {
            plan.problems
                .push("the marked changes can lose records: pass --allow-data-loss to make them".to_owned());
        }
        if !args.allow_lockout && plan.lockout.is_some() {
            plan.problems.push(
                "the ACLs, user groups or users can lock you out: correct them, or pass --allow-lockout"
                    .to_owned(),
            );
        }
        let is_json = args.comparison.target.cluster.json;
        if !is_json {
            report::print_plan(&plan);
        }
        let outcomes = if plan.problems.is_empty() { run.execute(&plan.changes).await } else { Vec::new() };
        if is_json {
            report::print_json(&plan, &outcomes);
        } else {
            report::print_outcomes(&plan, &outcomes);
        }
        anyhow::ensure!(plan.problems.is_empty(), "{}\nnothing was changed", report::problems(&plan));
        let is_complete = outcomes.iter().all(|outcome| outcome.error().is_none());
        anyhow::ensure!(
            is_complete,
            "stopped at the first failure: remove its cause, and apply the file again"
        );
        Ok(ExitCode::SUCCESS)
    })
}

/// Runs `chronik diff`.
pub fn diff(args: &DiffArgs) -> ExitCode {
    let compare = async {
        let (_, plan) = args.comparison.plan().await?;
        if args.comparison.target.cluster.json {
            report::print_json(&plan, &[]);
        } else {
            report::print_plan(&plan);
        }
        anyhow::ensure!(plan.problems.is_empty(), "{}", report::problems(&plan));
        Ok(if plan.changes.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    };
    connect::run(async {
        compare.await.or_else(|error: anyhow::Error| {
            output::error(&format!("{error:#}"));
            Ok(ExitCode::from(DIFF_FAILED))
        })
    })
}

/// Runs `chronik export`.
pub fn export(args: &ExportArgs) -> ExitCode {
    connect::run(async {
        let cluster = args.target.with_registry(args.target.cluster.connect().await?)?;
        let sections = args.sections(&cluster).await?;
        let mut resources = ClusterResources::default();
        for &section in &sections {
            let result = cluster.read_section(section, &mut resources).await;
            result.map_err(|error| export_error(error, section, &sections))?;
        }
        let file = chronik_apply::export(&resources, &sections);
        file.warnings.iter().for_each(|warning| output::warning(&printable(warning)));
        left_behind::warn(args.kinds(), &cluster.client, &args.target.cluster).await;
        let text = if args.target.cluster.json {
            serde_json::to_string_pretty(&file)? + "\n"
        } else {
            file.to_yaml()?
        };
        // A cluster may hold more than one file can.
        if let Err(error) = ClusterSpec::read(text.as_bytes(), "the export", Path::new("")) {
            output::warning(&format!("`chronik apply` will reject this file: {error}"));
        }
        output::print(&text);
        Ok(ExitCode::SUCCESS)
    })
}

impl ExportArgs {
    /// Returns the kinds of state that the user may expect in the file.
    fn kinds(&self) -> &'static [StateKind] {
        if self.only.is_empty() {
            &StateKind::ALL
        } else if self.only.contains(&SpecSection::Users) {
            &[StateKind::Users]
        } else {
            &[]
        }
    }

    /// Returns the sections to export: by default, all that the cluster has. Apache Kafka has no schema registry.
    async fn sections(&self, cluster: &TargetCluster) -> anyhow::Result<Vec<SpecSection>> {
        if !self.only.is_empty() {
            return Ok(self.only.clone());
        }
        let mut sections = SpecSection::ALL.to_vec();
        sections.retain(|section| *section != SpecSection::Users);
        if schema::registry_urls(&self.target.cluster, &self.target.schema_registry)?.is_empty()
            && let Err(HttpError::NotHttp { .. } | HttpError::NotFound { .. }) =
                cluster.registry.subjects(false).await
        {
            output::warning(
                "omitted the schemas: the brokers have no schema registry; specify one with --schema-registry",
            );
            sections.retain(|section| *section != SpecSection::Schemas);
        }
        Ok(sections)
    }
}

impl ComparisonArgs {
    fn spec(&self) -> anyhow::Result<ClusterSpec> {
        let mut files = SpecFiles::default();
        for path in &self.files {
            if path == Path::new("-") {
                files.add(std::io::stdin(), "stdin", Path::new(""))?;
            } else {
                files.add_path(path)?;
            }
        }
        let mut spec = ClusterSpec::of_files(&files)?;
        if let Some(factor) = self.max_replication_factor {
            spec.limit_replication_factor(factor);
        }
        if self.ignore_schema_ids {
            spec.schemas.iter_mut().flatten().for_each(|schema| schema.id = None);
        }
        Ok(spec)
    }

    /// Reads the file and the cluster, and returns the validated plan.
    async fn plan(&self) -> anyhow::Result<(ApplyRun, ApplyPlan)> {
        let spec = self.spec()?;
        spec.warnings.iter().for_each(|warning| output::warning(warning));
        let cluster = self.target.with_registry(self.target.cluster.connect_to_change().await?)?;
        let operator = operator(&self.target.cluster.settings()?.security);
        let run = ApplyRun { cluster, spec, options: ApplyOptions { prune: self.prune.clone(), operator } };
        let plan = run.validated_plan().await.map_err(read_error)?;
        plan.warnings.iter().for_each(|warning| output::warning(warning));
        Ok((run, plan))
    }
}

impl TargetArgs {
    fn with_registry(&self, client: Client) -> anyhow::Result<TargetCluster> {
        let registry = schema::registry(&self.cluster, &self.schema_registry)?;
        Ok(TargetCluster { client, registry, access: access_api(&self.cluster)? })
    }
}

fn operator(security: &SecuritySettings) -> Operator {
    let has_certificate = security.tls.as_ref().is_some_and(|tls| tls.identity.is_some());
    match &security.login {
        Some(login) if !login.is_delegation_token && !login.user.is_empty() => {
            Operator::Principal(Principal::user(&login.user))
        }
        None if !has_certificate => Operator::Principal(Principal::anonymous()),
        _ => Operator::Unknown,
    }
}

fn read_error(error: ReadResourcesError) -> anyhow::Error {
    match error {
        ReadResourcesError::Broker(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            anyhow!("{error}; grant DescribeConfigs on the topic")
        }
        ReadResourcesError::Broker(error) => error.into(),
        ReadResourcesError::Access(error) => error.into(),
        ReadResourcesError::Registry(error) => schema::registry_error(error),
    }
}

fn export_error(error: ReadResourcesError, failed: SpecSection, sections: &[SpecSection]) -> anyhow::Error {
    let cause = match error {
        ReadResourcesError::Broker(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            let operation = if failed == SpecSection::Acls { "Describe" } else { "DescribeConfigs" };
            anyhow!("{error}; grant {operation} on the cluster")
        }
        other => read_error(other),
    };
    let others: Vec<_> = sections.iter().filter(|one| **one != failed).map(|one| one.name()).collect();
    let omit =
        if others.is_empty() { String::new() } else { format!("; `--only {}` omits them", others.join(",")) };
    anyhow!("cannot export the {}: {cause}{omit}", failed.name())
}
