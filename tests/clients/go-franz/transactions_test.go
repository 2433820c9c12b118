package franz

import (
	"fmt"
	"slices"
	"testing"

	chronik "chronik/tests/clients"

	"github.com/twmb/franz-go/pkg/kgo"
)

// numbers reads the given number of records and returns their values in order.
func numbers(t *testing.T, topic string, count int, level kgo.IsolationLevel) []string {
	t.Helper()
	client := newClient(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var found []string
	chronik.Until(t, fmt.Sprintf("%d records read", count), func() bool {
		client.PollFetches(within(t)).EachRecord(func(record *kgo.Record) {
			found = append(found, string(record.Value))
		})
		return len(found) >= count
	})
	slices.Sort(found)
	return found
}

func TestOnlyWhatIsCommittedIsRead(t *testing.T) {
	topic := create(t, 3)
	client := newClient(t, kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	for round, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for i := range 10 {
			record := kgo.StringRecord(fmt.Sprintf("%d%d", round, i))
			if err := client.ProduceSync(within(t), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		if err := client.EndTransaction(within(t), commit); err != nil {
			t.Fatal(err)
		}
	}
	committed := numbers(t, topic, 20, kgo.ReadCommitted())
	if len(committed) != 20 || committed[9] != "09" || committed[10] != "20" {
		t.Fatalf("read %v", committed)
	}
	if all := numbers(t, topic, 30, kgo.ReadUncommitted()); len(all) != 30 {
		t.Fatalf("read %v", all)
	}
}

// Each round of a transactional session consumes, produces and commits; every other one is aborted.
func TestEachInputCountsOnce(t *testing.T) {
	input := create(t, 3)
	output := input + "-output"
	if _, err := newAdmin(t).CreateTopic(within(t), 3, 1, nil, output); err != nil {
		t.Fatal(err)
	}
	if err := newClient(t).ProduceSync(within(t), records(input, 100)...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(chronik.Bootstrap(t)), kgo.TransactionalID(input), kgo.ConsumerGroup(input),
		kgo.ConsumeTopics(input), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	done := 0
	for round := 0; done < 100; round++ {
		fetches := session.PollRecords(within(t), 15)
		if err := session.Begin(); err != nil {
			t.Fatal(err)
		}
		read := 0
		fetches.EachRecord(func(record *kgo.Record) {
			read++
			session.Produce(within(t), &kgo.Record{Topic: output, Value: record.Value}, nil)
		})
		committed, err := session.End(within(t), kgo.TransactionEndTry(round%2 == 1))
		if err != nil {
			t.Fatal(err)
		}
		if committed {
			done += read
		}
	}
	found := numbers(t, output, 100, kgo.ReadCommitted())
	if once := slices.Compact(slices.Clone(found)); len(found) != 100 || len(once) != 100 {
		t.Fatalf("%d records, %d different ones", len(found), len(once))
	}
}
