//! Invalid requests.

use std::io::{Read, Write};

use chronik_node_launcher::free_address;
use chronik_status::MirrorTopicState;
use serde_json::json;

use super::{Clusters, assert_contains};

const JSON: &str = "Content-Type: application/json\r\n";

#[test]
fn mistakes_have_a_status_and_a_remedy() {
    let clusters = Clusters::new().linked();
    let (target, node) = (&clusters.target, &clusters.target.nodes[&1]);
    let create = |name: &str, from: String| {
        let settings = json!({"bootstrap_servers": from, "topics": ["*"]});
        json!({"name": name, "settings": settings})
    };
    for (path, body, status, code) in [
        ("", create("old", clusters.source.address(1)), 409, "link_conflict"),
        ("", create("closed", free_address().unwrap()), 502, "source_failed"),
        ("", create("itself", target.address(1)), 400, "invalid_link_request"),
        ("/other/sync", json!({}), 404, "unknown_link_or_topic"),
        ("/old/failover", json!({}), 400, "invalid_link_request"),
        ("/old/failover", json!({"topics": ["orders", "typo"]}), 404, "unknown_link_or_topic"),
        ("/old/failover", json!({"topics": ["orders"], "dry_run": true}), 400, "bad_body"),
        ("/old/failover?dry_run=true", json!({"topics": ["orders"]}), 400, "bad_parameter"),
    ] {
        let response = node.send("POST", &format!("/v1/links{path}"), JSON, &body.to_string());
        assert_eq!(
            (response.status, response.json()["code"].as_str()),
            (status, Some(code)),
            "{path} {body}"
        );
    }
    assert_eq!(clusters.orders().state, MirrorTopicState::Mirroring);
    assert_contains(&target.fails("link status other --wait"), "chronik link list");
    assert_contains(&target.fails("link alter old"), "nothing to change");

    let (mut stream, mut status_line) = (node.connect(), [0; 12]);
    write!(stream, "POST /v1/links HTTP/1.1\r\nHost: localhost\r\n{JSON}Content-Length: 3000000\r\n\r\n")
        .unwrap();
    stream.read_exact(&mut status_line).unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 413");
}

#[test]
fn file_properties_are_rejected_and_errors_quote_no_credentials() {
    let Clusters { source, target } = &Clusters::new().linked();
    let (node, address) = (&target.nodes[&1], source.address(1));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "marked-secret").unwrap();
    let path = file.path().display().to_string();
    let token_file = json!({
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.token.endpoint.url": format!("file://{path}"),
    });
    for (field, value, expected) in [
        (
            "properties",
            json!({"security.protocol": "SSL", "ssl.truststore.location": path}),
            "reads no files",
        ),
        ("properties", token_file, "reads no files"),
        ("properties", json!({"sasl.password": format!("${{file:{path}:key}}")}), "config providers"),
        ("properties", json!({"sasl.login.class": "marked-secret"}), "Java classes"),
        ("properties", json!({"security.protocol": "marked-secret"}), "SASL_SSL"),
        ("properties", json!({"marked-secret": 1}), "strings as the values"),
        ("sasl.password=marked-secret", json!(""), "expected one of"),
        ("topics", json!("marked-secret"), "expected a sequence"),
        ("bootstrap_servers", json!(format!("user:marked-secret@{address}")), "HOST:PORT"),
    ] {
        let mut settings = json!({"bootstrap_servers": address, "topics": ["*"]});
        settings[field] = value;
        let create = json!({"name": "new", "settings": settings});
        for (method, route, body) in [("POST", "/v1/links", create), ("PATCH", "/v1/links/old", settings)] {
            let response = node.send(method, route, JSON, &body.to_string());
            assert_eq!(response.status, 400, "{body}: {}", response.body);
            assert_contains(&response.body, expected);
            assert!(!response.body.to_lowercase().contains("marked-secret"), "{}", response.body);
        }
    }
    assert_eq!(node.log_lines().into_iter().find(|line| line.contains("marked-secret")), None);
}
