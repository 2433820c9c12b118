//! The store's contract, its settings, and its handling of a faulty S3 server.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use bytes::Bytes;
use chronik_store::{ObjectStore, ProbeError, StoreError, StoreOptions, memory, open, probe};

const KEYS: &str = "\u{feff}# keys\r\n[default]\r\n aws_access_key_id = KEY-ID \r\nAWS_SECRET_ACCESS_KEY=\"KEY/SECRET=\"\r\n\
                    aws_session_token=KEY-TOKEN\r\n[other]\r\naws_access_key_id=OTHER\r\n";

fn parts(texts: &[&'static str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::from(*text)).collect()
}

async fn check_contract(store: &dyn ObjectStore) {
    let key = || "topic/0/segment".to_owned();
    probe(store, "probe/1".into()).await.unwrap();
    assert_eq!(store.get(key(), None).await, Err(StoreError::NotFound(key())));
    store.create(key(), parts(&["abc", "", "def"])).await.unwrap();
    store.create(key(), parts(&["a", "bcdef"])).await.unwrap();
    for other in ["abcdeX", "abc", "abcdefg", ""] {
        assert_eq!(store.create(key(), parts(&[other])).await, Err(StoreError::Exists(key())));
    }
    assert_eq!(store.get(key(), None).await.unwrap(), "abcdef");
    assert_eq!(store.get(key(), Some(2..6)).await.unwrap(), "cdef");
    assert_eq!(store.get(key(), Some(2..2)).await.unwrap(), "");
    for (start, end) in [(2, 7), (6, 7)] {
        assert_eq!(store.get(key(), Some(start..end)).await, Err(StoreError::Truncated(key())));
    }
    for _ in 0..2 {
        store.copy(key(), "other/copy".into()).await.unwrap();
    }
    assert_eq!(store.get("other/copy".into(), None).await.unwrap(), "abcdef");
    assert_eq!(
        store.copy("none".into(), "other/none".into()).await,
        Err(StoreError::NotFound("none".into()))
    );
    store.delete(vec!["other/copy".into()]).await.unwrap();
    let (start, end) = (4, 2);
    assert!(matches!(store.get(key(), Some(start..end)).await, Err(StoreError::Failed(_))));
    assert!(matches!(store.create("../outside".into(), vec![]).await, Err(StoreError::Failed(_))));

    let mut keys = vec![key(), "topic/a b%41+c".to_owned(), "topic2/empty".to_owned()];
    for key in &keys[1..] {
        store.create(key.clone(), vec![]).await.unwrap();
        assert_eq!(store.get(key.clone(), None).await.unwrap(), "");
    }
    assert_eq!(store.list("topic".into(), None, 9).await.unwrap(), keys[..2]);
    assert_eq!(store.list(String::new(), None, 1).await.unwrap(), keys[..1]);
    assert_eq!(store.list(String::new(), Some(key()), 1).await.unwrap(), keys[1..2]);
    assert_eq!(store.list("missing".into(), None, 9).await, Ok(vec![]));
    keys.insert(0, "missing/object".to_owned());
    store.delete(keys).await.unwrap();
    store.delete(vec![]).await.unwrap();
    assert_eq!(store.list(String::new(), None, 9).await, Ok(vec![]));
}

#[tokio::test]
async fn memory_meets_the_contract() {
    check_contract(&*memory()).await;
}

#[tokio::test]
async fn a_directory_meets_the_contract_and_ends_up_empty() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("new/object store");
    let options = StoreOptions { url: format!("file://{}", root.display()), ..StoreOptions::default() };
    check_contract(&*open(&options).unwrap()).await;
    assert_eq!(root.read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_directory_that_is_no_longer_mounted_is_unavailable() {
    let assert_unavailable = async |store: &dyn ObjectStore| {
        let results = [
            store.create("a/2".into(), parts(&["2"])).await,
            store.get("a/1".into(), None).await.map(drop),
            store.list("a".into(), None, 10).await.map(drop),
            store.delete(vec!["a/1".into()]).await,
            store.directory().unwrap().mark().await.map(drop),
        ];
        for result in results {
            assert!(matches!(&result, Err(StoreError::Failed(text)) if text.contains("mount")), "{result:?}");
        }
    };
    let temporary = tempfile::tempdir().unwrap();
    let [root, volume, other] = ["bucket", "volume", "other"].map(|name| temporary.path().join(name));
    let open_at = |path: &std::path::Path, marks| {
        let url = format!("file://{}", path.display());
        open(&StoreOptions { url, marks, ..StoreOptions::default() }).unwrap()
    };
    let store = open_at(&root, Vec::new());
    let directory = store.directory().unwrap();
    directory.mark().await.unwrap();
    let marks = Vec::from_iter(directory.current_mark());
    store.create("a/1".into(), parts(&["1"])).await.unwrap();
    std::fs::rename(&root, &volume).unwrap();
    assert_unavailable(&*store).await;
    assert!(!root.exists());

    // The next start finds the mount point, whatever that contains. Another path is a new bucket.
    let restarted = open_at(&root.join(""), marks.clone());
    open_at(&root, Vec::new()).directory().unwrap().mark().await.unwrap();
    assert_unavailable(&*store).await;
    assert_unavailable(&*restarted).await;
    open_at(&other, marks).create("a/1".into(), parts(&["other"])).await.unwrap();

    std::fs::remove_dir_all(&root).unwrap();
    std::fs::rename(&volume, &root).unwrap();
    assert_eq!(restarted.get("a/1".into(), None).await.unwrap(), "1");

    // Once it is given up, the original is the wrong one.
    std::fs::rename(&root, &volume).unwrap();
    assert_eq!(directory.is_replaced().await, Ok(true));
    std::fs::create_dir(&root).unwrap();
    directory.forget_mark();
    directory.mark().await.unwrap();
    store.create("a/2".into(), parts(&["2"])).await.unwrap();
    std::fs::remove_dir_all(&root).unwrap();
    std::fs::rename(&volume, &root).unwrap();
    assert_unavailable(&*store).await;
}

fn open_with(url: &str, endpoint: &str, keys: Option<&str>) -> Result<Arc<dyn ObjectStore>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, keys.unwrap_or_default()).unwrap();
    let credentials_file = keys.map(|_| file.path().to_owned());
    open(&StoreOptions {
        url: url.into(),
        endpoint: Some(endpoint.into()),
        credentials_file,
        ..Default::default()
    })
}

#[test]
fn invalid_settings_are_named_without_credentials() {
    const LOCAL: &str = "http://127.0.0.1:1";
    let azure = |key| format!("azure_storage_account_name=account\nazure_storage_account_key={key}");
    for (url, endpoint, keys, expected) in [
        ("bucket", LOCAL, Some(KEYS), "remote.storage.url \"bucket\" has no scheme"),
        ("ftp://bucket", LOCAL, Some(KEYS), "unsupported scheme"),
        ("file://relative", LOCAL, None, "no absolute path"),
        ("file:///dev/null/store", LOCAL, None, "not a usable directory"),
        ("s3://", LOCAL, Some(KEYS), "no valid bucket name"),
        ("s3://host:9000/bucket", LOCAL, Some(KEYS), "remote.storage.endpoint"),
        ("s3://bucket/a/../b", LOCAL, Some(KEYS), "in its prefix"),
        ("s3://id:KEY/SECRET@bucket", LOCAL, Some(KEYS), "remote.storage.url contains"),
        ("az://container?sig=SECRET", LOCAL, Some(KEYS), "remote.storage.url contains"),
        ("s3://bucket", "http://id:SECRET@127.0.0.1:1", Some(KEYS), "remote.storage.endpoint contains"),
        ("s3://bucket", "127.0.0.1:1", Some(KEYS), "not an HTTP URL"),
        ("s3://bucket", "http://127.0.0.1:99999", Some(KEYS), "not an HTTP URL"),
        ("s3://bucket", LOCAL, Some(""), "has no aws_access_key_id"),
        ("s3://bucket", LOCAL, Some("aws_access_key_id=SECRET"), "has no aws_secret_access_key"),
        ("s3://bucket", LOCAL, Some("aws_access_key_id=SECRET\u{1}"), "printable ASCII"),
        ("s3://bucket", LOCAL, Some("\nSECRET"), "in line 2"),
        ("gs://bucket", LOCAL, None, "remote.storage.instance.role"),
        ("gs://bucket", LOCAL, Some("\"SECRET\""), "not a service account key"),
        ("az://container", LOCAL, None, "needs credentials"),
        ("az://container", LOCAL, Some(&azure("")), "remote.storage.instance.role"),
        ("az://container", LOCAL, Some(&azure("SECRET!")), "not base64"),
    ] {
        let error = open_with(url, endpoint, keys).err().unwrap();
        assert!(error.contains(expected) && !error.contains("SECRET"), "{url} {endpoint}: {error}");
    }
    assert!(open_with("az://container/prefix", LOCAL, Some(&azure("a2V5"))).is_ok());
}

/// Returns an S3 store on a mock server, which maps the head of each request to a status code and a body.
fn mock(respond: fn(&str) -> (u16, String)) -> Arc<dyn ObjectStore> {
    open_with("s3://bucket/prefix/", &serve(respond), Some(KEYS)).unwrap()
}

/// Starts that server, and returns its URL.
fn serve(respond: fn(&str) -> (u16, String)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut head = String::new();
            while stream.read_line(&mut head).unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; length.map_or(0, |length| length.parse().unwrap())]).unwrap();
            let (status, body) = respond(&head);
            let headers = format!("etag: \"1\"\r\nconnection: close\r\ncontent-length: {}", body.len());
            write!(stream.get_mut(), "HTTP/1.1 {status} Mock\r\n{headers}\r\n\r\n{body}").unwrap();
        }
    });
    endpoint
}

fn failure<T: std::fmt::Debug>(result: Result<T, StoreError>) -> String {
    match result {
        Err(StoreError::Failed(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_store_that_ignores_conditional_writes_is_unsuitable() {
    let result = probe(&*mock(|_| (200, String::new())), "probe".into()).await;
    assert!(matches!(result, Err(ProbeError::Unsuitable(_))), "{result:?}");
}

#[tokio::test]
async fn a_conflict_without_an_object_is_a_failure() {
    let store =
        mock(|head| (if head.starts_with("PUT /bucket/prefix/key ") { 409 } else { 404 }, String::new()));
    assert!(failure(store.create("key".into(), parts(&["a"])).await).contains("concurrent request"));
}

#[tokio::test]
async fn a_missing_bucket_is_not_a_missing_object() {
    let store = mock(|_| (404, "<Error><Code>NoSuchBucket</Code></Error>".into()));
    assert!(failure(store.get("key".into(), None).await).contains("NoSuchBucket"));
    assert!(failure(store.delete(vec!["key".into()]).await).contains("NoSuchBucket"));
    assert!(matches!(probe(&*store, "probe".into()).await, Err(ProbeError::Unavailable(_))));
}

#[tokio::test]
async fn errors_omit_credentials_that_the_server_quotes() {
    let xml =
        mock(|head| (403, format!("<Error><Code>AccessDenied</Code><Request>{head}</Request></Error>")));
    let error = failure(xml.get("key".into(), None).await);
    assert!(error.ends_with("AccessDenied"), "{error}");
    let error = failure(mock(|head| (403, head.to_owned())).get("key".into(), None).await);
    assert!(error.contains("Credential=[hidden]/") && !error.contains("KEY"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_upload_to_a_silent_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let store = open_with("s3://bucket", &format!("http://{}", listener.local_addr().unwrap()), Some(KEYS));
    let error = failure(store.unwrap().create("key".into(), vec![vec![0; 512 << 10].into()]).await);
    assert_eq!(error, "failed to create key: timed out after 32 s");
}

/// Returns the options of a store whose credentials file lives as long as the second result.
fn options(url: &str, endpoint: String, keys: &str) -> (StoreOptions, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, keys).unwrap();
    (
        StoreOptions {
            url: url.into(),
            endpoint: Some(endpoint),
            credentials_file: Some(file.path().into()),
            ..Default::default()
        },
        file,
    )
}

#[tokio::test]
async fn requests_adapt_to_object_lock_and_to_a_store_without_bulk_delete() {
    let endpoint = serve(|head| match head.split(' ').next() {
        Some("PUT") if !head.contains("x-amz-checksum-sha256") => {
            (400, "<Error><Message>Content-MD5 OR x-amz-checksum- is required</Message></Error>".into())
        }
        Some("POST") => (501, "<Error><Code>NotImplemented</Code></Error>".into()),
        _ => (200, String::new()),
    });
    let (options, _file) = options("s3://bucket", endpoint, KEYS);
    let store = open(&options).unwrap();
    store.create("key".into(), parts(&["a"])).await.unwrap();
    store.delete(vec!["key".into(), "other".into()]).await.unwrap();
}

#[tokio::test]
async fn a_write_uses_the_proxy_the_virtual_host_the_kms_key_and_rotated_credentials() {
    let proxy = serve(|head| {
        let expected = [
            "PUT http://bucket.localhost:",
            "x-amz-server-side-encryption-aws-kms-key-id: alias/a",
            "Credential=ROTATED/",
        ];
        (if expected.iter().all(|part| head.contains(part)) { 200 } else { 403 }, String::new())
    });
    let (options, file) = options("s3://bucket", proxy.replace("127.0.0.1", "localhost"), KEYS);
    let store = open(&StoreOptions {
        proxy: Some(proxy),
        virtual_hosted: true,
        kms_key_id: Some("alias/a".into()),
        ..options
    })
    .unwrap();
    assert!(failure(store.create("key".into(), vec![]).await).contains("403"));
    for keys in [KEYS.replace("KEY-ID", "ROTATED"), "half of a fi".to_owned()] {
        std::fs::write(&file, keys).unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
        store.create("key".into(), vec![]).await.unwrap();
    }
}

#[tokio::test]
async fn a_shared_access_signature_is_sent_and_never_shown() {
    let endpoint = serve(|head| (if head.contains("sig=SECRET") { 403 } else { 404 }, head.to_owned()));
    let keys = "azure_storage_account_name=account\nazure_storage_sas_token=?sv=1&sig=SECRET%3D";
    let error =
        failure(open_with("az://container", &endpoint, Some(keys)).unwrap().get("key".into(), None).await);
    assert!(!error.contains("SECRET"), "{error}");
}
