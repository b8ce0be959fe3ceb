// SPDX-License-Identifier: Apache-2.0

// Counter counts the lines that users type into all programs of its group. The groups tutorial explains it.
//
//	go run ./examples/counter ADDRESS NAME
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"evensong/client"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: counter ADDRESS NAME")
	}
	ctx := context.Background()
	c, err := client.Dial(ctx, os.Args[1], client.WithName(os.Args[2]))
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Join(ctx, "counter"); err != nil {
		log.Fatal(err)
	}
	tell := func(counts map[string]int) {
		data, _ := json.Marshal(counts)
		if err := c.Send(ctx, "counter", data); err != nil {
			log.Fatal(err)
		}
	}
	go func() { // each run of the program counts its own lines
		run, lines := rand.Text(), bufio.NewScanner(os.Stdin)
		for n := 1; lines.Scan(); n++ {
			tell(map[string]int{run: n})
		}
	}()
	counts, total := map[string]int{}, 0
	for event, err := range c.Events(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		switch event := event.(type) {
		case *client.View: // the members have changed: tell them what I know
			fmt.Printf("members: %v (%v: %v)\n", event.Members, event.Cause, event.Detail)
			tell(counts)
		case *client.Message:
			var news map[string]int
			json.Unmarshal(event.Data, &news)
			for run, n := range news {
				total += max(0, n-counts[run])
				counts[run] = max(n, counts[run])
			}
			fmt.Println("total:", total)
		}
	}
}
