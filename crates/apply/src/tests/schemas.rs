use super::{cluster, plan};
use crate::{ApplyPlan, ResourceChange, SpecSection, export};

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

/// Returns a file with these subjects, types and further keys.
fn file(entries: &[(&str, &str, &str)]) -> String {
    let entries = entries
        .iter()
        .map(|(subject, kind, rest)| format!("{{subject: '{subject}', schema: '\"{kind}\"', {rest}}}"));
    format!("schemas: [{}]", Vec::from_iter(entries).join(","))
}

#[test]
fn a_declared_id_is_kept_or_is_a_problem() {
    let resources = cluster(&file(&[("a", "int", "id: 7")]));
    for (entries, problem) in [
        (&[("a", "int", "id: 7"), ("b", "int", "id: 7"), ("c", "int", "id: 2")][..], ""),
        (&[(":.other:b", "long", "id: 7")], ""),
        (&[("a", "int", "id: 2")], "it has the id 7 in this registry, not 2"),
        (&[("b", "long", "id: 7")], "the id 7 belongs to another schema, of subject a"),
        (
            &[("b", "long", "id: 2"), ("c", "string", "id: 2")],
            "the id 2 belongs to another schema, of subject b",
        ),
    ] {
        let problems = plan(&resources, &file(entries), &[]).problems.concat();
        assert!(
            problems.contains(problem) && problems.is_empty() == problem.is_empty(),
            "{entries:?}: {problems}"
        );
    }
}

#[test]
fn an_entry_without_an_id_takes_none_that_is_declared() {
    let text = file(&[("a", "int", "id: 1"), ("a", "long", ""), ("b", "string", "id: 2")]);
    let ids = cluster(&text).subjects.into_values().flat_map(|subject| subject.ids.into_values());
    assert_eq!(Vec::from_iter(ids), [1, 3, 2]);
}

#[test]
fn a_history_changes_the_level_only_in_an_external_registry() {
    let (mut resources, text) = (cluster("{}"), file(&[("s", "int", ""), ("s", "string", "")]));
    let changes =
        Vec::from_iter(plan(&resources, &text, &[]).changes.into_iter().map(|planned| planned.change));
    let [ResourceChange::RegisterSchema(.., first), ResourceChange::RegisterSchema(.., second)] =
        &changes[..]
    else {
        panic!("{changes:?}")
    };
    assert_eq!((first.is_unchecked, second.is_unchecked), (false, true));
    resources.is_registry_external = true;
    assert_eq!(plan(&resources, &text, &[]).changes.len(), 4);
}

#[test]
fn a_reverted_file_says_which_version_stays_the_latest() {
    let resources = cluster(&file(&[("s", "int", ""), ("s", "long", "")]));
    let warnings = |kind| plan(&resources, &file(&[("s", kind, "")]), &[]).warnings.concat();
    assert!(warnings("int").contains("is its version 1, and version 2 stays the latest"));
    assert_eq!(warnings("long"), "");
}

#[test]
fn a_reference_keeps_its_target_when_deleted_versions_are_omitted() {
    let ids =
        String::from_iter((1..=3).map(|size| {
            format!(r#"{{subject: id, schema: '{{"type":"fixed","name":"Id","size":{size}}}'}},"#)
        }));
    let referrer = r#"{subject: a, schema: '{"type":"array","items":"Id"}', references: [{name: Id, subject: id, version: 2}]}"#;
    let mut source = cluster(&format!("schemas: [{ids}{referrer}]"));
    let subject = source.subjects.get_mut("id").unwrap();
    assert!(subject.versions.remove(&1).is_some() && subject.ids.remove(&1).is_some());
    let text = export(&source, &[SpecSection::Schemas]).to_yaml().unwrap();
    let copy = cluster(&text);
    let version = copy.subjects["a"].versions[&1].references[0].version.unwrap();
    assert_eq!(copy.subjects["id"].versions[&version], source.subjects["id"].versions[&2]);
    assert_eq!([&source, &copy].map(|resources| plan(resources, &text, &[])), <[ApplyPlan; 2]>::default());
}
