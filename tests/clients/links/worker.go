// The franz-go equivalent of worker.py.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	role, bootstrap, name := os.Args[1], os.Args[2], os.Args[3]
	running, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	}
	if role == "produce" {
		produce(running, options, name)
	} else {
		consume(running, options, name)
	}
}

func produce(running context.Context, options []kgo.Opt, name string) {
	client, err := kgo.NewClient(append(options, kgo.DefaultProduceTopic("orders"))...)
	check(err)
	defer client.Close()
	for number := 0; running.Err() == nil; number++ {
		key := strconv.Itoa(number)
		client.Produce(context.Background(), kgo.KeyStringRecord(key, name+":"+key), func(record *kgo.Record, err error) {
			check(err)
			report(record)
		})
		time.Sleep(10 * time.Millisecond)
	}
	check(client.Flush(context.Background()))
}

func consume(running context.Context, options []kgo.Opt, name string) {
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(name), kgo.ConsumeTopics("orders"))...)
	check(err)
	defer client.Close()
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		// The client also reports errors that it recovers from, such as the loss of its coordinator.
		fetches.EachError(func(_ string, partition int32, err error) { log.Println("partition", partition, err) })
		fetches.EachRecord(report)
	}
	check(client.CommitUncommittedOffsets(context.Background()))
}

func report(record *kgo.Record) {
	fmt.Println(record.Partition, record.Offset, string(record.Value))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
