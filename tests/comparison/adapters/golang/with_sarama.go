//go:build sarama

// Adapter for sarama 1.38 and newer. It turns on the channels of results and errors, or it would see neither.
package main

import (
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

func main() {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	serve(map[string]func(*member){"produce": produce, "consume": consume, "read": readPart, "copy": copyRecords, "admin": administer})
}

func produce(m *member) {
	if m.task["mode"] == "transactional" {
		transact(m)
		return
	}
	producer := must(sarama.NewAsyncProducer([]string{bootstrap}, settings(m, m.task["mode"])))
	var reports sync.WaitGroup
	reports.Go(func() {
		for message := range producer.Successes() {
			sayOutcome(m, message, nil)
		}
	})
	reports.Go(func() {
		for failure := range producer.Errors() {
			sayOutcome(m, failure.Msg, failure.Err)
		}
	})
	for ; m.isOpen(); time.Sleep(pause) {
		producer.Input() <- nextMessage(m)
	}
	producer.AsyncClose()
	reports.Wait()
}

func transact(m *member) {
	producer := must(sarama.NewSyncProducer([]string{bootstrap}, settings(m, "transactional")))
	for turn := 1; m.isOpen(); turn++ {
		var sent []*sarama.ProducerMessage
		var err error
		check(producer.BeginTxn())
		for i := 0; i < recordsInTransaction && err == nil; i++ {
			sent = append(sent, nextMessage(m))
			_, _, err = producer.SendMessage(sent[i])
			time.Sleep(pause)
		}
		if err == nil && turn%abortsEvery == 0 {
			check(producer.AbortTxn())
			continue
		}
		if err == nil {
			err = producer.CommitTxn()
		}
		for _, message := range sent {
			sayOutcome(m, message, err)
		}
		if err != nil {
			check(producer.AbortTxn())
		}
	}
	check(producer.Close())
}

func consume(m *member) {
	subscribe(m, settings(m, m.task["mode"]), func(session sarama.ConsumerGroupSession, message *sarama.ConsumerMessage) error {
		m.sayRecord("read", message.Partition, message.Offset, message.Value)
		session.MarkMessage(message, "")
		return nil
	})
}

func readPart(m *member) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must(sarama.NewConsumerGroup([]string{m.task["address"]}, m.task["group"], config))
	wantsMore := true
	handle := handler(func(session sarama.ConsumerGroupSession, message *sarama.ConsumerMessage) error {
		session.MarkMessage(message, "")
		if wantsMore = m.take(message.Offset, message.Key, message.Value, message.Timestamp); wantsMore {
			return nil
		}
		time.Sleep(workTime)
		return io.EOF
	})
	for wantsMore {
		check(group.Consume(background, []string{m.task["topic"]}, handle))
	}
	check(group.Close())
}

func copyRecords(m *member) {
	producer := must(sarama.NewSyncProducer([]string{bootstrap}, settings(m, "transactional")))
	config := settings(m, "read_committed")
	config.Consumer.Offsets.AutoCommit.Enable = false
	var turn sync.Mutex // Each partition has a goroutine, and the producer has one transaction at a time.
	subscribe(m, config, func(_ sarama.ConsumerGroupSession, message *sarama.ConsumerMessage) error {
		turn.Lock()
		defer turn.Unlock()
		if err := producer.BeginTxn(); err != nil {
			return err
		}
		value := sarama.ByteEncoder(message.Value)
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: m.task["output"], Partition: message.Partition, Value: value})
		if err == nil {
			err = producer.AddMessageToTxn(message, m.task["group"], nil)
		}
		if err == nil {
			err = producer.CommitTxn()
		}
		if err != nil {
			m.isFine(producer.AbortTxn())
			return err
		}
		m.sayRecord("read", message.Partition, message.Offset, message.Value)
		return nil
	})
	check(producer.Close())
}

func administer(m *member) {
	client, topic := must(sarama.NewClusterAdmin([]string{bootstrap}, settings(m, "default"))), m.task["topic"]
	describe := func(call string) {
		value := ""
		entries, err := client.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: topic})
		for _, entry := range entries {
			if entry.Name == retention {
				value = entry.Value
			}
		}
		m.sayResult(call, value, err)
	}

	detail := sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 1, ConfigEntries: map[string]*string{retention: new(created)}}
	m.sayChange("create_topic", client.CreateTopic(topic, &detail, false))
	describe("describe_configs")
	m.sayChange("alter_configs", client.AlterConfig(sarama.TopicResource, topic, map[string]*string{retention: new(altered)}, false))
	if sarama.DefaultVersion.IsAtLeast(sarama.V2_3_0_0) {
		entries := map[string]sarama.IncrementalAlterConfigsEntry{retention: {Value: new(incremented)}}
		m.sayChange("incremental_alter_configs", client.IncrementalAlterConfig(sarama.TopicResource, topic, entries, false))
	}
	describe("describe_altered_configs")
	groups, err := client.ListConsumerGroups()
	_, isListed := groups[m.task["group"]]
	m.sayResult("list_groups", isListed, err)
	brokers, _, err := client.DescribeCluster()
	m.sayResult("describe_cluster", len(brokers), err)
	check(client.Close())
}

func settings(m *member, mode string) *sarama.Config {
	config := sarama.NewConfig()
	config.ClientID = m.name
	config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, user, password
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes, config.Consumer.Return.Errors = true, true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	switch mode {
	case "transactional":
		config.Producer.Transaction.ID = m.name
		fallthrough
	case "idempotent":
		config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	case "read_committed":
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	return config
}

func nextMessage(m *member) *sarama.ProducerMessage {
	partition, value := m.nextRecord()
	return &sarama.ProducerMessage{Topic: m.task["topic"], Partition: partition, Value: sarama.ByteEncoder(value)}
}

func sayOutcome(m *member, message *sarama.ProducerMessage, err error) {
	m.sayOutcome(message.Partition, message.Offset, message.Value.(sarama.ByteEncoder), err)
}

func subscribe(m *member, config *sarama.Config, handle handler) {
	group := must(sarama.NewConsumerGroup([]string{bootstrap}, m.task["group"], config))
	var reports sync.WaitGroup
	reports.Go(func() {
		for err := range group.Errors() {
			m.isFine(err)
		}
	})
	for m.isOpen() {
		if err := group.Consume(m.closing, []string{m.task["topic"]}, handle); err != m.closing.Err() && !m.isFine(err) {
			time.Sleep(pause)
		}
	}
	check(group.Close())
	reports.Wait()
}

// A function that handles a record. Its error ends the session, and the next one begins at the committed offsets.
type handler func(sarama.ConsumerGroupSession, *sarama.ConsumerMessage) error

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handle handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case <-session.Context().Done():
			return nil
		case message := <-claim.Messages():
			if message == nil {
				return nil
			}
			if err := handle(session, message); err != nil {
				return err
			}
		}
	}
}
