use super::{cluster, plan};
use crate::SpecSection;

#[test]
fn new_versions_of_a_subject_are_checked_at_the_declared_level() {
    let problems = |level: &str, types: [&str; 2]| {
        let entries =
            types.map(|name| format!("{{subject: s, compatibility: {level}, schema: '\"{name}\"'}}"));
        let resources = cluster(&format!("schemas: [{}]", entries[0]));
        plan(&resources, &format!("schemas: [{}]", entries.join(",")), &[]).problems.concat()
    };
    for (level, widens, narrows) in
        [("backward", true, false), ("forward", false, true), ("full", false, false), ("none", true, true)]
    {
        assert_eq!(problems(level, ["int", "long"]).is_empty(), widens, "{level}");
        assert_eq!(problems(level, ["long", "int"]).is_empty(), narrows, "{level}");
    }
}

#[test]
fn formatting_is_no_change_and_referenced_subjects_are_not_pruned() {
    let id = r#"{subject: id, schema: '{"type":"fixed","name":"Id","size":4}'}"#;
    let ids =
        r#"{subject: ids, schema: '{"type":"array","items":"Id"}', references: [{name: Id, subject: id}]}"#;
    let only_ids = format!("schemas: [{}]", ids.replace("\":", "\" : "));
    let resources = cluster(&format!("schemas: [{id}, {ids}]"));
    assert_eq!(plan(&resources, &only_ids, &[SpecSection::Schemas]), Default::default());
    assert!(
        plan(&cluster("{}"), &only_ids, &[])
            .problems
            .concat()
            .contains("references id, which does not exist")
    );
}
