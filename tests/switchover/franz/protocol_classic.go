//go:build classic

package main

import "github.com/twmb/franz-go/pkg/kgo"

func consumerProtocol() kgo.Opt {
	panic("this version of franz-go has no option for the consumer protocol")
}
