package sarama

import (
	"testing"

	chronik "chronik/tests/clients"

	"github.com/IBM/sarama"
)

// Clients authenticate with SASL or a client certificate.
func TestSecuredRecordsPass(t *testing.T) {
	for _, password := range []string{"", "alice-secret", "wrong"} {
		way := map[string]string{"": "certificate", "alice-secret": "plain", "wrong": "refused"}[password]
		t.Run(way, func(t *testing.T) {
			secured, config := chronik.NewSecured(t), newConfig()
			config.Net.TLS.Enable, config.Net.TLS.Config = true, secured.TLS
			config.Net.SASL.Enable = password != ""
			config.Net.SASL.User, config.Net.SASL.Password = "alice", password
			config.Metadata.Retry.Max = 1
			producer, err := sarama.NewSyncProducer([]string{secured.Bootstrap}, config)
			if (err != nil) != (password == "wrong") {
				t.Fatal(err)
			}
			if err != nil {
				return
			}
			defer producer.Close()
			message := &sarama.ProducerMessage{Topic: "alice-" + chronik.Name(t), Value: sarama.StringEncoder("value")}
			if _, offset, err := producer.SendMessage(message); err != nil || offset != 0 {
				t.Fatal(offset, err)
			}
		})
	}
}
