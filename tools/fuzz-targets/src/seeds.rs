//! The seed corpus: every kind of batch, a request and a response of every API, every kind of edit to the log's files,
//! and the authentication mechanisms.

use bytes::Bytes;
use chronik_protocol::{Encode, Request, RequestHeader, Writer};
use chronik_records::{
    BatchBuilder, BatchOptions, BuildError, Compression, FilterOptions, FilteredBatch, filter_batch,
};

/// An input: its target, its name, its bytes.
pub type Seed = (&'static str, String, Vec<u8>);

/// Returns all seeds.
pub fn seeds() -> Vec<Seed> {
    let mut seeds = Vec::new();
    batches(&mut seeds).expect("batches of a few small records");
    macro_rules! frames {
        ($($module:ident $name:ident $response:ident;)*) => {
            $(frames::<chronik_protocol::messages::$module::$name>(&mut seeds);)*
        };
    }
    chronik_protocol::with_each_api!(frames);
    recoveries(&mut seeds);
    queries(&mut seeds);
    authentication(&mut seeds);
    names(&mut seeds);
    greetings(&mut seeds);
    schemas(&mut seeds);
    source_responses(&mut seeds);
    seeds
}

/// Adds fetches, and responses with one item whose remaining fields are zero.
fn source_responses(seeds: &mut Vec<Seed>) {
    let starts: [(&str, &[u8]); 11] = [
        ("fetch-by-name", b"\0\x0a"),
        ("fetch-by-id", b"\0\x11\0\0\0\0\0\0\0\x01"),
        ("fetch-truncated", b"\0\x0c\0\0\0\0\x01\x0a"),
        ("fetch-old-format", b"\0\x0a\0\x01\0\x10\x01\x01"),
        ("metadata", b"\x01\x07\0\0\0\0\0\0\0\x01\0\0\0\0\0\x01b\0\0\0\x01\0\0\0\x01c\0\0\0\0\0\0\0\x01\0\0\0\x01t\0\0\0\0\x01"),
        ("offsets", b"\x02\x04\0\0\0\0\0\0\0\x01\0\x01t\0\0\0\x01"),
        ("epochs", b"\x03\x02\0\0\0\0\0\0\0\x01\0\x01t\0\0\0\x01"),
        ("configs", b"\x05\x02\0\0\0\0\0\0\0\x01\0\0\0\0\x02\0\x01t\0\0\0\x01"),
        ("group", b"\x08\x02\0\0\0\0\0\0\0\x01\0\0\0\x01g\0\0\0\x08consumer\0\0\0\0\0\x01"),
        ("commits", b"\x0a\x05\0\0\0\0\0\0\0\x01\0\x01t\0\0\0\x01"),
        ("acls", b"\x0b\x01\0\0\0\0\0\0\0\0\0\0\0\x01\x02\0\x01t\x03\0\0\0\x01"),
    ];
    seeds.extend(starts.map(|(name, start)| ("source", name.to_owned(), [start, &[0; 32][..]].concat())));
}

/// Adds a schema of each type, with an older version, a referenced schema and a value.
fn schemas(seeds: &mut Vec<Seed>) {
    let avro = [
        r#"{"type":"record","name":"a.R","doc":"d","aliases":["S"],"fields":[{"name":"x","type":["null","R"],"default":null},
            {"name":"y","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2},"order":"ignore"},
            {"name":"z","type":{"type":"array","items":"other"}},{"name":"t","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#,
        r#"{"type":"record","name":"R","fields":[{"name":"y","type":"string"},{"name":"z","type":{"type":"map","values":"int"}}]}"#,
        r#"{"type":"enum","name":"other","symbols":["A","B"],"default":"A"}"#,
        "\0\x04\x01\x02\x02\x02\0\x08",
    ];
    let json = [
        r##"{"type":"object","required":["a"],"additionalProperties":{"$ref":"other"},"patternProperties":{"^x":{}},
            "properties":{"a":{"anyOf":[{"type":"string","maxLength":2},{"type":["null","integer"],"minimum":1.50}]},
            "b":{"type":"array","items":[{"$ref":"#"}],"additionalItems":false,"contains":{"const":1}}}}"##,
        r#"{"oneOf":[{"type":"object"},{"not":{"enum":[1,2]}}],"if":{"maxItems":1},"else":false}"#,
        r#"{"$schema":"https://json-schema.org/draft/2020-12/schema","prefixItems":[{"multipleOf":2}],"unevaluatedItems":false}"#,
        r#"{"a":"x","b":[{"a":2}],"c":[4]}"#,
    ];
    let protobuf = [
        "syntax = \"proto3\"; package p; import \"other\"; message M { string a = 1; repeated p.O b = 2; map<int32, M> c = 3; }",
        "syntax = \"proto3\"; package p; message M { oneof x { int64 a = 1; bytes b = 4; } reserved 3; enum E { Z = 0; } }",
        "syntax = \"proto3\"; package p; message O { double d = 1; }",
        "\0\x0a\x01a\x12\0",
    ];
    for (at, (name, parts)) in
        [("avro", avro), ("json", json), ("protobuf", protobuf)].into_iter().enumerate()
    {
        let parts = parts.map(str::as_bytes).join(&255);
        seeds.push(("schemas", name.to_owned(), [&[at as u8], &parts[..]].concat()));
    }
}

/// Adds client and server messages, claims, keys and properties files.
fn authentication(seeds: &mut Vec<Seed>) {
    let messages: [(&str, [u8; 2], &[u8]); 16] = [
        ("plain", [0, 0], b"alice\0alice\0pencil, =\""),
        ("scram", [0, 1], b"n,a=alice,n=alice,r=abc,tokenauth=true\xffc=biws,r=abcdef,p=AAAA"),
        ("scram-512", [0, 2], b"y,,n=al=2Cice,r=abc\xffc=eSws,r=abc,p=AAAA"),
        ("token", [0, 3], b"n,a=alice,\x01auth=Bearer TOKEN\x01a=b\x01\x01"),
        ("bad-token", [0, 3], b"n,,\x01auth=bearer a.b.c\x01\x01\xff\x01"),
        ("end", [1, 0], b""),
        ("server", [1, 1], b"r=NONCEabc,s=c2FsdA==,i=4096\xffv=AAAA"),
        ("refusal", [1, 2], b"r=NONCEabc,s=c2FsdA==,i=4096\xffe=other-error"),
        ("bad-end", [1, 3], b"{\"status\":\"invalid_token\"}\xff"),
        ("whole", [2, 1], b"\0\0\0al,=ice"),
        ("changed", [2, 2], b"\x01\x09\x01alice"),
        ("changed-proof", [2, 1], b"\x02\x50\x02alice"),
        ("plain-whole", [2, 0], b"\0\0\0alice"),
        ("gssapi", [0, 4], b"TP\xff\xffS\x01\0\0\0bob"),
        ("gssapi-server", [1, 4], b"P\xffS\x07\x01\0\0\xff"),
        ("gssapi-rules", [2, 4], b"a/b@C\xffRULE:[2:$1@$0](.*@C)s/(.)@.*/$1/g/L\xffDEFAULT"),
    ];
    for (name, choice, message) in messages {
        seeds.push(("sasl", name.to_owned(), [&choice, message].concat()));
    }
    let tokens: [(&str, [u8; 2], &str); 4] = [
        ("token", [0, 0], "eyJhbGciOiJFZERTQSIsImtpZCI6ImsifQ.e30.AAAA"),
        (
            "claims",
            [1, 7],
            r#"{"sub":"alice","iat":1,"nbf":1.5,"exp":1e11,"iss":"i","aud":["a"],"scope":"r s"}"#,
        ),
        ("few-claims", [1, 0], r#"{"sub":"alice","iat":1700000000,"exp":1700000100}"#),
        (
            "keys",
            [2, 0],
            r#"{"keys":[{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"},{"kty":"RSA","n":"AQAB","e":"AQAB","alg":"RS256"}]}"#,
        ),
    ];
    for (name, choice, text) in tokens {
        seeds.push(("bearer", name.to_owned(), [&choice, text.as_bytes()].concat()));
    }
    let properties = [
        ("user-first", "\0\x01\x05alicea \"b\\;"),
        ("password-first", "\0\0\x05alice username=\"b\""),
        (
            "java",
            "\x01security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required \\\n username='a' password=b;\n",
        ),
        ("librdkafka", "\x01security.protocol: ssl\nssl.ca.location=/a\\u0041\nssl.key.password=b\n"),
    ];
    for (name, text) in properties {
        seeds.push(("properties", name.to_owned(), text.as_bytes().to_vec()));
    }
}

fn names(seeds: &mut Vec<Seed>) {
    let names: [(&str, &[u8]); 5] = [
        ("plain", b"\x01\x00\x05alice\x01\x03Org"),
        ("odd", b"\x01\x00\x08 a,b=\0\\ \x81\x02#+\x05\x011\x04\x00"),
        ("rule", b"\x02CN=alice,O=Org\nRULE:^CN=(.*?),.*$/$1/U,DEFAULT"),
        ("empty-matches", b"\x02CN=alice\nRULE:.*/<$0>/L"),
        ("escapes", b"\x02CN=a\\, b,O=c\nRULE:^CN=((\\\\, *|\\w)+)(,.*|$)/$1\\/$2/"),
    ];
    for (name, input) in names {
        seeds.push(("names", name.to_owned(), input.to_vec()));
    }
}

/// Adds greetings with and without the start of a proof, and premature frames.
fn greetings(seeds: &mut Vec<Seed>) {
    let piece = |frame_type: u8, payload: &[u8]| {
        let length = u16::try_from(payload.len()).unwrap_or_default().to_be_bytes();
        [&[frame_type], &length[..], payload].concat()
    };
    // Three ids, the node id, its state and its version; then the expected node and the connection attempt number.
    let greeting = [&[1; 48][..], &[0, 0, 0, 2, 1, 1, b'1'], &[0, 0, 0, 1], &[0; 8]].concat();
    let opening = b"n,,n=node 2 to node 1,r=abc";
    let claim = [&greeting[..], &[1, 1, 0, 27], opening].concat();
    let proof = [&[1, 0, 24], &b"c=biws,r=abcdef,p=AAAAAA"[..]].concat();
    let inputs = [
        ("plain", piece(1, &greeting)),
        ("claim", piece(1, &claim)),
        ("proof", [piece(1, &claim), piece(8, &proof)].concat()),
        ("early-call", piece(4, b"call")),
        ("early-proof", piece(8, &proof)),
    ];
    for (name, input) in inputs {
        seeds.push(("greeting", name.to_owned(), input));
    }
}

fn queries(seeds: &mut Vec<Seed>) {
    let plain = [
        ("words", "level:error AND user.id:42"),
        ("phrase", "\"reset by peer\"~2 OR plain"),
        ("ranges", "took:>1 user.id:[-7 TO 42} timestamp:[now-1h TO now] offset:>=0"),
        ("fuzzy", "eror~1 lev* NOT ok:true -tags:a^2"),
        ("fields", "headers.trace:key-1 key:key-* user:* value.level:info \\(a (level:(a OR b))"),
        ("times", "at:2026-11-25 at:<2026-11-25T12:00:00Z"),
    ];
    for (name, query) in plain {
        seeds.push(("query", name.to_owned(), query.as_bytes().to_vec()));
    }
    let bodies = [
        (
            "bool",
            r#"{"query":{"bool":{"must":[{"match":{"level":"error"}}],"filter":{"range":{"took":{"gte":1}}},"must_not":{"term":{"ok":true}}}},"size":5}"#,
        ),
        (
            "terms",
            r#"{"aggs":{"a":{"terms":{"field":"level"},"aggs":{"b":{"avg":{"field":"took"}}}}},"sort":[{"@timestamp":"desc"}]}"#,
        ),
        (
            "dates",
            r#"{"aggs":{"a":{"date_histogram":{"field":"@timestamp","fixed_interval":"1m"}}},"query":{"query_string":{"query":"level:*"}}}"#,
        ),
        (
            "others",
            r#"{"query":{"multi_match":{"query":"reset peer","fields":["message","level"]}},"aggs":{"p":{"percentiles":{"field":"took"}}}}"#,
        ),
    ];
    for (name, body) in bodies {
        seeds.push(("query", format!("body-{name}"), body.as_bytes().to_vec()));
    }
}

fn batches(seeds: &mut Vec<Seed>) -> Result<(), BuildError> {
    for compression in Compression::ALL {
        let plain = batch(BatchOptions { encoding: compression.into(), ..Default::default() })?;
        let idempotent = batch(BatchOptions {
            encoding: compression.into(),
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 3,
            ..Default::default()
        })?;
        let two = [&plain[..], &idempotent[..]].concat();
        let options =
            FilterOptions { delete_horizon: Some(5), retain_empty: true, max_decompressed_bytes: 1 << 20 };
        let view = chronik_records::Batch::parse(&plain).expect("a batch just made");
        let cleaned = filter_batch(&view, &options, |record| record.key.is_some());
        if let Ok(FilteredBatch::Rewritten(cleaned)) = cleaned {
            seeds.push(("batch", format!("{compression}-cleaned"), cleaned.to_vec()));
        }
        seeds.push(("batch", format!("{compression}-plain"), plain.to_vec()));
        seeds.push(("batch", format!("{compression}-idempotent"), idempotent.to_vec()));
        seeds.push(("batch", format!("{compression}-two"), two));
    }
    let transactional = BatchOptions {
        transactional: true,
        producer_id: 1,
        producer_epoch: 0,
        base_sequence: 0,
        ..Default::default()
    };
    seeds.push(("batch", "transactional".to_owned(), batch(transactional)?.to_vec()));
    let control = BatchOptions {
        control: true,
        transactional: true,
        producer_id: 1,
        producer_epoch: 0,
        ..Default::default()
    };
    seeds.push(("batch", "control".to_owned(), batch(control)?.to_vec()));
    Ok(())
}

fn batch(options: BatchOptions) -> Result<Bytes, BuildError> {
    let now = 1_700_000_000_000;
    let mut builder = BatchBuilder::new(options);
    builder.append(now, Some(b"key"), Some(b"value value value value value"), &[])?;
    builder.append(now + 70, Some(b""), None, &[(b"name", Some(b"value")), (b"", None)])?;
    builder.append(now - 70, None, Some(&[b'x'; 150]), &[])?;
    builder.finish()
}

/// Adds every kind of edit to each of the first files, after a kill and after a clean shutdown.
fn recoveries(seeds: &mut Vec<Seed>) {
    const FILES: u8 = 10;
    for closed in 0..2 {
        for file in 0..FILES {
            for kind in 0..7u8 {
                let position = [file.wrapping_mul(29), kind.wrapping_mul(83)];
                let input = [&[closed, file], &position[..], &[kind, 4, 0xff, 0, 1, 0x80]].concat();
                seeds.push((
                    "recovery",
                    format!("{}-{file}-{kind}", ["killed", "closed"][usize::from(closed)]),
                    input,
                ));
            }
        }
    }
}

fn frames<R: Request + Default>(seeds: &mut Vec<Seed>)
where
    R::Response: Default,
{
    let mut versions = vec![*R::VERSIONS.start(), *R::VERSIONS.end()];
    versions.dedup();
    for version in versions {
        seeds.push(frame_seed::<R>("request", version, &R::default()));
        seeds.push(frame_seed::<R>("response", version, &R::Response::default()));
    }
}

fn frame_seed<R: Request>(kind: &str, version: i16, body: &impl Encode) -> Seed {
    let mut writer = Writer::new();
    let key = R::KEY.code();
    let client_id = Some("client".into());
    RequestHeader { api_key: key, api_version: version, correlation_id: 1, client_id }.encode(&mut writer);
    body.encode(&mut writer, version);
    let bytes = writer.into_bytes().unwrap_or_default().to_vec();
    ("frame", format!("{key}-{version}-{kind}"), bytes)
}
