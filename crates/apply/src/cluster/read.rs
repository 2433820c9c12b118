//! Reads a cluster's resources. Only what a file concerns is read, so a file needs no other permissions.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use chronik_access::Acl;
use chronik_base::{ErrorCode, NodeId};
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use chronik_client::{
    AclBinding, AclBindingFilter, ClientError, ConfigOwner, HttpError, RegistrySetting, Secret, To,
};
use chronik_config::ConfigSource;

use super::TargetCluster;
use crate::configs::ConfigValues;
use crate::plan::decides_administration;
use crate::resources::{BrokerLayers, ClusterResources, ExistingSubject, ExistingTopic, ExistingUser};
use crate::spec::{ClusterSpec, GroupMembers, SchemaSpec, SpecSection, context_of, is_system_topic};

/// The config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const RESOURCES_PER_REQUEST: usize = 200;
/// A name that only an ACL for all topics is likely to match.
const PROBE_TOPIC: &str = "-chronik-export-probe";

/// Why the resources could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadResourcesError {
    /// A request to a broker failed.
    #[error(transparent)]
    Broker(#[from] ClientError),
    /// A request to the schema registry failed.
    #[error(transparent)]
    Registry(#[from] HttpError),
    /// The request for the user groups, or the check of passwords, failed.
    #[error(transparent)]
    Access(HttpError),
}

impl ReadResourcesError {
    /// Returns whether the cause is a fault of the cluster, and not of the request.
    pub fn is_unavailable(&self) -> bool {
        match self {
            Self::Broker(error) => error.code().is_none() || error.is_unavailable(),
            Self::Registry(error) | Self::Access(error) => matches!(
                error,
                HttpError::Unreachable { .. }
                    | HttpError::TimedOut { .. }
                    | HttpError::Refused { status: 500.., .. }
            ),
        }
    }
}

impl TargetCluster {
    /// Reads what is needed to plan `spec`.
    ///
    /// # Errors
    /// A request fails or is denied.
    pub async fn read(
        &self,
        spec: &ClusterSpec,
        prune: &[SpecSection],
    ) -> Result<ClusterResources, ReadResourcesError> {
        let mut resources = ClusterResources::default();
        let brokers = self.read_topics(&mut resources).await?;
        match self.read_brokers(brokers, &mut resources).await {
            Err(error)
                if spec.configs.is_none() && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
            {
                resources.brokers.clear();
            }
            result => result?,
        }
        // A default concerns all topics.
        let is_concerned = |name: &str| {
            spec.configs.is_some() || spec.topics.as_ref().is_some_and(|topics| topics.contains_key(name))
        };
        self.read_topic_configs(&is_concerned, &mut resources).await?;
        let mut groups: BTreeSet<String> =
            spec.groups.iter().flatten().map(|(name, _)| name.clone()).collect();
        if prune.contains(&SpecSection::Groups) {
            groups.extend(self.client.configured_groups().await?.into_iter().flatten());
        }
        if let Some(denial) = self.read_groups(&Vec::from_iter(groups), &mut resources).await?.pop() {
            return Err(denial.into());
        }
        // The lockout check needs both the ACLs and the members of their groups.
        if spec.acls.is_some() || spec.user_groups.is_some() {
            resources.acls = self.acls().await?;
        }
        let has_admin_group = [&spec.acls, &resources.acls]
            .into_iter()
            .flatten()
            .flatten()
            .any(|acl| acl.principal.is_group() && decides_administration(acl));
        if spec.user_groups.is_some() || has_admin_group {
            resources.user_groups = self.user_groups().await?;
        }
        if let Some(declared) = &spec.users {
            self.read_users(declared, &mut resources).await?;
        }
        if spec.quotas.is_some() {
            resources.quotas = self.client.quotas().await?.into_iter().collect();
        }
        let mut subjects: Vec<String> =
            spec.schemas.iter().flatten().flat_map(SchemaSpec::subjects).collect();
        if prune.contains(&SpecSection::Schemas) {
            subjects.extend(self.registry.subjects(false).await?);
        }
        if !subjects.is_empty() || !spec.compatibility.is_empty() {
            self.read_subjects(subjects, &mut resources).await?;
            self.read_schema_ids(spec, &mut resources).await?;
            resources.is_registry_external = self.registry.is_external();
        }
        Ok(resources)
    }

    /// Reads all resources of a section, for an export.
    ///
    /// # Errors
    /// A request fails or is denied.
    pub async fn read_section(
        &self,
        section: SpecSection,
        resources: &mut ClusterResources,
    ) -> Result<(), ReadResourcesError> {
        match section {
            SpecSection::Topics => {
                self.read_topics(resources).await?;
                self.read_topic_configs(&|name| !is_system_topic(name), resources).await?;
                self.note_hidden_topics(resources).await?;
            }
            SpecSection::Configs => resources.configs = self.cluster_configs().await?,
            SpecSection::Groups => match self.client.configured_groups().await? {
                Some(groups) => {
                    let denials = self.read_groups(&groups, resources).await?;
                    resources
                        .omissions
                        .extend(denials.iter().map(|denial| format!("omitted configs: {denial}")));
                }
                None => resources
                    .omissions
                    .push("omitted the group configs, if any: the brokers cannot list them".to_owned()),
            },
            // Passwords cannot be read.
            SpecSection::Users => {}
            SpecSection::Acls => resources.acls = self.acls().await?,
            SpecSection::UserGroups => resources.user_groups = self.user_groups().await?,
            SpecSection::Quotas => resources.quotas = self.client.quotas().await?.into_iter().collect(),
            SpecSection::Schemas => {
                self.read_subjects(self.registry.subjects(true).await?, resources).await?;
                if !self.registry.is_external() {
                    self.note_hidden_topics(resources).await?;
                }
            }
        }
        Ok(())
    }

    /// Lists omit what a principal may not describe, but a request by name is rejected.
    async fn note_hidden_topics(&self, resources: &mut ClusterResources) -> Result<(), ClientError> {
        const OMISSION: &str = "omitted the topics that this principal may not describe, and their subjects, if any: \
                                to export all, allow it Describe and DescribeConfigs on the topic *";
        if resources.omissions.iter().any(|known| known == OMISSION) {
            return Ok(());
        }
        let probed = self.client.metadata(Some(&[PROBE_TOPIC]), false).await?.topics;
        if probed.iter().any(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed.code()) {
            resources.omissions.push(OMISSION.to_owned());
        }
        Ok(())
    }

    /// Reads the topics without their configs, and returns the brokers.
    async fn read_topics(&self, resources: &mut ClusterResources) -> Result<Vec<NodeId>, ClientError> {
        let metadata = self.client.metadata(None, false).await?;
        for topic in &metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            ClientError::check(topic.error_code, None, || format!("topic {name}"))?;
            // A partition has additional replicas while it is reassigned.
            let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min();
            let existing = ExistingTopic {
                partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                replication_factor: i16::try_from(replicas.unwrap_or(1)).unwrap_or(i16::MAX),
                ..ExistingTopic::default()
            };
            resources.topics.insert(name.to_owned(), existing);
        }
        Ok(metadata.brokers.iter().map(|broker| broker.node_id).collect())
    }

    async fn read_topic_configs(
        &self,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        resources: &mut ClusterResources,
    ) -> Result<(), ClientError> {
        let wanted: Vec<_> = resources
            .topics
            .keys()
            .filter(|name| is_wanted(name))
            .map(|name| resource(TOPIC, name))
            .collect();
        for chunk in wanted.chunks(RESOURCES_PER_REQUEST) {
            let request = DescribeConfigsRequest { resources: chunk.to_vec(), ..Default::default() };
            for result in self.client.send(To::Any, &request).await?.results {
                let name = &*result.resource_name;
                if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                    // It has just been deleted.
                    resources.topics.remove(name);
                    continue;
                }
                let what = || format!("DescribeConfigs on topic {name}");
                ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
                let Some(topic) = resources.topics.get_mut(name) else { continue };
                topic.configs = values(&result.configs, |config| ConfigOwner::Topic(name).overrides(config));
                if resources.brokers.is_empty() {
                    topic.inherited =
                        values(&result.configs, |config| !ConfigOwner::Topic(name).overrides(config));
                }
            }
        }
        Ok(())
    }

    /// Reads the overrides of groups, and returns the error of each one that the principal may not describe.
    async fn read_groups(
        &self,
        names: &[String],
        resources: &mut ClusterResources,
    ) -> Result<Vec<ClientError>, ClientError> {
        let mut denials = Vec::new();
        for chunk in names.chunks(RESOURCES_PER_REQUEST) {
            let wanted = chunk.iter().map(|name| resource(GROUP, name)).collect();
            let request = DescribeConfigsRequest { resources: wanted, ..Default::default() };
            for result in self.client.send(To::Any, &request).await?.results {
                let name = &*result.resource_name;
                let what = || format!("DescribeConfigs on group {name}");
                match ClientError::check(result.error_code, result.error_message.as_deref(), what) {
                    Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                        denials.push(error)
                    }
                    checked => checked?,
                }
                let configs = values(&result.configs, |config| ConfigOwner::Group(name).overrides(config));
                resources.groups.extend((!configs.is_empty()).then(|| (name.to_owned(), configs)));
            }
        }
        Ok(denials)
    }

    async fn cluster_configs(&self) -> Result<ConfigValues, ClientError> {
        let configs = self.client.configs(ConfigOwner::AllBrokers, None).await?;
        Ok(values(&configs, |config| ConfigOwner::AllBrokers.overrides(config)))
    }

    async fn read_brokers(
        &self,
        brokers: Vec<NodeId>,
        resources: &mut ClusterResources,
    ) -> Result<(), ClientError> {
        if brokers.is_empty() {
            ClientError::check(ErrorCode::BrokerNotAvailable.code(), None, || {
                "the cluster is not ready".to_owned()
            })?;
        }
        resources.configs = self.cluster_configs().await?;
        for id in brokers {
            let wanted = vec![resource(BROKER, &id.to_string())];
            let request =
                DescribeConfigsRequest { resources: wanted, include_synonyms: true, ..Default::default() };
            for result in self.client.send(To::Broker(id), &request).await?.results {
                ClientError::check(result.error_code, result.error_message.as_deref(), || {
                    format!("broker {id}")
                })?;
                resources.brokers.push(layers(&result.configs));
            }
        }
        Ok(())
    }

    async fn acls(&self) -> Result<Option<BTreeSet<Acl>>, ClientError> {
        let acl = |binding: AclBinding| {
            let AclBinding { permission, principal, operation, kind, pattern, host } = binding;
            Some(Acl { kind, pattern, principal: principal.parse().ok()?, host, operation, permission })
        };
        match self.client.acls(&[AclBindingFilter::default()]).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            bindings => Ok(Some(bindings?.into_iter().filter_map(acl).collect())),
        }
    }

    async fn read_users(
        &self,
        declared: &BTreeMap<String, Secret>,
        resources: &mut ClusterResources,
    ) -> Result<(), ReadResourcesError> {
        for (name, mechanisms) in self.client.users().await? {
            let user =
                ExistingUser { mechanisms: mechanisms.into_keys().collect(), has_other_password: false };
            resources.users.insert(name, user);
        }
        let existing =
            Vec::from_iter(declared.iter().filter(|(name, _)| resources.users.contains_key(*name)));
        for chunk in existing.chunks(RESOURCES_PER_REQUEST) {
            let matches = match self.access.check_passwords(chunk).await {
                // Apache Kafka and earlier versions cannot compare them, and a reviewer may not.
                Err(
                    error @ (HttpError::NotHttp { .. }
                    | HttpError::NotFound { .. }
                    | HttpError::Refused { status: 403, .. }),
                ) => {
                    resources.password_check_error = Some(error.to_string());
                    return Ok(());
                }
                matches => matches.map_err(ReadResourcesError::Access)?,
            };
            for ((name, _), is_same) in chunk.iter().zip(matches) {
                resources.users.entry((*name).clone()).and_modify(|user| user.has_other_password = !is_same);
            }
        }
        Ok(())
    }

    async fn user_groups(&self) -> Result<Option<GroupMembers>, ReadResourcesError> {
        let groups = match self.access.user_groups(None).await {
            // Apache Kafka and earlier versions have none.
            Err(HttpError::NotHttp { .. } | HttpError::NotFound { .. }) => return Ok(None),
            groups => groups.map_err(ReadResourcesError::Access)?,
        };
        let groups = groups.into_iter().map(|group| {
            (group.name, group.members.iter().filter_map(|member| member.parse().ok()).collect())
        });
        Ok(Some(groups.collect()))
    }

    /// Reads these subjects, and all that they reference.
    async fn read_subjects(
        &self,
        mut names: Vec<String>,
        resources: &mut ClusterResources,
    ) -> Result<(), HttpError> {
        let level = self.registry.setting(RegistrySetting::Compatibility, None, true).await?;
        resources.compatibility.extend(level.map(|level| (None, level)));
        while let Some(name) = names.pop() {
            if resources.subjects.contains_key(&name) {
                continue;
            }
            let level = self.registry.setting(RegistrySetting::Compatibility, Some(&name), false).await?;
            resources.compatibility.extend(level.map(|level| (Some(name.clone()), level)));
            let subject = self.subject(&name).await?;
            names.extend(subject.referenced_subjects(&name));
            resources.subjects.insert(name, subject);
        }
        Ok(())
    }

    /// Reads who has each declared id, unless that is its own subject.
    async fn read_schema_ids(
        &self,
        spec: &ClusterSpec,
        resources: &mut ClusterResources,
    ) -> Result<(), HttpError> {
        let known = resources
            .subjects
            .iter()
            .flat_map(|(name, subject)| subject.ids.values().map(move |id| (name, *id)));
        let known: BTreeSet<(&String, i32)> = known.collect();
        for SchemaSpec { subject, id, .. } in spec.schemas.iter().flatten() {
            let Some(id) = id.filter(|id| !known.contains(&(subject, *id))) else { continue };
            if let Some(found) = self.registry.version_with_id(id, subject).await? {
                let key = (context_of(&found.subject).to_owned(), id);
                resources.schema_ids.insert(key, (found.subject, found.definition));
            }
            let context = context_of(subject).to_owned();
            if !resources.schema_ids.contains_key(&(context.clone(), id))
                && let Entry::Vacant(unknown) = resources.max_schema_ids.entry(context)
            {
                unknown.insert(self.registry.max_id(subject).await?);
            }
        }
        Ok(())
    }

    async fn subject(&self, name: &str) -> Result<ExistingSubject, HttpError> {
        let mode = self.registry.setting(RegistrySetting::Mode, Some(name), true).await?;
        let mut subject = ExistingSubject {
            restricted_mode: mode.filter(|mode| mode != "READWRITE"),
            ..Default::default()
        };
        if name.starts_with(":.") {
            subject.context_compatibility =
                self.registry.setting(RegistrySetting::Compatibility, Some(name), true).await?;
        }
        for version in self.registry.versions(name, true).await? {
            subject.last_version = subject.last_version.max(version);
            let found = self.registry.version(name, Some(version), false).await?;
            if let Some(found) = found {
                subject.ids.insert(version, found.id);
                subject.versions.insert(version, found.definition);
            }
        }
        Ok(subject)
    }
}

fn resource(resource_type: i8, name: &str) -> DescribeConfigsResource {
    DescribeConfigsResource { resource_type, resource_name: Str::from(name), configuration_keys: None }
}

fn values(
    configs: &[DescribeConfigsResourceResult],
    is_wanted: impl Fn(&DescribeConfigsResourceResult) -> bool,
) -> ConfigValues {
    let wanted = configs.iter().filter(|config| is_wanted(config));
    wanted.filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.to_string()))).collect()
}

fn layers(configs: &[DescribeConfigsResourceResult]) -> BrokerLayers {
    let mut layers = BrokerLayers::default();
    for config in configs {
        // Synonyms are in the order of precedence.
        for synonym in config.synonyms.iter().filter(|synonym| synonym.name == config.name).rev() {
            let layer = match synonym.source {
                source if source == ConfigSource::DynamicDefaultBroker as i8 => continue,
                source if source == ConfigSource::DynamicBroker as i8 => &mut layers.dynamic,
                _ => &mut layers.fixed,
            };
            layer.extend(synonym.value.as_ref().map(|value| (config.name.to_string(), value.to_string())));
        }
    }
    layers
}
