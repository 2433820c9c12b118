package franz

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// queue creates a topic with one batch of records, and a share group of the same name that starts at offset 0.
func queue(t *testing.T, count int) string {
	t.Helper()
	topic := create(t, 1)
	producer := newClient(t, kgo.ManualFlushing())
	for _, record := range records(topic, count) {
		producer.Produce(within(t), record, nil)
	}
	if err := producer.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	var start kadm.Offsets
	start.AddOffset(topic, 0, 0, -1)
	altered, err := newAdmin(t).AlterShareGroupOffsets(within(t), topic, start)
	if err != nil || !altered.Ok() {
		t.Fatal(err, altered.Error())
	}
	return topic
}

func joinShareGroup(t *testing.T, topic string, options ...kgo.Opt) *kgo.Client {
	check := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if err := results.Error(); err != nil {
			t.Error(err)
		}
	})
	return newClient(t, append(options, kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), check)...)
}

// receive polls once, and compares the records with deliveries of the form "offset:delivery count".
func receive(t *testing.T, client *kgo.Client, expected ...string) []*kgo.Record {
	t.Helper()
	fetches := client.PollFetches(within(t))
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}
	var deliveries []string
	for _, record := range fetches.Records() {
		deliveries = append(deliveries, fmt.Sprintf("%d:%d", record.Offset, record.DeliveryCount()))
	}
	if !slices.Equal(deliveries, expected) {
		t.Fatalf("received %v, expected %v", deliveries, expected)
	}
	return fetches.Records()
}

func flushAcks(t *testing.T, client *kgo.Client) {
	t.Helper()
	if err := client.FlushAcks(within(t)); err != nil {
		t.Fatal(err)
	}
}

func TestShareAcknowledgements(t *testing.T) {
	t.Parallel()
	topic := queue(t, 4)
	member := joinShareGroup(t, topic)
	held := receive(t, member, "0:1", "1:1", "2:1", "3:1")
	held[3].Ack(kgo.AckRenew)
	flushAcks(t, member)
	for i, status := range []kgo.AckStatus{kgo.AckAccept, kgo.AckRelease, kgo.AckReject, kgo.AckAccept} {
		held[i].Ack(status)
	}
	flushAcks(t, member)
	receive(t, member, "1:2")[0].Ack(kgo.AckAccept)
	flushAcks(t, member)
	member.Close()
	produce(t, newClient(t), records(topic, 1)...)
	receive(t, joinShareGroup(t, topic), "4:1")
}

func TestShareRecordLimit(t *testing.T) {
	t.Parallel()
	member := joinShareGroup(t, queue(t, 5), kgo.ShareMaxRecords(2), kgo.ShareMaxRecordsStrict())
	receive(t, member, "0:1", "1:1")
	receive(t, member, "2:1", "3:1")
	receive(t, member, "4:1")
}
