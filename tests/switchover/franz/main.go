// Applications with franz-go. Arguments: one properties file for each member. See roles.py.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	abortsEvery         = 5
	burstsInTransaction = 3
	printsEvery         = 50 * time.Millisecond
)

var (
	ctx = context.Background()

	printing sync.Mutex
	pending  []*event
)

type place struct {
	topic     string
	partition int32
}

// An event that is not printed yet. One with a count is a run of records.
type event struct {
	start          string
	kind, writer   string
	place          place
	offset, number int64
	count          int64
}

// One client.
type member struct {
	values map[string]string
	topics []string
	places []place
	sent   int
	last   *event
}

func main() {
	for _, file := range os.Args[1:] {
		go newMember(file).run()
	}
	for range time.Tick(printsEvery) {
		printPending()
	}
}

func newMember(file string) *member {
	m := &member{values: map[string]string{}}
	for line := range strings.Lines(string(must(os.ReadFile(file)))) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		m.values[key] = value
	}
	m.topics = strings.Split(m.values["test.topics"], ",")
	for partition := range m.number("test.partitions") {
		for _, topic := range m.topics {
			m.places = append(m.places, place{topic, int32(partition)})
		}
	}
	return m
}

func (m *member) run() {
	defer func() {
		if failure := recover(); failure != nil {
			m.say("fatal", failure)
		}
	}()
	works := map[string]func(){
		"produce": m.produce, "transact": m.transact, "copy": m.copy, "subscribe": m.subscribe, "assign": m.assign,
	}
	works[m.values["test.work"]]()
}

func (m *member) produce() {
	client := must(kgo.NewClient(m.options()...))
	report := func(record *kgo.Record, err error) {
		if err != nil {
			m.say("fatal", string(record.Value), err)
		} else {
			m.sayRecord("acknowledged", record)
		}
	}
	m.waitForSwitch()
	for due := time.Now(); m.isSwitchedOn(); {
		for _, record := range m.nextBurst() {
			client.Produce(ctx, record, report)
		}
		due = due.Add(m.duration("test.pause.ms"))
		time.Sleep(time.Until(due))
	}
	check(client.Flush(ctx))
	m.say("done")
}

func (m *member) transact() {
	client := must(kgo.NewClient(m.options(kgo.TransactionalID(m.values["test.transactional.id"]))...))
	_, _, err := client.ProducerID(ctx)
	check(err)
	m.waitForSwitch()
	for turn := 1; m.isSwitchedOn(); turn++ {
		var sent []*kgo.Record
		first := kgo.AbortingFirstErrPromise(client)
		check(client.BeginTransaction())
		for range burstsInTransaction {
			for _, record := range m.nextBurst() {
				sent = append(sent, record)
				client.Produce(ctx, record, first.Promise())
			}
			time.Sleep(m.duration("test.pause.ms"))
		}
		check(client.Flush(ctx))
		if m.isFine(first.Err()) && turn%abortsEvery != 0 && m.isFine(client.EndTransaction(ctx, kgo.TryCommit)) {
			for _, record := range sent {
				m.sayRecord("acknowledged", record)
			}
		} else {
			check(client.EndTransaction(ctx, kgo.TryAbort))
		}
	}
	m.say("done")
}

func (m *member) copy() {
	session := must(kgo.NewGroupTransactSession(m.groupOptions(kgo.TransactionalID(m.values["test.transactional.id"]))...))
	for {
		records := m.poll(session.Client())
		if len(records) == 0 {
			continue
		}
		first := kgo.AbortingFirstErrPromise(session.Client())
		check(session.Begin())
		for _, record := range records {
			value := fmt.Appendf(nil, "%s %s %d %s", m.values["test.role"], record.Topic, record.Offset, record.Value)
			session.Produce(ctx, &kgo.Record{Topic: m.values["test.output"], Partition: record.Partition, Value: value}, first.Promise())
		}
		// The session aborts by itself after a rebalance, and reads the records again.
		if must(session.End(ctx, kgo.TransactionEndTry(m.isFine(first.Err())))) {
			for _, record := range records {
				m.sayRecord("read", record)
			}
		}
		time.Sleep(m.duration("test.pause.ms"))
	}
}

// With its defaults, franz-go reads the records of its last poll again after any rebalance. These options prevent that.
func (m *member) subscribe() {
	if m.values["commits"] == "marks" {
		m.subscribeWithMarks()
		return
	}
	commit := func(ctx context.Context, client *kgo.Client, _ map[string][]int32) {
		m.isFine(client.CommitUncommittedOffsets(ctx))
	}
	m.read(must(kgo.NewClient(m.groupOptions(kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsRevoked(commit))...)))
}

// Only marked records are committed, also by the default handler for revoked partitions.
func (m *member) subscribeWithMarks() {
	client := must(kgo.NewClient(m.groupOptions(kgo.BlockRebalanceOnPoll(), kgo.AutoCommitMarks())...))
	for {
		for _, record := range m.poll(client) {
			m.sayRecord("read", record)
			client.MarkCommitRecords(record)
		}
		client.AllowRebalance()
	}
}

func (m *member) assign() {
	m.read(must(kgo.NewClient(m.options(kgo.ConsumeTopics(m.topics...))...)))
}

func (m *member) read(client *kgo.Client) {
	for {
		for _, record := range m.poll(client) {
			m.sayRecord("read", record)
		}
		client.AllowRebalance()
	}
}

func (m *member) poll(client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(topic string, partition int32, err error) { m.say("error", topic, partition, err) })
	return fetches.Records()
}

func (m *member) waitForSwitch() {
	m.say("ready")
	for !m.isSwitchedOn() {
		time.Sleep(50 * time.Millisecond)
	}
}

func (m *member) isSwitchedOn() bool {
	_, err := os.Stat(m.values["test.switch"])
	return err == nil
}

func (m *member) nextBurst() (records []*kgo.Record) {
	to := m.places[m.sent/m.number("test.burst")%len(m.places)]
	for range m.number("test.burst") {
		value := fmt.Appendf(nil, "%s:%d", m.values["test.role"], m.sent)
		m.sent++
		records = append(records, &kgo.Record{Topic: to.topic, Partition: to.partition, Value: value})
	}
	return records
}

func (m *member) options(more ...kgo.Opt) []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(m.values["bootstrap.servers"]),
		kgo.ClientID(m.values["client.id"]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
			return time.Now().Format("15:04:05.000 ") + m.values["client.id"] + " "
		})),
	}
	if m.values["linger.ms"] != "" {
		options = append(options, kgo.ProducerLinger(m.duration("linger.ms")))
	}
	return append(options, more...)
}

func (m *member) groupOptions(more ...kgo.Opt) []kgo.Opt {
	options := m.options(
		kgo.ConsumerGroup(m.values["test.group"]),
		kgo.ConsumeTopics(m.topics...),
		kgo.OnPartitionsAssigned(m.sayIfAny("ready")),
		kgo.OnPartitionsLost(m.sayIfAny("error partitions lost")),
	)
	if m.values["balancer"] == "range" {
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	if m.values["group.protocol"] == "consumer" {
		options = append(options, consumerProtocol())
	}
	if id := m.values["group.instance.id"]; id != "" {
		options = append(options, kgo.InstanceID(id))
	}
	return append(options, more...)
}

func (m *member) number(key string) int {
	return must(strconv.Atoi(m.values[key]))
}

func (m *member) duration(key string) time.Duration {
	return time.Duration(m.number(key)) * time.Millisecond
}

func (m *member) isFine(err error) bool {
	if err != nil {
		m.say("error", err)
	}
	return err == nil
}

func (m *member) sayIfAny(what string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		if len(partitions) > 0 {
			m.say(what)
		}
	}
}

func (m *member) say(words ...any) {
	printing.Lock()
	defer printing.Unlock()
	m.add(&event{kind: strings.Join(strings.Fields(fmt.Sprintln(words...)), " ")})
}

func (m *member) sayRecord(kind string, record *kgo.Record) {
	writer, digits, _ := strings.Cut(string(record.Value), ":")
	at, number := place{record.Topic, record.Partition}, must(strconv.ParseInt(digits, 10, 64))
	printing.Lock()
	defer printing.Unlock()
	if run := m.last; run != nil && run.count > 0 && run.place == at && run.writer == writer &&
		run.offset+run.count == record.Offset && run.number+run.count == number {
		run.count++
	} else {
		m.add(&event{kind: kind, writer: writer, place: at, offset: record.Offset, number: number, count: 1})
	}
}

func (m *member) add(e *event) {
	e.start = fmt.Sprintf("%d %s %s", time.Now().UnixMilli(), m.values["test.role"], m.values["test.member"])
	m.last = e
	pending = append(pending, e)
}

func printPending() {
	printing.Lock()
	defer printing.Unlock()
	var lines []byte
	for _, e := range pending {
		lines = fmt.Appendf(lines, "%s %s", e.start, e.kind)
		if e.count > 0 {
			lines = fmt.Appendf(lines, " %s %d %d %s:%d %d", e.place.topic, e.place.partition, e.offset, e.writer, e.number, e.count)
		}
		lines = append(lines, '\n')
		e.count = 0 // It cannot grow any more.
	}
	pending = nil
	must(os.Stdout.Write(lines))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
