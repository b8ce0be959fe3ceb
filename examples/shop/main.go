// SPDX-License-Identifier: Apache-2.0

// Shop is the program of docs/tutorial.md. It embeds one member of a cluster of three on this machine, and runs the
// commands that you type.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"evensong/daemon"
	"evensong/replicated"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: shop a|b|c IP:PORT PEER-IP:PORT")
	}
	address, err := netip.ParseAddrPort(os.Args[2])
	check(err)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	member(ctx, os.Args[1], address, os.Args[3])
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// member runs one member until ctx ends.
func member(ctx context.Context, name string, address netip.AddrPort, peer string) {
	fmt.Println("waiting for the other members")
	d, err := daemon.Start(ctx, daemon.Config{
		Cluster: "shop", Name: name, Voters: []string{"a", "b", "c"},
		Bind: address, PeerHosts: []string{peer},
		StateDir: "shop-" + name, AdminSocket: true,
	})
	check(err)
	defer d.Close()
	space, err := d.Open(ctx, "shop")
	check(err)
	prices, err := replicated.OpenMap[string](ctx, space, "prices")
	check(err)
	fmt.Println("ready")

	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			answer, err := command(ctx, space, prices, lines.Text())
			if err != nil {
				answer = err.Error()
			}
			fmt.Println(answer)
		}
	}()
	<-ctx.Done()
}

// command runs one typed line, and returns its answer.
func command(ctx context.Context, space *replicated.Space, prices *replicated.Map[string], line string) (string, error) {
	verb, arguments, _ := strings.Cut(line, " ")
	key, value, _ := strings.Cut(arguments, " ")
	switch verb {
	case "put":
		return "committed", prices.Put(ctx, key, value)
	case "get":
		return prices.Get(ctx, key)
	case "lead":
		go lead(ctx, space)
		return "candidate", nil
	case "crash":
		os.Exit(1) // skips Close, as kill -9 would
	}
	return "", errors.New("commands: put KEY VALUE, get KEY, lead, crash")
}

// lead takes part in the election until ctx ends.
func lead(ctx context.Context, space *replicated.Space) {
	err := space.Lead(ctx, "billing", func(ctx context.Context, token replicated.Token) error {
		fmt.Println("leading with token", token)
		<-ctx.Done() // the leader's work goes here
		return nil
	})
	if ctx.Err() == nil {
		log.Print(err)
	}
}
