//! Tests of the file and the planner, against a model of the cluster.

mod file;
mod guards;
mod properties;
mod schemas;

use std::path::Path;

use chronik_access::Principal;

use crate::change::edited;
use crate::configs::ConfigValues;
use crate::resources::{BrokerLayers, ExistingTopic};
use crate::{
    ApplyOptions, ApplyPlan, ClusterResources, ClusterSpec, InvalidSpec, Operator, ResourceChange,
    SpecSection,
};

fn read(text: impl AsRef<[u8]>) -> Result<ClusterSpec, InvalidSpec> {
    ClusterSpec::read(text.as_ref(), "f", Path::new(""))
}

fn user(name: &str) -> Operator {
    Operator::Principal(Principal::user(name))
}

fn plan_as(operator: Operator, resources: &ClusterResources, text: &str, prune: &[SpecSection]) -> ApplyPlan {
    let spec = read(text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    crate::plan(&spec, resources, &ApplyOptions { prune: prune.to_vec(), operator })
}

fn plan(resources: &ClusterResources, text: &str, prune: &[SpecSection]) -> ApplyPlan {
    plan_as(user("root"), resources, text, prune)
}

fn values(pairs: &[(&str, &str)]) -> ConfigValues {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

/// Returns a cluster of two brokers that has what `text` declares.
fn cluster(text: &str) -> ClusterResources {
    let fixed = values(&[
        ("security", "required"),
        ("super.users", "User:root"),
        ("allow.everyone.if.no.acl.found", "false"),
    ]);
    let brokers = vec![BrokerLayers { fixed, ..Default::default() }; 2];
    let mut resources = ClusterResources {
        brokers,
        acls: Some([].into()),
        user_groups: Some([].into()),
        ..Default::default()
    };
    let plan = plan(&resources, text, &[]);
    assert_eq!(plan.problems, [""; 0], "{text}");
    plan.changes.into_iter().for_each(|planned| execute(&mut resources, planned.change));
    resources
}

fn execute(cluster: &mut ClusterResources, change: ResourceChange) {
    match change {
        ResourceChange::CreateTopic(name, topic) => {
            let (partitions, replication_factor) =
                (topic.partitions.unwrap_or(1), topic.replication_factor.unwrap_or(2));
            let topic = ExistingTopic {
                partitions,
                replication_factor,
                configs: topic.configs,
                ..Default::default()
            };
            assert!(cluster.topics.insert(name, topic).is_none());
        }
        ResourceChange::AddPartitions(name, _, count) => {
            cluster.topics.get_mut(&name).unwrap().partitions = count
        }
        ResourceChange::AlterConfigs(None, edits) => cluster.configs = edited(&cluster.configs, &edits),
        ResourceChange::AlterConfigs(Some(name), edits) => {
            let topic = cluster.topics.get_mut(&name).unwrap();
            topic.configs = edited(&topic.configs, &edits);
        }
        ResourceChange::AlterGroup(name, edits) => {
            let configs = edited(&cluster.groups.remove(&name).unwrap_or_default(), &edits);
            cluster.groups.extend((!configs.is_empty()).then_some((name, configs)));
        }
        ResourceChange::DeleteTopic(name) => assert!(cluster.topics.remove(&name).is_some()),
        ResourceChange::CreateUser(name, _) | ResourceChange::SetPassword(name, _) => {
            cluster.users.insert(name, Default::default());
        }
        ResourceChange::DeleteUser(name, _) => assert!(cluster.users.remove(&name).is_some()),
        ResourceChange::CreateAcl(acl) => assert!(cluster.acls.as_mut().unwrap().insert(acl)),
        ResourceChange::DeleteAcl(acl) => assert!(cluster.acls.as_mut().unwrap().remove(&acl)),
        ResourceChange::AddMembers(group, users) => {
            let members = cluster.user_groups.as_mut().unwrap().entry(group).or_default();
            assert!(users.into_iter().all(|user| members.insert(user)));
        }
        ResourceChange::RemoveMembers(group, users) => {
            let groups = cluster.user_groups.as_mut().unwrap();
            assert!(users.iter().all(|user| groups.get_mut(&group).unwrap().remove(user)));
            groups.retain(|_, members| !members.is_empty());
        }
        ResourceChange::AlterQuotas(entity, edits) => {
            let quotas = edited(&cluster.quotas.remove(&entity).unwrap_or_default(), &edits);
            cluster.quotas.extend((!quotas.is_empty()).then_some((entity, quotas)));
        }
        ResourceChange::SetCompatibility(subject, _, level) => {
            drop(cluster.compatibility.insert(subject, level))
        }
        ResourceChange::UnsetCompatibility(subject, _) => drop(cluster.compatibility.remove(&Some(subject))),
        ResourceChange::RegisterSchema(subject, version, schema, import) => {
            let ids = cluster.subjects.values().flat_map(|subject| subject.ids.values());
            let id = import.id.unwrap_or(ids.max().map_or(1, |highest| highest + 1));
            for subject in cluster.subjects.values() {
                let mut versions = subject.ids.values().zip(subject.versions.values());
                assert!(
                    versions.all(|(other, stored)| *other != id || *stored == schema),
                    "id {id} is taken"
                );
            }
            let subject = cluster.subjects.entry(subject).or_default();
            subject.last_version += 1;
            assert_eq!(version, subject.last_version);
            subject.ids.insert(version, id);
            subject.versions.insert(version, schema);
        }
        ResourceChange::DeleteSubject(name) => {
            let subject = cluster.subjects.get_mut(&name).unwrap();
            (subject.versions, subject.ids) = Default::default();
            assert!(
                cluster
                    .subjects
                    .iter()
                    .all(|(other, subject)| !subject.referenced_subjects(other).contains(&name))
            );
        }
    }
}
