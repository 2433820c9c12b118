"""Each query returns correct results, or an error that names the unsupported feature."""

import pytest
from elasticsearch import BadRequestError, Elasticsearch, NotFoundError

from conftest import COUNT


def test_the_server_is_known(client: Elasticsearch) -> None:
    assert client.ping()
    assert client.info()["tagline"] == "You Know, for Search"
    assert client.cluster.health(wait_for_status="yellow")["status"] in ("green", "yellow")


def test_queries_find(client: Elasticsearch, logs: str) -> None:
    assert client.search(index=logs, q="level:error")["hits"]["total"]["value"] == COUNT // 3
    assert client.search(index=logs, query={"range": {"n": {"gte": 5, "lt": 8}}})["hits"]["total"]["value"] == 3
    found = client.search(index=logs, query={"match": {"message": "17"}}, source=["n"])["hits"]["hits"]
    assert [hit["_source"] for hit in found] == [{"n": 17}]


def test_pages_go_on_to_the_end(client: Elasticsearch, logs: str) -> None:
    seen: list[int] = []
    after = None
    while hits := client.search(index=logs, size=7, sort=[{"@timestamp": "desc"}], search_after=after)["hits"]["hits"]:
        seen += [hit["_source"]["n"] for hit in hits]
        after = hits[-1]["sort"]
    assert sorted(seen) == list(range(COUNT))
    pages = [client.search(index=logs, size=7, from_=start, sort="@timestamp:asc")["hits"]["hits"] for start in range(0, COUNT, 7)]
    assert sorted(hit["_source"]["n"] for page in pages for hit in page) == list(range(COUNT))


def test_records_are_counted(client: Elasticsearch, logs: str) -> None:
    levels = {"levels": {"terms": {"field": "level"}, "aggs": {"highest": {"max": {"field": "n"}}}}}
    buckets = client.search(index=logs, size=0, aggs=levels)["aggregations"]["levels"]["buckets"]
    assert {bucket["key"]: (bucket["doc_count"], bucket["highest"]["value"]) for bucket in buckets} == {
        "info": (10, 27.0),
        "error": (10, 28.0),
        "warn": (10, 29.0),
    }


def test_several_searches_at_once(client: Elasticsearch, logs: str) -> None:
    searches = [{"index": logs}, {"query": {"term": {"level": "warn"}}}, {"index": "nothing"}, {}]
    warned, missing = client.msearch(searches=searches)["responses"]
    assert warned["hits"]["total"]["value"] == COUNT // 3
    assert missing["status"] == 404


def test_fields_are_described(client: Elasticsearch, logs: str) -> None:
    fields = client.field_caps(index=logs, fields="*")["fields"]
    assert "double" in fields["n"] and "date" in fields["@timestamp"]
    assert client.indices.get_mapping(index=logs)[logs]["mappings"]["properties"]["level"] == {"type": "keyword"}


@pytest.mark.parametrize(
    ("options", "name"),
    [
        ({"scroll": "1m"}, "scroll"),
        ({"query": {"regexp": {"level": "e.*"}}}, "regexp"),
        ({"sort": [{"level": "asc"}]}, "sort.level"),
        ({"collapse": {"field": "level"}}, "collapse"),
        ({"routing": "a"}, "routing"),
    ],
)
def test_what_is_not_served_is_rejected(client: Elasticsearch, logs: str, options: dict[str, object], name: str) -> None:
    with pytest.raises(BadRequestError, match=name):
        client.search(index=logs, **options)


def test_a_topic_that_is_not_there(client: Elasticsearch) -> None:
    with pytest.raises(NotFoundError, match="index_not_found_exception"):
        client.search(index="nothing")
