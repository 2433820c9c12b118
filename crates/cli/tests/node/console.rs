//! The web console, as used by a browser without JavaScript.

mod cluster;
mod export;
mod formats;
mod manage;
mod proxy;
mod records;
mod settings;

use crate::cluster::{three_nodes_with, wait_for_status};
use crate::common::{HttpResponse, Node, stderr, stdout};

fn send(node: &Node, method: &str, path: &str, headers: &str, body: &str) -> HttpResponse {
    node.send(method, path, &format!("Accept: text/html\r\n{headers}"), body)
}

fn get(node: &Node, path: &str) -> HttpResponse {
    send(node, "GET", path, "", "")
}

fn post(node: &Node, path: &str, headers: &str, form: &str) -> HttpResponse {
    let headers = format!("Content-Type: application/x-www-form-urlencoded\r\n{headers}");
    send(node, "POST", path, &headers, form)
}

#[test]
fn a_browser_sees_and_changes_topics_records_and_groups() {
    let node = Node::start(&["--ephemeral"]);
    let first = get(&node, "/");
    assert_eq!((first.status, first.header("location")), (303, "/console"));
    assert!(node.http("GET", "/").contains("application/json"));

    let made =
        post(&node, "/console/topics", "", "name=orders&partitions=2&configs=retention.ms%3D1000000%0D%0A");
    assert_eq!((made.status, made.header("location")), (303, "/console/topics/orders"), "{}", made.body);
    let topic = get(&node, "/console/topics/orders").body;
    assert!(topic.contains("<code>1000000</code>"), "{topic}");
    let again = post(&node, "/console/topics", "", "name=orders");
    assert_eq!(again.status, 409);
    assert!(
        again.body.contains("Request rejected") && again.body.contains("TOPIC_ALREADY_EXISTS"),
        "{}",
        again.body
    );

    assert!(again.body.contains("name=\"name\" value=\"orders\""), "{}", again.body);
    let user = post(&node, "/console/access/users", "", "name=&password=not-to-be-shown");
    assert!(user.body.contains("type=\"password\"") && !user.body.contains("not-to-be"), "{}", user.body);

    // Record contents are HTML-escaped.
    let value = "value=%3Cscript%3Ealert(1)%3C%2Fscript%3E&key=k%261&headers=a%3Db";
    assert_eq!(post(&node, "/console/topics/orders/records", "", value).status, 303);
    let records = get(&node, "/console/topics/orders/records").body;
    assert!(records.contains("&lt;script&gt;alert(1)") && !records.contains("<script>alert"), "{records}");
    assert!(records.contains("k&amp;1") && records.contains("1 record<"), "{records}");
    let none = get(&node, "/console/topics/orders/records?text=nothing+like+it").body;
    assert!(none.contains(">0 matches<") && none.contains("Searched all 1 offset"), "{none}");

    let consumed =
        node.admin(&["group", "reset-offsets", "billing", "--topic", "orders", "--to-latest", "--execute"]);
    assert!(consumed.status.success(), "{}", stderr(&consumed));
    let preview = get(&node, "/console/groups/billing?to=earliest&value=&topic=").body;
    assert!(preview.contains(">Reset offsets</button>"), "{preview}");
    assert_eq!(
        post(&node, "/console/groups/billing/offsets", "", "to=earliest&value=&topic=orders").status,
        303
    );
    assert!(get(&node, "/console/groups").body.contains("billing"));
    let group = get(&node, "/console/groups/billing").body;
    assert!(group.contains("<dt>Lag</dt><dd>1</dd>"), "{group}");

    assert_eq!(post(&node, "/console/topics/orders/empty", "", "name=other").status, 400);
    assert_eq!(post(&node, "/console/topics/orders/empty", "", "name=orders").status, 303);
    assert!(get(&node, "/console/topics/orders/records").body.contains("0 records<"));
    assert_eq!(post(&node, "/console/topics/orders/delete", "", "name=other").status, 400);
    assert_eq!(post(&node, "/console/topics/orders/delete", "", "name=orders").status, 303);
    assert_eq!(get(&node, "/console/topics/orders").status, 404);
    for page in ["/console", "/console/topics", "/console/links", "/console/nodes"] {
        let response = get(&node, page);
        assert_eq!(response.status, 200, "{page}");
        assert!(response.header("content-security-policy").starts_with("default-src 'none'"));
        assert!(response.body.len() < 150_000);
    }
}

/// Returns the target of the link that contains `text`.
fn link(page: &str, text: &str) -> String {
    let (before, _) = page.split_once(text).unwrap_or_else(|| panic!("no {text:?} in {page}"));
    let (_, link) = before.rsplit_once("href=\"").unwrap();
    link.split('"').next().unwrap().replace("&amp;", "&")
}

#[test]
fn records_are_downloaded_and_sent_again() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin(&["topic", "create", "orders"]).status.success());
    let write = |form: &str| post(&node, "/console/topics/orders/records", "", form).status;
    assert_eq!(write("key=k&value=%3D1%2B1&headers=a%3Db"), 303);
    assert_eq!(write("key=00ff&value=&null=1&as=hex"), 303);
    assert_eq!(write("value=no+digits&as=hex"), 400);
    let page = get(&node, "/console/topics/orders/records").body;

    let csv = get(&node, &link(&page, ">CSV<"));
    assert_eq!(csv.header("content-disposition"), "attachment; filename=\"orders.csv\"");
    assert!(csv.body.contains(",\"k\",\"'=1+1\",") && csv.body.contains(",\"0x00ff\",\"\","), "{}", csv.body);
    let lines = get(&node, &link(&page, ">JSON lines<")).body;
    let printed = node.admin(&["consume", "orders", "--json"]);
    assert_eq!(lines, stdout(&printed));

    let record = get(&node, "/console/topics/orders/records/0/1").body;
    let again = get(&node, &link(&record, ">Edit and send again<")).body;
    assert!(again.contains("\n00ff</textarea>") && again.contains("checked"), "{again}");
    assert!(get(&node, "/console/topics/orders/records").body.contains("2 records<"));
    assert_eq!(get(&node, "/console/topics/orders/records/file?form=csv&records=0:7").status, 400);
}

#[test]
fn long_lists_are_paginated() {
    let node = Node::start(&["--ephemeral"]);
    let names: Vec<String> = (0..201).map(|at| format!("topic-{at:03}")).collect();
    let create: Vec<&str> = ["topic", "create"].into_iter().chain(names.iter().map(String::as_str)).collect();
    assert!(node.admin(&create).status.success());
    let page = get(&node, "/console/topics").body;
    assert!(page.contains(">topic-199<") && !page.contains(">topic-200<"), "{page}");
    let next = get(&node, &format!("/console/topics{}", link(&page, ">Next<"))).body;
    assert!(next.contains(">topic-200<") && !next.contains(">topic-199<"), "{next}");
    let found = get(&node, "/console/topics?find=C-20").body;
    assert!(
        found.contains(">topic-200<") && found.contains(">topic-020<") == found.contains("c-20<"),
        "{found}"
    );
    assert!(get(&node, "/console/topics?find=none").body.contains("No topics match none."));
}

#[test]
fn replicas_are_reassigned_after_a_preview() {
    let directory = tempfile::TempDir::new().unwrap();
    let nodes = three_nodes_with(&directory, |_| Vec::new());
    let node = &nodes[0];
    wait_for_status(node, "three nodes", |status| {
        status["brokers"]
            .as_array()
            .is_some_and(|brokers| brokers.iter().filter(|one| one["fenced"] == false).count() == 3)
    });
    assert!(node.admin(&["topic", "create", "orders", "--replication-factor", "2"]).status.success());
    let move_it = "plan=topic&topic=orders&onto=1&onto=2&onto=3&replicas=3";
    let preview = get(node, &format!("/console/moves?{move_it}")).body;
    assert!(preview.contains("1 partition to reassign, 1 replica to copy"), "{preview}");
    assert!(
        preview.contains("chronik topic reassign orders --to-nodes 1,2,3 --replication-factor 3"),
        "{preview}"
    );
    assert_eq!(post(node, "/console/moves", "", move_it).status, 303);
    wait_for_status(node, "no reassignments", |status| status["totals"]["reassigning"] == 0);
    assert!(
        get(node, &format!("/console/moves?{move_it}")).body.contains("No partitions need to be reassigned")
    );
    let full = get(node, "/console/moves?plan=drain&node=3").body;
    assert!(full.contains("needs 3 replicas, but only 2 nodes are available"), "{full}");
    assert!(get(node, "/console/moves?plan=drain&node=7").body.contains("node 7 does not exist"));
    assert_eq!(get(node, "/console/moves?plan=fly").status, 400);
    assert_eq!(post(node, "/console/moves/stop", "", "").status, 303);
}

#[test]
fn cross_origin_and_disabled_writes_are_rejected() {
    let node = Node::start(&["--ephemeral"]);
    let rejected = post(&node, "/console/topics", "Origin: http://evil.example\r\n", "name=orders");
    assert_eq!(rejected.status, 403);
    let own = format!("Origin: http://{}\r\n", node.bootstrap);
    assert_eq!(post(&node, "/console/topics", &own, "name=orders").status, 303);
    let node = Node::start(&["--ephemeral", "--http-writes", "off"]);
    assert_eq!(post(&node, "/console/topics", "", "name=orders").status, 403);
    assert!(!get(&node, "/console/topics").body.contains("New topic"));
}

#[test]
fn a_user_sees_only_authorized_resources() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "admin-secret").unwrap();
    let password = password.to_str().unwrap();
    let node = Node::start(&["--ephemeral", "--security", "required", "--admin-password-file", password]);
    let administer = |args: &[&str]| {
        let ran = node.admin(&[args, &["--user", "admin", "--user-password-file", password]].concat());
        assert!(ran.status.success(), "{}", stderr(&ran));
    };
    for topic in ["orders", "wages"] {
        administer(&["topic", "create", topic]);
    }
    let alice = folder.path().join("alice");
    std::fs::write(&alice, "alice-secret").unwrap();
    administer(&["user", "create", "alice", "--password-file", alice.to_str().unwrap()]);
    administer(&["acl", "allow", "User:alice", "read", "--topic", "orders"]);

    let redirected = get(&node, "/console/topics?a=b");
    assert_eq!(
        (redirected.status, redirected.header("location")),
        (303, "/console/sign-in?next=%2Fconsole%2Ftopics%3Fa%3Db")
    );
    assert_eq!(get(&node, "/console/sign-in").status, 200);
    let wrong = post(&node, "/console/sign-in", "", "user=alice&password=wrong");
    assert_eq!((wrong.status, wrong.header("set-cookie")), (401, ""));
    let entered =
        post(&node, "/console/sign-in", "", "user=alice&password=alice-secret&next=%2Fconsole%2Ftopics");
    assert_eq!((entered.status, entered.header("location")), (303, "/console/topics"), "{}", entered.body);
    let cookie = entered.header("set-cookie");
    assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
    let cookie = format!("Cookie: other=1; {}\r\n", cookie.split(';').next().unwrap());
    let with_cookie = |path| send(&node, "GET", path, &cookie, "");

    let topics = with_cookie("/console/topics").body;
    assert!(
        topics.contains("orders") && !topics.contains("wages") && !topics.contains("New topic"),
        "{topics}"
    );
    assert!(topics.contains("alice") && topics.contains("Sign out"), "{topics}");
    let topic = with_cookie("/console/topics/orders").body;
    assert!(!topic.contains("Delete the topic") && !topic.contains("Empty the topic"), "{topic}");
    assert!(!with_cookie("/console/schemas").body.contains("New schema"));
    let theirs = "subject=orders-value&type=AVRO&schema=%22string%22";
    assert_eq!(post(&node, "/console/new-schema", &cookie, theirs).status, 403);
    assert_eq!(post(&node, "/console/schemas/orders-value/compatibility", &cookie, "level=NONE").status, 403);
    let denied = post(&node, "/console/new-schema/check", &cookie, theirs).body;
    assert!(denied.contains("is not authorized to Write") && !denied.contains(">Register<"), "{denied}");
    assert!(matches!(with_cookie("/console/topics/wages").status, 403 | 404));
    assert_eq!(post(&node, "/console/topics/orders/delete", &cookie, "name=orders").status, 403);
    let overview = with_cookie("/console").body;
    assert!(overview.contains("/console/topics/orders/records") && !overview.contains("wages"), "{overview}");
    assert!(!overview.contains("Partitions") && with_cookie("/console/nodes/1").status == 403, "{overview}");
    assert!(!overview.contains("/console/links") && with_cookie("/console/links").status == 403);
    assert_eq!(post(&node, "/console/links/old/pause", &cookie, "").status, 403);

    assert_eq!(post(&node, "/console/sign-out", &cookie, "").status, 303);
    assert_eq!(with_cookie("/console/topics").status, 303);
}

#[test]
fn an_administrator_manages_users_acls_and_quotas() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "admin-secret").unwrap();
    let flags =
        ["--ephemeral", "--security", "required", "--admin-password-file", password.to_str().unwrap()];
    let node = Node::start(&flags);
    let log_in = |user: &str, password: &str| {
        let entered = post(&node, "/console/sign-in", "", &format!("user={user}&password={password}"));
        format!("Cookie: {}\r\n", entered.header("set-cookie").split(';').next().unwrap())
    };
    let admin = log_in("admin", "admin-secret");
    let change = |path: &str, form: &str| post(&node, path, &admin, form).status;
    assert_eq!(change("/console/access/users", "name=bob&password=bob-secret"), 303);
    let rule = "principal=User%3Abob&permission=allow&operation=Read&kind=topic&resource=orders*";
    assert_eq!(change("/console/access/rules", rule), 303);
    assert_eq!(change("/console/access/rules", &rule.replace("Read", "Fly")), 400);
    let page = send(&node, "GET", "/console/access", &admin, "").body;
    assert!(
        page.contains("User:bob") && page.contains("Topic:orders*") && page.contains("SCRAM-SHA-512"),
        "{page}"
    );

    assert_eq!(change("/console/access/quotas", "user=bob&limit=producer_byte_rate&value=1048576"), 303);
    assert_eq!(change("/console/access/quotas", "client=*&limit=request_percentage&value=50"), 303);
    assert_eq!(change("/console/access/quotas", "limit=request_percentage&value=50"), 400);
    assert_eq!(change("/console/access/quotas", "ip=x&limit=connection_creation_rate&value=50"), 400);
    let page = send(&node, "GET", "/console/access", &admin, "").body;
    assert!(
        page.contains("User bob") && page.contains(">1 MiB<") && page.contains("Client id (default)"),
        "{page}"
    );
    assert_eq!(change("/console/access/quotas", "user=bob&limit=producer_byte_rate"), 303);
    let page = send(&node, "GET", "/console/access", &admin, "").body;
    assert!(!page.contains("User bob"), "{page}");

    let bob = log_in("bob", "bob-secret");
    let theirs = send(&node, "GET", "/console/access", &bob, "").body;
    assert!(
        theirs.contains("You are not authorized to view users") && !theirs.contains("New ACL"),
        "{theirs}"
    );
    assert_eq!(post(&node, "/console/access/users", &bob, "name=eve&password=x").status, 403);

    let status = |session: &str| send(&node, "GET", "/console/access", session, "").status;
    assert_eq!(change("/console/access/users", "name=bob&password=another"), 303);
    assert_eq!(status(&bob), 303, "a password change ends the session");
    let bob = log_in("bob", "another");
    assert_eq!(status(&bob), 200);

    let one = "principal=User%3Abob&permission=3&operation=Read&kind=2&pattern=4&resource=orders&host=*";
    assert_eq!(change("/console/access/rules/delete", one), 303);
    assert_eq!(change("/console/access/users/delete", "name=bob"), 303);
    assert_eq!(status(&bob), 303, "deleting the user ends the session");
    let page = send(&node, "GET", "/console/access", &admin, "").body;
    assert!(!page.contains("User:bob") && page.contains("There are no ACLs"), "{page}");
    assert!(
        send(&node, "GET", "/console/transactions", &admin, "").body.contains("No transactions are open")
    );
}

#[test]
fn schemas_are_shown_and_values_decoded_by_them() {
    let node = Node::start(&["--ephemeral"]);
    let register = |schema: &str| {
        let body = serde_json::json!({ "schema": schema }).to_string();
        let response = send(
            &node,
            "POST",
            "/subjects/orders-value/versions",
            "Content-Type: application/json\r\n",
            &body,
        );
        assert_eq!(response.status, 200, "{}", response.body);
        let id = serde_json::from_str::<serde_json::Value>(&response.body).unwrap()["id"].as_u64().unwrap();
        u32::try_from(id).unwrap()
    };
    let field = r#"{"name":"amount","type":"long"}"#;
    let id = register(&format!(r#"{{"type":"record","name":"Order","fields":[{field}]}}"#));
    let more = r#"{"name":"note","type":"string","default":""}"#;
    register(&format!(r#"{{"type":"record","name":"Order","fields":[{field},{more}]}}"#));
    let list = get(&node, "/console/schemas").body;
    assert!(list.contains("orders-value") && list.contains("AVRO"), "{list}");
    let subject = get(&node, "/console/schemas/orders-value").body;
    assert!(subject.contains("<ins>+ ") && subject.contains("&quot;note&quot;"), "{subject}");
    assert_eq!(get(&node, "/console/schemas/none").status, 404);

    // Amounts of 21 and 22 in Avro, prefixed with their schema id.
    let of = |amount: u8| [&[0][..], &id.to_be_bytes(), &[2 * amount]].concat();
    assert!(node.admin(&["topic", "create", "orders"]).status.success());
    let line = [&of(21)[..], b"|", &of(22), b"\n"].concat();
    let sent = node.admin_with_input(&["produce", "orders", "--raw", "--key-separator", "|"], line);
    assert!(sent.status.success(), "{}", stderr(&sent));
    let records = get(&node, "/console/topics/orders/records").body;
    for (part, amount) in [("Key", 21), ("Value", 22)] {
        assert!(records.contains(&format!("{{&quot;amount&quot;:{amount}}}")), "{records}");
        let record = get(&node, "/console/topics/orders/records/0/0").body;
        assert!(record.contains(&format!("{part}, decoded with schema {id}<")), "{record}");
    }
    let lines = get(&node, &link(&records, ">JSON lines<")).body;
    assert_eq!(lines, stdout(&node.admin(&["consume", "orders", "--schema", "--json"])));
}

#[test]
fn a_schema_is_registered_after_a_compatibility_check() {
    let mut node = Node::start(&["--ephemeral", "--log-level", "info"]);
    assert!(get(&node, "/console/schemas").body.contains("New schema"));
    let form = |fields: &str| {
        let schema = format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#);
        let encoded: String = schema.bytes().map(|byte| format!("%{byte:02x}")).collect();
        format!("subject=orders-value&type=AVRO&schema={encoded}")
    };
    let amount = r#"{"name":"amount","type":"long"}"#;
    let check = |fields: &str| post(&node, "/console/new-schema/check", "", &form(fields)).body;
    let looked = check(amount);
    assert!(
        looked.contains("would be version 1 of orders-value") && looked.contains(">Register<"),
        "{looked}"
    );
    assert!(node.http("GET", "/subjects").ends_with("\r\n\r\n[]"), "a check registers nothing");
    let made = post(&node, "/console/new-schema", "", &form(amount));
    assert_eq!(
        (made.status, made.header("location")),
        (303, "/console/schemas/orders-value"),
        "{}",
        made.body
    );

    assert!(check(amount).contains("already registered as version 1 of orders-value"));
    let note = format!(r#"{amount},{{"name":"note","type":"string"}}"#);
    let misfit = check(&note);
    assert!(misfit.contains("is incompatible with version 1 (compatibility BACKWARD)"), "{misfit}");
    assert!(misfit.contains("<li>The field 'note'"), "{misfit}");
    assert!(!misfit.contains(">Register<") && misfit.contains("&quot;note&quot;"), "{misfit}");
    assert_eq!(post(&node, "/console/new-schema", "", &form(&note)).status, 409);
    assert!(check("nothing").contains("Invalid schema"));
    let with_default = format!(r#"{amount},{{"name":"note","type":"string","default":""}}"#);
    assert!(check(&with_default).contains("<ins>+ "));
    let again = get(&node, "/console/new-schema?subject=orders-value").body;
    assert!(again.contains("&quot;amount&quot;"), "{again}");
    node.expect_log("registered schema 1 as version 1 of orders-value");
}
