// The commands and events of ../../README.md, for adapters in Go. A build tag selects the library.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	partitions           = 2
	pause                = 100 * time.Millisecond
	recordsInTransaction = 3
	abortsEvery          = 5
	changeTime           = time.Second
	workTime             = time.Second

	retention                     = "retention.ms"
	created, altered, incremented = "1000000000", "2000000000", "3000000000"
)

var (
	bootstrap, user, password = os.Args[1], os.Args[2], os.Args[3]

	background = context.Background()
	printing   sync.Mutex
)

type fields map[string]any

// A client that a command has started.
type member struct {
	name    string
	task    map[string]string
	closing context.Context
	number  int
}

// Runs each command in a goroutine, with the function of its name.
func serve(works map[string]func(*member)) {
	closers := map[string]context.CancelFunc{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		work, name := words[0], words[1]
		if work == "close" {
			closers[name]()
			continue
		}
		m := &member{name: name, task: map[string]string{}}
		m.closing, closers[name] = context.WithCancel(background)
		for _, pair := range words[2:] {
			key, value, _ := strings.Cut(pair, "=")
			m.task[key] = value
		}
		go m.run(works[work])
	}
}

func (m *member) run(work func(*member)) {
	defer func() {
		last := fields{}
		if failure := recover(); failure != nil {
			last["error"] = fmt.Sprint(failure)
		}
		m.say("closed", last)
	}()
	work(m)
}

func (m *member) isOpen() bool {
	return m.closing.Err() == nil
}

// Returns the partition and the value of the next record to send.
func (m *member) nextRecord() (int32, []byte) {
	number := m.number
	m.number++
	return int32(number % partitions), fmt.Appendf(nil, "%s:%d", m.name, number)
}

func (m *member) say(event string, all fields) {
	all["member"], all["event"] = m.name, event
	printing.Lock()
	defer printing.Unlock()
	check(json.NewEncoder(os.Stdout).Encode(all))
}

func (m *member) sayRecord(event string, partition int32, offset int64, value []byte) {
	m.say(event, fields{"partition": partition, "offset": offset, "value": latin1(value)})
}

// Reports a record of the command read, and returns whether more are wanted.
func (m *member) take(offset int64, key, value []byte, timestamp time.Time) bool {
	record := fields{"offset": offset, "key": nil, "value": nil, "timestamp": timestamp.UnixMilli()}
	if key != nil {
		record["key"] = latin1(key)
	}
	if value != nil {
		record["value"] = latin1(value)
	}
	m.say("record", record)
	m.number++
	return m.number < must(strconv.Atoi(m.task["most"])) && int(offset) < must(strconv.Atoi(m.task["last"]))
}

func latin1(bytes []byte) string {
	runes := make([]rune, len(bytes))
	for i, each := range bytes {
		runes[i] = rune(each)
	}
	return string(runes)
}

// Reports what has become of a record that was sent.
func (m *member) sayOutcome(partition int32, offset int64, value []byte, err error) {
	if err != nil {
		m.say("failed", fields{"value": string(value), "error": err.Error()})
	} else {
		m.sayRecord("acknowledged", partition, offset, value)
	}
}

// Reports an error, and returns whether there was none.
func (m *member) isFine(err error) bool {
	if err != nil {
		m.say("error", fields{"error": err.Error()})
	}
	return err == nil
}

// Reports the result of an admin call.
func (m *member) sayResult(call string, value any, err error) {
	if err != nil {
		m.say("result", fields{"call": call, "error": err.Error()})
	} else {
		m.say("result", fields{"call": call, "value": value})
	}
}

// Reports the result of an admin call that changes something, and lets the brokers learn of the change.
func (m *member) sayChange(call string, err error) {
	m.sayResult(call, true, err)
	time.Sleep(changeTime)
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
