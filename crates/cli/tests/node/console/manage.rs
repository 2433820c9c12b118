//! Topics, the record editor, schemas and access.

use serde_json::{Value, json};

use super::{get, link, post, send};
use crate::common::{Node, stderr, stdout};

fn run(node: &Node, args: &[&str]) -> String {
    let ran = node.admin(args);
    assert!(ran.status.success(), "{}", stderr(&ran));
    stdout(&ran)
}

fn form(fields: &[(&str, &str)]) -> String {
    let encoded = |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>();
    fields.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect::<Vec<_>>().join("&")
}

/// Registers a schema, and returns the hexadecimal prefix of the records that use it.
fn register(node: &Node, subject: &str, kind: &str, schema: &str) -> String {
    let body = json!({ "schemaType": kind, "schema": schema }).to_string();
    let path = format!("/subjects/{subject}/versions");
    let response = send(node, "POST", &path, "Content-Type: application/json\r\n", &body);
    assert_eq!(response.status, 200, "{}", response.body);
    format!("00{:08x}", serde_json::from_str::<Value>(&response.body).unwrap()["id"].as_u64().unwrap())
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("no {start:?} in {text}"));
    rest.split_once(end).unwrap().0
}

/// Opens a record of the topic `t` in the editor, and returns the form that a browser would send after `edit`.
fn editor_form(node: &Node, offset: usize, edit: impl Fn(&str) -> String) -> String {
    let again = format!("0:{offset}");
    let page = get(node, &format!("/console/topics/t/produce?again={again}")).body;
    let mut fields = vec![form(&[("again", &again)])];
    for name in ["key", "value", "headers"] {
        let area = between(&page, &format!("<textarea id=\"record-{name}\""), "</textarea>");
        let text = area.split_once(">\n").unwrap().1.replace("&quot;", "\"").replace("&amp;", "&");
        let menu = between(&page, &format!("<select name=\"{name}_as\""), "\" selected");
        let text = edit(&text).replace('\n', "\r\n");
        fields.push(form(&[(name, &text), (&format!("{name}_as"), menu.rsplit('"').next().unwrap())]));
    }
    fields.extend(page.contains("value=\"1\" checked").then(|| "null=1".to_owned()));
    fields.join("&")
}

fn produce(node: &Node, form: &str) {
    let response = post(node, "/console/topics/t/produce", "", form);
    assert_eq!(response.status, 303, "{}", response.body);
}

/// Returns the key, value and headers of each record of the topic `t`.
fn records(node: &Node, flags: &[&str]) -> Vec<Value> {
    let record = |line| {
        let mut record: Value = serde_json::from_str(line).unwrap();
        let is_content = |name: &str| ["key", "value", "headers"].iter().any(|part| name.starts_with(part));
        record.as_object_mut().unwrap().retain(|name, _| is_content(name));
        record
    };
    run(node, &[&["consume", "t", "--json"], flags].concat()).lines().map(record).collect()
}

fn node_with_topic() -> Node {
    let node = Node::start(&["--ephemeral"]);
    run(&node, &["topic", "create", "t"]);
    node
}

#[test]
fn json_is_encoded_with_the_schemas_of_the_topic() {
    let node = node_with_topic();
    register(&node, "t-key", "AVRO", "\"long\"");
    let schemas = [
        ("AVRO", r#"{"type":"record","name":"O","fields":[{"name":"qty","type":"int"}]}"#),
        ("JSON", r#"{"type":"object","properties":{"qty":{"type":"integer"}}}"#),
        ("PROTOBUF", r#"syntax = "proto3"; message O { int32 qty = 1; }"#),
    ];
    for (at, (kind, schema)) in schemas.into_iter().enumerate() {
        register(&node, "t-value", kind, schema);
        for (key, value, error) in [
            ("1", r#"{"qty":"many"}"#, "does not match the schema"),
            ("1", "{", "invalid JSON"),
            ("one", r#"{"qty":7}"#, "invalid JSON"),
        ] {
            let fields = form(&[("key", key), ("value", value)]);
            let rejected = post(&node, "/console/topics/t/records", "", &fields);
            assert!(rejected.status == 400 && rejected.body.contains(error), "{}", rejected.body);
            assert!(rejected.body.contains(&format!("\n{key}</textarea>")), "{}", rejected.body);
            assert!(post(&node, "/console/topics/t/produce/check", "", &fields).body.contains(error));
        }
        let fields = form(&[("key", "9007199254740993"), ("value", r#"{"qty":7}"#)]);
        assert!(post(&node, "/console/topics/t/produce/check", "", &fields).body.contains("Matches schema"));
        assert_eq!(post(&node, "/console/topics/t/records", "", &fields).status, 303);
        let all = records(&node, &["--schema"]);
        assert_eq!(all.len(), at + 1, "checks and rejected forms produce nothing");
        assert_eq!(
            (&all[at]["key"], &all[at]["value"]),
            (&json!(9_007_199_254_740_993_i64), &json!({ "qty": 7 }))
        );
        assert_eq!(post(&node, "/console/schemas/t-value/delete", "", "").status, 303);
    }
    produce(&node, "key=one&as=text&value=plain");
    assert_eq!(records(&node, &[])[3]["key"], "one");
    let copy = get(&node, "/console/topics/t/produce?again=0:3").body;
    assert!(copy.contains("expect the schema of t-key cannot read text"), "{copy}");
}

#[test]
fn an_unedited_record_is_resent_byte_for_byte() {
    let node = node_with_topic();
    let prefix = register(&node, "t-value", "PROTOBUF", r#"syntax = "proto3"; message O { int32 qty = 1; }"#);
    let in_header: String =
        prefix.as_bytes().chunks(2).map(|pair| format!("%{}", pair.escape_ascii())).collect();
    let in_header = format!("__value_schema_id={in_header}%00");
    // Field 2 is unknown to the schema.
    let (framed, large) = (format!("{prefix}0008071001"), "\"".repeat(500_000));
    let originals: [&[(&str, &str)]; 7] = [
        &[("key_as", "empty"), ("value_as", "text")],
        &[("null", "1"), ("headers", "a\na=\na=1\na=1")],
        &[("key", "a\nb"), ("key_as", "crlf"), ("value", "0a0d0a0d"), ("value_as", "hex")],
        &[("as", "text"), ("headers", "%ff%3d=%00%0a\n=%20"), ("headers_as", "escaped")],
        &[("value", &framed), ("as", "hex")],
        &[("value", "08071001"), ("as", "hex"), ("headers", &in_header), ("headers_as", "escaped")],
        &[("value", &large), ("as", "text")],
    ];
    for fields in originals {
        produce(&node, &form(fields));
    }
    for offset in 0..originals.len() {
        produce(&node, &editor_form(&node, offset, str::to_owned));
    }
    let all = records(&node, &[]);
    assert_eq!(all[..originals.len()], all[originals.len()..]);
    assert_eq!((&all[0]["key"], &all[0]["value"]), (&json!(""), &json!("")));
    assert_eq!(
        (&all[1]["key"], &all[1]["value"], &all[2]["key"]),
        (&Value::Null, &Value::Null, &json!("a\r\nb"))
    );
    assert_eq!(all[1]["headers"].as_array().unwrap().len(), 4);

    // An edited value names its schema in front, so the header must go.
    produce(&node, &editor_form(&node, 5, |text| text.replace(": 7", ": 8")));
    let page = get(&node, "/console/topics/t/produce?sent=0:14").body;
    assert!(page.contains("&quot;qty&quot;: 8") && !page.contains("__value_schema_id"), "{page}");
    assert!(
        page.contains("An edit drops any fields") && page.contains("value=\"\" placeholder=\"by key\""),
        "{page}"
    );
    assert_eq!(link(&page, ">Open the record<"), "/console/topics/t/records/0/14");

    let unedited = editor_form(&node, 4, str::to_owned);
    run(&node, &["topic", "empty", "t"]);
    let gone = post(&node, "/console/topics/t/produce", "", &unedited).body;
    assert!(gone.contains("record 0:4 no longer exists") && !gone.contains("name=\"again\""), "{gone}");
    assert_eq!(get(&node, "/console/topics/t/produce?again=0:4").status, 404);
}

#[test]
fn configs_accept_units_and_losing_records_needs_confirmation() {
    let node = Node::start(&["--ephemeral"]);
    let created = post(&node, "/console/topics", "", "name=t&retention=30d&configs=segment.bytes%3D64+MiB");
    assert_eq!(created.status, 303, "{}", created.body);
    let page = || get(&node, "/console/topics/t").body;
    assert!(page().contains("64 MiB</span> <code>67108864</code>"), "{}", page());
    assert!(
        page().contains("will inherit the value 7 days. Records older than 7 days will be deleted"),
        "{}",
        page()
    );
    let change = |fields| post(&node, "/console/topics/t/settings", "", fields);
    let lowered = change("preview=1&name=retention.ms&value=3d");
    assert!(lowered.status == 200 && lowered.body.contains("value=\"259200000\""), "{}", lowered.body);
    assert!(page().contains("30 days</span>"));
    assert_eq!(change("name=retention.ms&value=259200000").status, 303);
    assert!(page().contains("3 days</span>"));
    assert_eq!(change("preview=1&name=retention.ms&value=unlimited").status, 303);
    assert!(page().contains("<dd>unlimited</dd>"));
}

#[test]
fn a_group_is_configured_in_the_console_and_over_http_before_it_exists() {
    let node = Node::start(&["--ephemeral"]);
    let (page, route) = ("/console/groups/a%2F%3Cb%3E/configs", "/v1/groups/a%2F%3Cb%3E/configs");
    assert_eq!(get(&node, "/console/group-configs?group=a%2F%3Cb%3E").header("location"), page);
    assert_eq!(post(&node, page, "", "preview=1&name=share.retry.backoff.ms&value=5s").status, 303);
    let patch = |settings: Value| {
        let body = json!({ "settings": settings }).to_string();
        node.send("PATCH", route, "Content-Type: application/json\r\n", &body).status
    };
    assert_eq!(patch(json!({"share.delay.header": "due"})), 200);
    assert_eq!(patch(json!({"share.delay.header": null, "share.delivery.count.limit": "x"})), 400);
    let reset = r#"{"settings": {"share.delay.header": null}}"#;
    let dry_run = node.send(
        "PATCH",
        &format!("{route}?validate_only=true"),
        "Content-Type: application/json\r\n",
        reset,
    );
    assert_eq!(dry_run.status, 200);
    let settings = || node.send("GET", route, "", "").json()["settings"].clone();
    assert_eq!(settings(), json!({"share.delay.header": "due", "share.retry.backoff.ms": "5000"}));
    let shown = get(&node, page).body;
    assert!(shown.contains("Configs of a/&lt;b&gt;") && shown.contains("5 seconds</span>"), "{shown}");
    assert_eq!(post(&node, page, "", "name=share.delay.header").status, 303);
    assert_eq!(patch(json!({"share.retry.backoff.ms": null})), 200);
    assert_eq!(settings(), json!({}));
}

#[test]
fn a_queue_is_configured_on_its_page_with_the_units_of_the_cli() {
    let node = node_with_topic();
    run(&node, &["group", "reset-offsets", "jobs", "--share", "--topic", "t", "--to-earliest", "--execute"]);
    let page = get(&node, "/console/groups/jobs").body;
    assert!(
        page.contains("Edit<span class=\"unseen\"> share.record.lock") && !page.contains("streams."),
        "{page}"
    );
    let action = between(between(&page, "id=\"change-config\"", "</form>"), "action=\"", "\"");
    let name = "share.retry.backoff.max.ms";
    let stored =
        |group| node.send("GET", &format!("/v1/groups/{group}/configs"), "", "").json()["settings"].clone();
    for typed in ["45s", "1.5h", "2 min", "3d", "1w", "250ms", "4711"] {
        let changed = post(&node, action, "", &form(&[("preview", "1"), ("name", name), ("value", typed)]));
        assert_eq!(changed.header("location"), format!("/console/groups/jobs?changed={name}"), "{typed}");
        run(&node, &["group", "alter", "by-cli", "--set", &format!("{name}={typed}")]);
        assert_eq!(stored("jobs"), stored("by-cli"), "{typed}");
    }
    let page = get(&node, &format!("/console/groups/jobs?changed={name}")).body;
    assert!(page.contains("is now <strong>4,711 ms"), "{page}");
    assert!(between(&page, "<h2>Configs", "Other inherited").contains(name), "{page}");
    let preview = post(&node, action, "", &form(&[("preview", "1"), ("name", name), ("value", "6M")])).body;
    assert!(preview.contains(action) && link(&preview, ">Cancel<") == "/console/groups/jobs", "{preview}");
    assert_eq!(post(&node, action, "", &form(&[("name", name), ("value", "soon")])).status, 400);
    assert_eq!(post(&node, action, "", &form(&[("name", name)])).status, 303);
    assert_eq!(stored("jobs"), json!({}));
}

#[test]
fn a_compatibility_level_is_shown_set_and_reset() {
    let mut node = Node::start(&["--ephemeral", "--log-level", "info"]);
    register(&node, "t-value", "AVRO", "\"int\"");
    let put = |path, body| {
        assert_eq!(node.send("PUT", path, "Content-Type: application/json\r\n", body).status, 200)
    };
    let alter = |fields| post(&node, "/console/schemas/t-value/compatibility", "", fields).status;
    let expect = |level: &str, source: &str| {
        let page = get(&node, "/console/schemas/t-value").body;
        assert!(page.contains(&format!("Compatibility: <strong>{level}</strong> ({source}")), "{page}");
        assert_eq!(page.contains("Reset the level"), source.starts_with("set"));
        let config = node.send("GET", "/config/t-value?defaultToGlobal=true", "", "").json();
        assert_eq!(config["compatibilityLevel"], level);
        config
    };
    put("/config", r#"{"compatibility": "FULL"}"#);
    expect("FULL", "inherited");
    assert_eq!((alter(""), alter("level=MOST"), alter("level=NONE")), (303, 422, 303));
    expect("NONE", "set for this subject");
    assert_eq!(alter(""), 303);
    expect("FULL", "inherited");

    put("/config/t-value", r#"{"compatibility": "FORWARD", "normalize": true}"#);
    assert_eq!(alter(""), 303);
    assert_eq!(expect("BACKWARD", "the default")["normalize"], true);
    put("/mode/t-value", r#"{"mode": "READONLY"}"#);
    assert_eq!(alter("level=NONE"), 422);
    node.expect_log("set the compatibility level of t-value to NONE");
}

#[test]
fn topics_are_sorted_across_pages() {
    let node = Node::start(&["--ephemeral"]);
    let names: Vec<String> = (0..201).map(|at| format!("topic-{at:03}")).collect();
    run(&node, &["topic", "create"].into_iter().chain(names.iter().map(String::as_str)).collect::<Vec<_>>());
    assert!(node.admin_with_input(&["produce", "topic-200"], b"record\n").status.success());
    let page = get(&node, "/console/topics?find=topic&sort=-size").body;
    assert!(between(&page, "<tbody>", "</tr>").contains(">topic-200<"), "{page}");
    assert!(page.len() < 120_000, "{}", page.len());
    let next = get(&node, &format!("/console/topics{}", link(&page, ">Next<"))).body;
    assert!(next.contains(">topic-199<") && !next.contains(">topic-200<"), "{next}");
}

#[test]
fn schemas_are_deleted_in_two_steps_and_audited() {
    let mut node = Node::start(&["--ephemeral", "--log-level", "info"]);
    register(&node, "t-value", "AVRO", "\"int\"");
    register(&node, "t-value", "AVRO", "\"long\"");
    let delete = |fields| post(&node, "/console/schemas/t-value/delete", "", fields);
    let early = delete("version=1&permanent=1&name=t-value");
    assert!(early.status == 404 && early.body.contains("must be soft-deleted first"), "{}", early.body);
    assert_eq!(delete("version=1").header("location"), "/console/schemas/t-value");
    assert_eq!(delete("version=1&permanent=1&name=other").status, 400);
    assert_eq!(delete("version=1&permanent=1&name=t-value").status, 303);
    assert!(node.http("GET", "/subjects/t-value/versions?deleted=true").ends_with("[2]"));
    assert_eq!(delete("").status, 303);
    assert_eq!(link(&get(&node, "/console/schemas").body, ">t-value<"), "/console/schemas/t-value");
    assert_eq!(delete("permanent=1&name=t-value").header("location"), "/console/schemas");
    assert_eq!(get(&node, "/console/schemas/t-value").status, 404);
    let entry = node.expect_log("deleted version 1 of t-value, permanent=true");
    assert!(entry.contains("outcome=\"done\""), "{entry}");
}

#[test]
fn a_topic_shows_its_acls_and_what_the_user_may_not_see() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "admin-secret").unwrap();
    let flags =
        ["--ephemeral", "--security", "required", "--admin-password-file", password.to_str().unwrap()];
    let node = Node::start(&flags);
    let log_in = |user: &str| {
        let entered = post(&node, "/console/sign-in", "", &format!("user={user}&password={user}-secret"));
        format!("Cookie: {}\r\n", entered.header("set-cookie").split(';').next().unwrap())
    };
    let admin = log_in("admin");
    let change =
        |path: &str, fields: &str| assert_eq!(post(&node, path, &admin, fields).status, 303, "{path}");
    change("/console/topics", "name=orders");
    change("/console/new-schema", "subject=orders-value&schema=%22int%22");
    change("/console/topics/orders/produce", "value=4711");
    change("/console/access/quotas", "user=reader&limit=consumer_byte_rate&value=10+MiB");
    for (user, operation, resource) in [
        ("reader", "Read", "ord*"),
        ("writer", "Write", "orders"),
        ("all", "Describe", "*"),
        ("other", "Read", "ord"),
    ] {
        let acl = format!("principal=User:{user}&operation={operation}&kind=topic&resource={resource}");
        change("/console/access/rules", &acl);
    }
    let page = |path, session: &str| send(&node, "GET", path, session, "").body;
    let topic = page("/console/topics/orders", &admin);
    let shown = ["reader", "writer", "all", "other"].map(|user| topic.contains(&format!("User:{user}")));
    assert_eq!(shown, [true, true, true, false], "{topic}");

    let [reader, writer] = ["reader", "writer"].map(|user| {
        change("/console/access/users", &format!("name={user}&password={user}-secret"));
        log_in(user)
    });
    let topic = page("/console/topics/orders", &reader);
    for hidden in ["view ACLs", "view the configs", "needs Describe on the cluster</small>"] {
        assert!(topic.contains(hidden) && !topic.contains("User:writer"), "{hidden}: {topic}");
    }
    assert!(topic.contains(">Records</a>") && !topic.contains(">Produce</a>"), "{topic}");
    assert!(page("/console/topics/orders/produce", &reader).contains("not authorized to produce"));
    assert!(!page("/console/schemas/orders-value", &reader).contains("Delete"));
    for path in ["topics/orders/produce", "topics/orders/produce/check", "schemas/orders-value/delete"] {
        assert_eq!(post(&node, &format!("/console/{path}"), &reader, "value=1").status, 403, "{path}");
    }
    // Copying a record needs Read.
    assert_eq!(send(&node, "GET", "/console/topics/orders/produce?again=0:0", &writer, "").status, 403);
    assert_eq!(
        post(&node, "/console/topics/orders/produce", &writer, "again=0:0&value_as=original").status,
        403
    );
    let sent = page("/console/topics/orders/produce?sent=0:0", &writer);
    assert!(sent.contains("Produced to partition 0") && !sent.contains("4711"), "{sent}");

    // Every form that changes something is behind a disclosure.
    for path in ["/console/access", "/console/topics/orders", "/console/schemas/orders-value"] {
        let body = page(path, &admin);
        let main = between(&body, "<main", "</main>");
        assert!(main.contains("class=\"danger\""), "{main}");
        for (at, _) in main.match_indices("method=\"post\"") {
            let before = &main[..at];
            assert!(before.matches("<details").count() > before.matches("</details>").count(), "{before}");
        }
    }
    assert!(page("/console/access", &admin).contains(">10 MiB<"));
}

#[test]
fn unusual_names_work_or_are_rejected() {
    let node = node_with_topic();
    let register = |subject: &str| {
        post(&node, "/console/new-schema", "", &form(&[("subject", subject), ("schema", "\"int\"")]))
    };
    let rejected = register(&"W".repeat(100_000));
    let error = between(&rejected.body, "role=\"alert\"", "</div>");
    assert!(rejected.status == 422 && error.contains("limit of 2048") && error.len() < 500, "{error}");
    let longest = register(&"é".repeat(1024));
    assert_eq!(get(&node, longest.header("location")).status, 200);
    assert!(get(&node, "/console/schemas").body.contains(&format!(">{}…</span></a>", "é".repeat(300))));

    for (name, segment) in [(".", ".!"), ("..", "..!"), ("..!", "..%21")] {
        assert_eq!(register(name).header("location"), format!("/console/schemas/{segment}"));
        let group = format!("/console/groups/{segment}");
        let reset = post(&node, &format!("{group}/offsets"), "", "to=latest&topic=t&partition=0");
        assert_eq!(reset.header("location"), group);
        for path in [format!("/console/schemas/{segment}"), group] {
            assert_eq!(between(&get(&node, &path).body, "<h1>", "</h1>"), name);
        }
    }
    assert_eq!(get(&node, "/console/").header("location"), "/console");

    assert_eq!(post(&node, "/console/access/users", "", "name=a%0Ab&password=long-secret").status, 400);
    let missing = post(&node, "/console/access/users/delete", "", "name=absent");
    assert!(missing.status == 404 && missing.body.contains("does not exist"), "{}", missing.body);
}

#[test]
fn denials_are_audited_and_name_a_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "admin-secret").unwrap();
    let file = password.to_str().unwrap();
    let mut node = Node::start(&[
        "--ephemeral",
        "--log-level",
        "info",
        "--security",
        "required",
        "--admin-password-file",
        file,
    ]);
    let log_in = |user: &str| {
        let entered = post(&node, "/console/sign-in", "", &format!("user={user}&password={user}-secret"));
        format!("Cookie: {}\r\n", entered.header("set-cookie").split(';').next().unwrap())
    };
    let admin = log_in("admin");
    let reset = "to=latest&topic=t&partition=0";
    for (path, fields) in [
        ("topics", "name=t"),
        ("groups/g/offsets", reset),
        ("new-schema", "subject=hidden-value&schema=%22int%22"),
        ("access/users", "name=writer&password=writer-secret"),
        ("access/rules", "principal=User:writer&operation=Write&kind=topic&resource=t"),
        ("access/rules", "principal=User:writer&operation=Describe&kind=group&resource=g"),
    ] {
        assert_eq!(post(&node, &format!("/console/{path}"), &admin, fields).status, 303, "{path}");
    }
    let writer = log_in("writer");
    let record = "value=1&value_as=schema:1";
    let denials = [
        post(&node, "/console/topics/t/produce", &writer, record),
        post(&node, "/console/access/users/delete", &writer, "name=target"),
        post(&node, "/console/groups/g/offsets", &writer, reset),
        send(&node, "GET", "/console/schemas/other-value", &writer, ""),
        send(&node, "GET", "/console/topics/secret", &writer, ""),
    ];
    for denial in &denials {
        assert!(denial.status == 403 && denial.body.contains(">chronik acl allow"), "{}", denial.body);
        assert!(!denial.body.contains("active members") && !denial.body.contains('`'), "{}", denial.body);
    }
    assert!(denials[2].body.contains("needs Read on the group"), "{}", denials[2].body);
    for target in ["resource=\"hidden\"", "user target", "resource=\"other\""] {
        assert!(node.expect_log(target).contains("User:writer"), "{target}");
    }
}
