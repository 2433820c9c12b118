//! Search on every surface: its authorization, and text within words.

use serde_json::json;

use super::limits::{Secured, basic, wait_until};
use crate::common::{Node, stderr, stdout};

#[test]
fn read_on_a_topic_suffices_for_every_legal_name() {
    let secured = Secured::start(&["--ephemeral"]);
    let names = ["other", "_own", "__own", "-own", ".dot", "_all", "_search", "_cluster"];
    for name in names {
        let topic = json!({ "name": name, "partitions": 1, "settings": { "search.enabled": "true" } });
        assert_eq!(secured.post("admin", "/v1/topics", &topic).status, 200);
        let records = json!({ "records": [{ "key": "k", "value": "payload" }] });
        assert_eq!(secured.post("admin", &format!("/v1/topics/{name}/records"), &records).status, 200);
    }
    let several = |path: &str, headers: &[&str]| {
        let body = String::from_iter(headers.iter().map(|header| format!("{header}\n{{}}\n")));
        secured.node.send("POST", path, &basic("alice"), &body)
    };
    for name in &names[1..] {
        wait_until(|| secured.get("admin", &format!("/v1/search/{name}")).json()["count"] == 1);
        let index = name.replace("_all", "_all,");
        let check = |status: u16| {
            let paths = [
                format!("/v1/topics/{name}/partitions/0/records"),
                format!("/v1/topics/{name}/keys/k"),
                format!("/v1/search/{name}"),
                format!("/v1/es/{index}/_search"),
                format!("/console/topics/{name}/records?key=k"),
                format!("/console/topics/{name}/records/file?form=value&records=0:0"),
            ];
            let searches = [
                several(&format!("/v1/es/{index}/_msearch"), &["{}"]),
                several("/v1/es/_msearch", &[&json!({ "index": index }).to_string()]),
            ];
            for (at, response) in
                paths.iter().map(|path| secured.get("alice", path)).chain(searches).enumerate()
            {
                assert_eq!(
                    (response.status, response.body.contains("payload")),
                    (status, status == 200),
                    "{name}, route {at}"
                );
            }
        };
        check(403);
        secured.admin(&["acl", "allow", "User:alice", "read", &format!("--topic={name}")]);
        check(200);
    }
    for index in ["other", "_all", "*", "_own,other", "_own,o*", "-own,other"] {
        assert_eq!(secured.get("alice", &format!("/v1/es/{index}/_search")).status, 403, "{index}");
        let response = several("/v1/es/_own/_msearch", &["{}", &json!({ "index": index }).to_string()]);
        assert_eq!(
            (response.status, response.body.contains("other")),
            (403, index.contains("other")),
            "{index}"
        );
    }
    assert_eq!(several("/v1/es/_msearch", &[""]).status, 403);
}

#[test]
fn an_empty_result_suggests_the_scan_that_finds_text_within_words() {
    let node = Node::start(&["--ephemeral"]);
    assert!(node.admin(&["topic", "create", "logs", "--search"]).status.success());
    let (latin, chinese) = ("SocketTimeoutException", "订单支付失败请重试");
    assert!(node.admin_with_input(&["produce", "logs"], format!("{latin}\n{chinese}\n")).status.success());
    let get = |path: &str| node.send("GET", path, "", "");
    wait_until(|| get("/v1/search/logs").json()["count"] == 2);

    let empty = node.admin(&["search", "logs", "Timeout"]);
    assert!(empty.status.success() && stdout(&empty).is_empty() && stderr(&empty).contains("'*Timeout*'"));
    assert_eq!(stdout(&node.admin(&["search", "logs", "*Timeout*", "--since", "1y"])).trim(), latin);
    assert_eq!(stdout(&node.admin(&["search", "logs", "失败", "--since", "now-6mo"])).trim(), chinese);
    for (path, hint) in [
        ("/v1/search/logs", r#""suggestion":"*Timeout*""#),
        ("/v1/es/logs/_search", "*text*"),
        ("/console/topics/logs/records", ">*Timeout*</a>."),
    ] {
        let body = |query: &str| get(&format!("{path}?q={query}")).body;
        assert!(body("Timeout").contains(hint) && !body("Timeout").contains(latin), "{path}");
        assert!(body("*Timeout*").contains(latin) && !body(latin).contains("whole words"), "{path}");
        assert!(body("%E5%A4%B1%E8%B4%A5").contains(chinese), "{path}");
        assert!(body("%22Timeout%22").contains(hint), "{path}");
    }
    for (typed, suggested) in [
        (r#""*Timeout*""#, Some("*Timeout*")),
        (r#"msg:"tion at db:5 (\"x\")"^2"#, Some(r#"msg:*tion\ at\ db\:5\ \(\"x\"\)*^2"#)),
        (r#"a"b""c" -"d e""#, Some(r#"*a* *b* *c* -"d e""#)),
        (r#""b c"~1 "成功" id:"42""#, None),
    ] {
        let query = String::from_iter(typed.bytes().map(|byte| format!("%{byte:02X}")));
        let found = get(&format!("/v1/search/logs?q={query}")).json();
        assert_eq!((found["count"].as_u64(), found["suggestion"].as_str()), (Some(0), suggested), "{found}");
    }
}
