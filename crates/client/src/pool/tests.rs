use bytes::Bytes;
use chronik_base::KafkaApi;
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use chronik_protocol::messages::list_groups::ListGroupsRequest;
use chronik_protocol::{ApiKey, Encode, Reader, RequestHeader, ResponseHeader, Writer};
use futures_util::FutureExt;

use super::*;
use crate::ClientOptions;

const SERIAL: PoolPolicy = PoolPolicy {
    is_serial: true,
    defers_after_failure: false,
    rotation: Duration::MAX,
    search_timeout: Duration::MAX,
};
const CONCURRENT: PoolPolicy = PoolPolicy { is_serial: false, ..SERIAL };

/// Offers ListGroups, but responds only to ApiVersions.
struct FailingBroker;

impl KafkaApi for FailingBroker {
    fn send_request(
        &self,
        _: Option<NodeId>,
        request: Bytes,
        _: Duration,
    ) -> chronik_base::BoxFuture<Result<Bytes, String>> {
        let header = RequestHeader::decode(&mut Reader::new(request)).unwrap();
        let api_keys =
            vec![ApiVersion { api_key: ApiKey::ListGroups.code(), min_version: 0, max_version: 0 }];
        let mut writer = Writer::new();
        ResponseHeader { correlation_id: header.correlation_id }.encode(&mut writer, 0);
        ApiVersionsResponse { api_keys, ..Default::default() }.encode(&mut writer, header.api_version);
        let is_served = header.api_key == ApiKey::ApiVersions.code();
        Box::pin(std::future::ready(is_served.then(|| writer.into_bytes().unwrap()).ok_or("lost".to_owned())))
    }
}

/// Records the addresses. `down` rejects connections, and `hung` never responds.
#[derive(Default)]
struct RecordingDialer(Mutex<Vec<String>>);

impl BrokerDialer for RecordingDialer {
    type Error = ();

    fn dial<'a>(
        &'a self,
        _: Option<NodeId>,
        address: &'a str,
    ) -> BoxFuture<'a, Result<BrokerConnection, ()>> {
        self.0.lock().push(address.to_owned());
        Box::pin(async move {
            match address {
                "down" => Err(()),
                "hung" => std::future::pending().await,
                _ => Ok(BrokerConnection::within(Arc::new(FailingBroker), None, &ClientOptions::default())
                    .await
                    .unwrap()),
            }
        })
    }
}

fn pool(bootstrap: &str, policy: PoolPolicy) -> BrokerPool<RecordingDialer> {
    BrokerPool::new(RecordingDialer::default(), bootstrap.split(' ').map(str::to_owned).collect(), policy)
}

fn dialed(pool: &BrokerPool<RecordingDialer>) -> String {
    std::mem::take(&mut *pool.dialer().0.lock()).join(" ")
}

#[tokio::test]
async fn a_search_stays_with_an_address_until_it_fails() {
    for (defers_after_failure, next) in [(false, "a"), (true, "b")] {
        let pool = pool("down a b", PoolPolicy { defers_after_failure, ..SERIAL });
        drop(pool.acquire_any().await.unwrap());
        let mut connection = pool.acquire_any().await.unwrap();
        assert_eq!(dialed(&pool), "down a");
        connection.call(0, Duration::ZERO, |_| ListGroupsRequest::default()).await.unwrap_err();
        drop(connection);
        drop(pool.acquire_any().await.unwrap());
        assert_eq!(dialed(&pool), next);
    }
}

#[tokio::test]
async fn a_cancelled_search_continues_with_the_next_address() {
    let pool = pool("hung a", SERIAL);
    assert!(pool.acquire_any().now_or_never().is_none());
    drop(pool.acquire_any().await.unwrap());
    assert_eq!(dialed(&pool), "hung a");
}

#[tokio::test]
async fn a_search_rotates_through_the_servers_and_the_brokers() {
    let pool = pool("a", PoolPolicy { rotation: Duration::ZERO, ..SERIAL });
    pool.set_brokers(BTreeMap::from([(1, "a".to_owned()), (2, "b".to_owned())]));
    for _ in 0..4 {
        drop(pool.acquire_any().await.unwrap());
    }
    assert_eq!(dialed(&pool), "b a b a");
}

#[tokio::test]
async fn a_search_that_times_out_reports_what_it_tried() {
    let pool = pool("down a", PoolPolicy { search_timeout: Duration::ZERO, ..SERIAL });
    assert_eq!(pool.acquire_any().await.err(), Some(vec![("down".to_owned(), ())]));
    assert!(pool.acquire_any().await.is_ok());
}

#[tokio::test]
async fn serial_calls_share_a_connection_and_wait_only_for_their_own_broker() {
    let pool = pool("a", SERIAL);
    let first = pool.acquire_any().await.unwrap();
    let (mut second, mut hung) =
        (Box::pin(pool.acquire(Some(1), "a")), Box::pin(pool.acquire(Some(2), "hung")));
    assert!((&mut second).now_or_never().is_none() && (&mut hung).now_or_never().is_none());
    drop(pool.acquire(Some(3), "b").await.unwrap());
    drop(first);
    drop(second.await.unwrap());
    assert_eq!(dialed(&pool), "a hung b");
}

#[tokio::test]
async fn concurrent_calls_keep_a_bounded_number_of_connections() {
    let pool = pool("a", CONCURRENT);
    for expected in [KEPT_MAX + 1, 1] {
        let mut held = Vec::new();
        for _ in 0..=KEPT_MAX {
            held.push(pool.acquire(Some(1), "a").await.unwrap());
        }
        assert_eq!(dialed(&pool).split(' ').count(), expected);
    }
}

#[tokio::test]
async fn only_the_connections_to_a_former_address_are_closed() {
    let pool = pool("a", SERIAL);
    let addresses = ["a", "b", "c"];
    for expected in ["a b c", "b"] {
        pool.set_brokers((1..).zip(addresses.map(str::to_owned)).collect());
        for (broker, address) in (1..).zip(addresses) {
            drop(pool.acquire(Some(broker), address).await.unwrap());
        }
        assert_eq!(dialed(&pool), expected);
        pool.set_brokers(BTreeMap::from([(3, "c".to_owned())]));
    }
}
