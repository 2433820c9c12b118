// Package chronik gives a Go test binary a Chronik broker of its own.
package chronik

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// Bootstrap is the address of the broker that all tests of this binary share.
//
// The broker exits with this process, which closes the pipe to its standard input.
func Bootstrap(t testing.TB) string {
	t.Helper()
	if running := os.Getenv("BOOTSTRAP"); running != "" {
		return running
	}
	broker, err := shared()
	if err != nil {
		t.Fatal(err)
	}
	return broker.Bootstrap
}

var shared = sync.OnceValues(func() (*Broker, error) {
	var log io.Writer = os.Stderr
	if path := os.Getenv("BROKER_LOG"); path != "" {
		file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		log = file
	}
	return Start(log)
})

// Secured is a TLS broker that requires authentication.
type Secured struct {
	Bootstrap string
	// TLS trusts the broker, and presents the certificate of User:CN=client.
	TLS *tls.Config
}

// NewSecured finds the secured broker that run.sh starts.
func NewSecured(t testing.TB) Secured {
	t.Helper()
	bootstrap, folder := os.Getenv("SECURED_BOOTSTRAP"), os.Getenv("SECURED_FOLDER")
	if bootstrap == "" {
		t.Skip("run by run.sh, without BOOTSTRAP: it starts the broker that this needs")
	}
	authority, err := os.ReadFile(folder + "/ca.pem")
	if err != nil {
		t.Fatal(err)
	}
	client, err := tls.LoadX509KeyPair(folder+"/client.pem", folder+"/client.key")
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	config := &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{client}, MinVersion: tls.VersionTLS12}
	return Secured{Bootstrap: bootstrap, TLS: config}
}

// Name is a name for this test's topics and groups that no other run has used.
func Name(t testing.TB) string {
	random := make([]byte, 4)
	_, _ = rand.Read(random)
	test := strings.NewReplacer("/", "-", ",", "-", "#", "-").Replace(t.Name())
	return test + "-" + hex.EncodeToString(random)
}

// Until calls attempt until it returns true; the test fails when that takes more than 30 seconds.
func Until(t testing.TB, what string, attempt func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !attempt(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("after 30 s still not true: %s", what)
		}
	}
}
