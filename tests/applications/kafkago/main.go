// Prints offset, key and value of each record that kafka-go returns, up to an end offset.
// Arguments: bootstrap server, topic with one partition, group, end offset.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go"
)

func main() {
	end, err := strconv.ParseInt(os.Args[4], 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{os.Args[1]},
		Topic:   os.Args[2],
		GroupID: os.Args[3],
		MaxWait: 500 * time.Millisecond, // Close waits for the last fetch.
	})
	defer reader.Close()
	for {
		message, err := reader.FetchMessage(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d,%x,%x\n", message.Offset, message.Key, message.Value)
		if message.Offset >= end-1 {
			return
		}
	}
}
