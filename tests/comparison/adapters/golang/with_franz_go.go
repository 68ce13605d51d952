//go:build franzgo

// Adapter for franz-go, whose default producer is idempotent. Its own mode of consume, marks, commits only marked records.
package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var readCommitted = kgo.FetchIsolationLevel(kgo.ReadCommitted())

func main() {
	serve(map[string]func(*member){"produce": produce, "consume": consume, "read": readPart, "copy": copyRecords, "admin": administer})
}

func produce(m *member) {
	if m.task["mode"] == "transactional" {
		transact(m)
		return
	}
	client := must(kgo.NewClient(options(m)...))
	defer client.Close()
	for ; m.isOpen(); time.Sleep(pause) {
		client.Produce(background, nextRecord(m), func(record *kgo.Record, err error) {
			m.sayOutcome(record.Partition, record.Offset, record.Value, err)
		})
	}
	check(client.Flush(background))
}

func transact(m *member) {
	client := must(kgo.NewClient(options(m, kgo.TransactionalID(m.name))...))
	defer client.Close()
	for turn := 1; m.isOpen(); turn++ {
		var sent []*kgo.Record
		first := kgo.AbortingFirstErrPromise(client)
		check(client.BeginTransaction())
		for i := range recordsInTransaction {
			sent = append(sent, nextRecord(m))
			client.Produce(background, sent[i], first.Promise())
			time.Sleep(pause)
		}
		err := cmp.Or(client.Flush(background), first.Err())
		if err == nil && turn%abortsEvery == 0 {
			check(client.EndTransaction(background, kgo.TryAbort))
			continue
		}
		if err == nil {
			err = client.EndTransaction(background, kgo.TryCommit)
		}
		for _, record := range sent {
			m.sayOutcome(record.Partition, record.Offset, record.Value, err)
		}
		if err != nil {
			check(client.EndTransaction(background, kgo.TryAbort))
		}
	}
}

func consume(m *member) {
	modes := map[string][]kgo.Opt{"read_committed": {readCommitted}, "marks": {kgo.AutoCommitMarks()}}
	client := must(kgo.NewClient(groupOptions(m, modes[m.task["mode"]]...)...))
	defer client.Close()
	for m.isOpen() {
		records := poll(m, client)
		sayRead(m, records)
		client.MarkCommitRecords(records...) // It does nothing in the other modes.
	}
	if m.task["mode"] != "marks" {
		m.isFine(client.CommitUncommittedOffsets(background)) // Close does not commit the last poll.
	}
}

func readPart(m *member) {
	client := must(kgo.NewClient(
		kgo.SeedBrokers(m.task["address"]), kgo.ConsumerGroup(m.task["group"]), kgo.ConsumeTopics(m.task["topic"]),
	))
	defer client.Close()
	for wantsMore := true; wantsMore; {
		for _, record := range client.PollRecords(background, 1).Records() {
			wantsMore = m.take(record.Offset, record.Key, record.Value, record.Timestamp)
		}
	}
	time.Sleep(workTime)
	check(client.CommitUncommittedOffsets(background)) // Close does not commit the last poll.
}

func copyRecords(m *member) {
	session := must(kgo.NewGroupTransactSession(groupOptions(m, readCommitted, kgo.TransactionalID(m.name))...))
	defer session.Close()
	for m.isOpen() {
		records := poll(m, session.Client())
		if len(records) == 0 {
			continue
		}
		check(session.Begin())
		var copies []*kgo.Record
		for _, record := range records {
			copies = append(copies, &kgo.Record{Topic: m.task["output"], Partition: record.Partition, Value: record.Value})
		}
		isWritten := m.isFine(session.ProduceSync(background, copies...).FirstErr())
		// After an abort, the session returns to the committed offsets by itself.
		if must(session.End(background, kgo.TransactionEndTry(isWritten))) {
			sayRead(m, records)
		}
	}
}

func administer(m *member) {
	client, topic := must(kadm.NewOptClient(options(m)...)), m.task["topic"]
	defer client.Close()
	describe := func(call string) {
		value := ""
		described, err := client.DescribeTopicConfigs(background, topic)
		for _, resource := range described {
			err = cmp.Or(err, resource.Err)
			for _, config := range resource.Configs {
				if config.Key == retention {
					value = config.MaybeValue()
				}
			}
		}
		m.sayResult(call, value, err)
	}
	setting := func(value string) []kadm.AlterConfig { return []kadm.AlterConfig{{Name: retention, Value: &value}} }
	firstError := func(responses kadm.AlterConfigsResponses, err error) error {
		for _, response := range responses {
			err = cmp.Or(err, response.Err)
		}
		return err
	}

	_, err := client.CreateTopic(background, partitions, 1, map[string]*string{retention: new(created)}, topic)
	m.sayChange("create_topic", err)
	describe("describe_configs")
	m.sayChange("alter_configs", firstError(client.AlterTopicConfigsState(background, setting(altered), topic)))
	m.sayChange("incremental_alter_configs", firstError(client.AlterTopicConfigs(background, setting(incremented), topic)))
	describe("describe_altered_configs")
	groups, err := client.ListGroups(background)
	_, isListed := groups[m.task["group"]]
	m.sayResult("list_groups", isListed, err)
	brokers, err := client.ListBrokers(background)
	m.sayResult("describe_cluster", len(brokers), err)
}

func options(m *member, more ...kgo.Opt) []kgo.Opt {
	prefix := func() string { return time.Now().Format("15:04:05.000 ") + m.name + " " }
	return append(
		more,
		kgo.SeedBrokers(bootstrap),
		kgo.ClientID(m.name),
		kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)),
	)
}

func groupOptions(m *member, more ...kgo.Opt) []kgo.Opt {
	lost := func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		if len(topics) > 0 {
			m.isFine(errors.New("partitions lost"))
		}
	}
	group := []kgo.Opt{kgo.ConsumerGroup(m.task["group"]), kgo.ConsumeTopics(m.task["topic"]), kgo.OnPartitionsLost(lost)}
	return options(m, append(group, more...)...)
}

func nextRecord(m *member) *kgo.Record {
	partition, value := m.nextRecord()
	return &kgo.Record{Topic: m.task["topic"], Partition: partition, Value: value}
}

func poll(m *member, client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(m.closing)
	fetches.EachError(func(_ string, _ int32, err error) {
		if err != m.closing.Err() {
			m.isFine(err)
		}
	})
	return fetches.Records()
}

func sayRead(m *member, records []*kgo.Record) {
	for _, record := range records {
		m.sayRecord("read", record.Partition, record.Offset, record.Value)
	}
}
