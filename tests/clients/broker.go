package chronik

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
)

// Broker is an ephemeral broker on a free port. It exits on Close, or with this process.
type Broker struct {
	Bootstrap string `json:"bootstrap"`

	process *exec.Cmd
	input   io.Closer
}

// Start starts a broker and waits until it is ready.
func Start(log io.Writer) (*Broker, error) {
	binary := cmp.Or(os.Getenv("BROKER"), "chronik")
	process := exec.Command(binary, "standalone", "--ephemeral", "--listen", "127.0.0.1:0", "--until-stdin-closes")
	process.Stderr = log
	input, err := process.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := process.Start(); err != nil {
		return nil, err
	}
	broker := &Broker{process: process, input: input}
	if err := json.NewDecoder(output).Decode(broker); err != nil {
		return nil, fmt.Errorf("%s failed to start; its log has the reason: %w", binary, cmp.Or(broker.Close(), err))
	}
	return broker, nil
}

// Close stops the broker and waits for it to exit.
func (b *Broker) Close() error {
	_ = b.input.Close()
	return b.process.Wait()
}
