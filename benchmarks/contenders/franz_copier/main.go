// A tuned copier on franz-go. It keeps neither offsets nor state, so it is a bound for the tools that use a client library.
// It copies whole topics to topics of the same names, which must exist.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	source      = flag.String("source", "", "bootstrap servers")
	destination = flag.String("destination", "", "bootstrap servers")
	codec       = flag.String("codec", "none", "none, gzip, snappy, lz4 or zstd")
	codecs      = map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
		"gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	}
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect takes the CA and the login from the environment.
func connect(servers string, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(servers, ",")...))
	if roots := x509.NewCertPool(); roots.AppendCertsFromPEM([]byte(os.Getenv("CA_PEM"))) {
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	if user := os.Getenv("SCRAM_USER"); user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: os.Getenv("SCRAM_PASSWORD")}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	return client
}

func main() {
	flag.Parse()
	reader := connect(*source,
		kgo.ConsumeTopics(flag.Args()...),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxPartitionBytes(2<<20),
	)
	writer := connect(*destination,
		kgo.MaxBufferedRecords(100_000),
		kgo.ProducerBatchCompression(codecs[*codec]),
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	written := func(_ *kgo.Record, err error) { check(err) }
	for ctx := context.Background(); ; {
		for records := reader.PollFetches(ctx).RecordIter(); !records.Done(); {
			writer.Produce(ctx, records.Next(), written)
		}
	}
}
