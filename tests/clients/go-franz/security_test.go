package franz

import (
	"errors"
	"testing"

	chronik "chronik/tests/clients"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Clients authenticate with SASL or a client certificate.
func TestSecuredRecordsPass(t *testing.T) {
	alice := scram.Auth{User: "alice", Pass: "alice-secret"}
	ways := map[string]sasl.Mechanism{
		"scram-256":   alice.AsSha256Mechanism(),
		"scram-512":   alice.AsSha512Mechanism(),
		"plain":       plain.Auth{User: "alice", Pass: "alice-secret"}.AsMechanism(),
		"certificate": nil,
	}
	for way, mechanism := range ways {
		t.Run(way, func(t *testing.T) {
			secured, topic := chronik.NewSecured(t), "alice-"+chronik.Name(t)
			options := []kgo.Opt{
				kgo.SeedBrokers(secured.Bootstrap), kgo.DialTLSConfig(secured.TLS),
				kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic),
			}
			if mechanism != nil {
				options = append(options, kgo.SASL(mechanism))
			}
			client := newClient(t, options...)
			if err := client.ProduceSync(within(t), kgo.StringRecord("value")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			found := client.PollFetches(within(t))
			if err := found.Err(); err != nil || string(found.Records()[0].Value) != "value" {
				t.Fatal(err, found.Records())
			}
		})
	}
}

func TestSecuredWrongPasswordIsRefused(t *testing.T) {
	secured := chronik.NewSecured(t)
	wrong := scram.Auth{User: "alice", Pass: "wrong"}.AsSha512Mechanism()
	client := newClient(t, kgo.SeedBrokers(secured.Bootstrap), kgo.DialTLSConfig(secured.TLS), kgo.SASL(wrong))
	if err := client.Ping(within(t)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Fatal(err)
	}
}
