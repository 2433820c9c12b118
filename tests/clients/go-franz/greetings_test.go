// The example of docs/get-started/use-in-tests.md.

package franz

import (
	"testing"

	chronik "chronik/tests/clients"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestGreetings(t *testing.T) {
	broker, err := chronik.Start(t.Output())
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(broker.Bootstrap), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	sent := &kgo.Record{Topic: "greetings", Value: []byte("hello")}
	if err := client.ProduceSync(t.Context(), sent).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if records := client.PollFetches(t.Context()).Records(); len(records) != 1 || string(records[0].Value) != "hello" {
		t.Fatalf("fetched %v", records)
	}
}
