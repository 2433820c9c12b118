package sarama

import (
	"fmt"
	"testing"

	chronik "chronik/tests/clients"

	"github.com/IBM/sarama"
)

func transactional(t *testing.T, id string) sarama.SyncProducer {
	config := newConfig()
	config.Producer.Transaction.ID = id
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	return newProducer(t, config)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOnlyWhatIsCommittedIsRead(t *testing.T) {
	topic := create(t, 1)
	producer := transactional(t, topic)
	for round, end := range []func() error{producer.CommitTxn, producer.AbortTxn, producer.CommitTxn} {
		must(t, producer.BeginTxn())
		for range 5 {
			message := &sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder{byte('0' + round)}}
			_, _, err := producer.SendMessage(message)
			must(t, err)
		}
		must(t, end())
	}
	committed := newConfig()
	committed.Consumer.IsolationLevel = sarama.ReadCommitted
	for level, config := range map[string]*sarama.Config{"0000022222": committed, "000001111122222": newConfig()} {
		found := ""
		for _, message := range readFrom(t, config, topic, 0, sarama.OffsetOldest, len(level)) {
			found += string(message.Value)
		}
		if found != level {
			t.Errorf("read %s, expected %s", found, level)
		}
	}
}

func TestOffsetsCountWithTheirTransaction(t *testing.T) {
	topic := create(t, 1)
	producer := transactional(t, topic)
	admin := newAdmin(t)
	for _, round := range []struct {
		offset, counts int64
		end            func() error
	}{{4, 4, producer.CommitTxn}, {7, 4, producer.AbortTxn}, {9, 9, producer.CommitTxn}} {
		must(t, producer.BeginTxn())
		offsets := map[string][]*sarama.PartitionOffsetMetadata{topic: {{Partition: 0, Offset: round.offset}}}
		must(t, producer.AddOffsetsToTxn(offsets, topic))
		must(t, round.end())
		// The commit response arrives before the marker reaches the offsets partition.
		chronik.Until(t, fmt.Sprintf("offset %d counts", round.counts), func() bool {
			committed, err := admin.ListConsumerGroupOffsets(topic, map[string][]int32{topic: {0}})
			return err == nil && committed.GetBlock(topic, 0).Offset == round.counts
		})
	}
}
