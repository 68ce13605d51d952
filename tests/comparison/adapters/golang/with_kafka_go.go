//go:build kafkago

// Adapter for kafka-go, which has neither idempotence nor transactions.
//
// Its default producer does not wait for any broker, so it has the mode acks-all. Its default consumer commits each record
// before it returns it, so it has the mode explicit-commits, which commits afterwards.
package main

import (
	"cmp"
	"log"
	"os"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
)

var login = plain.Mechanism{Username: user, Password: password}

func main() {
	serve(map[string]func(*member){"produce": produce, "consume": consume, "read": readPart, "admin": administer})
}

func produce(m *member) {
	writer := &kafka.Writer{
		Addr:        kafka.TCP(bootstrap),
		Topic:       m.task["topic"],
		Transport:   transport(m),
		Balancer:    kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.WriterData.(int) }),
		Async:       true,
		ErrorLogger: logger(m),
	}
	if m.task["mode"] == "acks-all" {
		writer.RequiredAcks = kafka.RequireAll
	}
	writer.Completion = func(messages []kafka.Message, err error) {
		for _, message := range messages {
			if writer.RequiredAcks == kafka.RequireNone {
				message.Offset = -1
			}
			m.sayOutcome(int32(message.WriterData.(int)), message.Offset, message.Value, err)
		}
	}
	for ; m.isOpen(); time.Sleep(pause) {
		partition, value := m.nextRecord()
		if err := writer.WriteMessages(background, kafka.Message{Value: value, WriterData: int(partition)}); err != nil {
			m.sayOutcome(partition, -1, value, err)
		}
	}
	check(writer.Close())
}

func consume(m *member) {
	dialer := *kafka.DefaultDialer
	dialer.ClientID, dialer.SASLMechanism = m.name, login
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{bootstrap}, Topic: m.task["topic"], GroupID: m.task["group"], Dialer: &dialer, ErrorLogger: logger(m),
	})
	read, isExplicit := reader.ReadMessage, m.task["mode"] == "explicit-commits"
	if isExplicit {
		read = reader.FetchMessage
	}
	for m.isOpen() {
		message, err := read(m.closing)
		if err != nil && !m.isOpen() || !m.isFine(err) {
			continue
		}
		m.sayRecord("read", int32(message.Partition), message.Offset, message.Value)
		if isExplicit {
			m.isFine(reader.CommitMessages(background, message))
		}
	}
	check(reader.Close())
}

func readPart(m *member) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{m.task["address"]}, Topic: m.task["topic"], GroupID: m.task["group"],
	})
	for wantsMore := true; wantsMore; {
		message := must(reader.ReadMessage(background))
		wantsMore = m.take(message.Offset, message.Key, message.Value, message.Time)
	}
	time.Sleep(workTime)
	check(reader.Close())
}

func administer(m *member) {
	client, topic := &kafka.Client{Addr: kafka.TCP(bootstrap), Transport: transport(m)}, m.task["topic"]
	describe := func(call string) {
		value := ""
		response, err := client.DescribeConfigs(background, &kafka.DescribeConfigsRequest{
			Resources: []kafka.DescribeConfigRequestResource{
				{ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{retention}},
			},
		})
		if err == nil {
			err = response.Resources[0].Error
			for _, entry := range response.Resources[0].ConfigEntries {
				value = entry.ConfigValue
			}
		}
		m.sayResult(call, value, err)
	}

	creation, err := client.CreateTopics(background, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: topic, NumPartitions: partitions, ReplicationFactor: 1,
		ConfigEntries: []kafka.ConfigEntry{{ConfigName: retention, ConfigValue: created}},
	}}})
	if err == nil {
		err = creation.Errors[topic]
	}
	m.sayChange("create_topic", err)
	describe("describe_configs")

	change, err := client.AlterConfigs(background, &kafka.AlterConfigsRequest{Resources: []kafka.AlterConfigRequestResource{{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
		Configs: []kafka.AlterConfigRequestConfig{{Name: retention, Value: altered}},
	}}})
	if err == nil {
		for _, each := range change.Errors {
			err = cmp.Or(err, each)
		}
	}
	m.sayChange("alter_configs", err)

	increment, err := client.IncrementalAlterConfigs(background, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: retention, Value: incremented}},
		}},
	})
	if err == nil {
		err = increment.Resources[0].Error
	}
	m.sayChange("incremental_alter_configs", err)
	describe("describe_altered_configs")

	isOurs := func(group kafka.ListGroupsResponseGroup) bool { return group.GroupID == m.task["group"] }
	if listed, err := client.ListGroups(background, &kafka.ListGroupsRequest{}); err != nil {
		m.sayResult("list_groups", nil, err)
	} else {
		m.sayResult("list_groups", slices.ContainsFunc(listed.Groups, isOurs), listed.Error)
	}
	if cluster, err := client.Metadata(background, &kafka.MetadataRequest{}); err != nil {
		m.sayResult("describe_cluster", nil, err)
	} else {
		m.sayResult("describe_cluster", len(cluster.Brokers), nil)
	}
}

func transport(m *member) *kafka.Transport {
	return &kafka.Transport{ClientID: m.name, SASL: login}
}

func logger(m *member) kafka.Logger {
	return log.New(os.Stderr, m.name+" ", log.Lmicroseconds|log.Lmsgprefix)
}
