// SPDX-License-Identifier: Apache-2.0

// Shop is the program of docs/tutorial.md. It embeds one member of a cluster of three on this machine, and runs the
// commands that you type.
package main

import (
	"bufio"
	"bytes"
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

	s := shop{d, space, prices}
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			answer, err := s.command(ctx, lines.Text())
			if err != nil {
				answer = err.Error()
			}
			fmt.Println(answer)
		}
	}()
	<-ctx.Done()
}

// A shop is the state of one running member.
type shop struct {
	daemon *daemon.Daemon
	space  *replicated.Space
	prices *replicated.Map[string]
}

// command runs one typed line, and returns its answer.
func (s shop) command(ctx context.Context, line string) (string, error) {
	verb, arguments, _ := strings.Cut(line, " ")
	key, value, _ := strings.Cut(arguments, " ")
	switch verb {
	case "put":
		return "committed", s.prices.Put(ctx, key, value)
	case "get":
		return s.prices.Get(ctx, key)
	case "lead":
		go lead(ctx, s.space)
		return "candidate", nil
	case "backup":
		return "saved", backup(ctx, s.daemon, arguments)
	case "restore":
		return "restored", restore(ctx, s.daemon, arguments)
	case "crash":
		os.Exit(1) // skips Close, as kill -9 would
	}
	return "", errors.New("commands: put KEY VALUE, get KEY, lead, backup FILE, restore FILE, crash")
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

// backup saves all data. It buffers the export, so that a failed one leaves an earlier file intact.
func backup(ctx context.Context, d *daemon.Daemon, file string) error {
	var export bytes.Buffer
	if err := d.Export(ctx, &export, daemon.ExportOptions{}); err != nil {
		return err
	}
	return os.WriteFile(file, export.Bytes(), 0o600)
}

// restore replaces the data of the whole cluster with a backup.
func restore(ctx context.Context, d *daemon.Daemon, file string) error {
	export, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return d.Import(ctx, bytes.NewReader(export), daemon.ImportOptions{Exact: true})
}
