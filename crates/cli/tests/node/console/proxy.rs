//! The console under a path prefix. The browser suite crawls its pages through a proxy.

use super::{get, link, post, send};
use crate::common::Node;

const STRIPPED: &str = "X-Forwarded-Prefix: /tools/a\r\n";

#[test]
fn the_prefix_comes_from_the_path_or_from_the_proxy() {
    let node = Node::start(&["--ephemeral", "--http-path-prefix", "/kafka"]);
    for (sent, headers, prefix) in [
        ("", "", ""),
        ("/kafka", "", "/kafka"),
        ("/kafka", "X-Forwarded-Prefix: /kafka/\r\n", "/kafka"),
        ("", STRIPPED, "/tools/a"),
    ] {
        let get = |path| send(&node, "GET", &format!("{sent}{path}"), headers, "");
        assert_eq!(get("/").header("location"), format!("{prefix}/console"));
        for page in ["/console/groups/a%2Fb/configs", "/console/none"] {
            assert_eq!(link(&get(page).body, ">Chronik<"), format!("{prefix}/console"), "{page}");
        }
        let opened = get("/console/group-configs?group=%2Fconsole");
        assert_eq!(opened.header("location"), format!("{prefix}/console/groups/%2Fconsole/configs"));
        let base = format!("http://{}{prefix}", node.bootstrap);
        assert!(get("/v3/clusters").body.contains(&format!("{base}/v3/clusters/")));
        let json = format!("Content-Type: application/vnd.kafka.v2+json\r\n{headers}");
        let consumer = node.send("POST", &format!("{sent}/consumers/g"), &json, "{}").body;
        assert!(consumer.contains(&format!("{base}/consumers/g/")), "{consumer}");
    }
    assert_eq!(get(&node, "/kafka").header("location"), "/kafka/console");
    // The header never changes which route is served.
    assert_eq!(send(&node, "GET", "/tools/a/console", STRIPPED, "").status, 404);
}

#[test]
fn an_invalid_prefix_is_rejected_before_a_change() {
    let node = Node::start(&["--ephemeral"]);
    let invalid = "X-Forwarded-Prefix: /a\"><b>\r\n";
    let rejected = post(&node, "/console/topics", invalid, "name=orders");
    assert_eq!(rejected.status, 400);
    assert!(
        rejected.body.contains("X-Forwarded-Prefix") && !rejected.body.contains("<b>"),
        "{}",
        rejected.body
    );
    assert_eq!(get(&node, "/console/topics/orders").status, 404);
    assert_eq!(send(&node, "GET", "/v3/clusters", invalid, "").status, 200);
}

#[test]
fn a_session_stays_under_the_prefix() {
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "admin-secret").unwrap();
    let password = password.to_str().unwrap();
    let node = Node::start(&["--ephemeral", "--security", "required", "--admin-password-file", password]);
    let redirected = send(&node, "GET", "/console/topics", STRIPPED, "");
    assert_eq!(redirected.header("location"), "/tools/a/console/sign-in?next=%2Fconsole%2Ftopics");
    let https = format!("{STRIPPED}X-Forwarded-Proto: https\r\n");
    let entered =
        post(&node, "/console/sign-in", &https, "user=admin&password=admin-secret&next=/console/topics");
    assert_eq!(entered.header("location"), "/tools/a/console/topics");
    assert!(entered.header("set-cookie").ends_with("; Path=/tools/a; HttpOnly; SameSite=Strict; Secure"));
    let left = post(&node, "/console/sign-out", STRIPPED, "");
    assert_eq!(left.header("location"), "/tools/a/console/sign-in");
    assert!(left.header("set-cookie").ends_with("=; Path=/tools/a; HttpOnly; SameSite=Strict; Max-Age=0"));
}
