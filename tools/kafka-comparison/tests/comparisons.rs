//! A comparison that cannot run must fail, instead of reporting no differences.

use std::process::Command;

#[test]
fn an_invalid_address_is_a_failure() {
    let programs: [(&str, &[&str]); 2] = [
        (env!("CARGO_BIN_EXE_chronik-acl-compare"), &["--password", "unused"]),
        (env!("CARGO_BIN_EXE_chronik-response-compare"), &[]),
    ];
    for (program, arguments) in programs {
        let output =
            Command::new(program).args(["--kafka", "", "--chronik", ""]).args(arguments).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{error}");
        assert!(error.contains("connecting to"), "{error}");
    }
}
