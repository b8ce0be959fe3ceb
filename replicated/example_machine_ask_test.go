// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"fmt"
	"log"
	"strings"

	"evensong/replicated"
)

// Index is a state machine with texts.
type Index struct{ Texts []string }

// Apply adds a text, and returns its number.
func (x *Index) Apply(_ replicated.Moment, text string) int {
	x.Texts = append(x.Texts, text)
	return len(x.Texts) - 1
}

// Answer finds a word in this program's share of the texts.
func (x *Index) Answer(share replicated.Share, word string) []int {
	var found []int
	from, to := share.Range(len(x.Texts))
	for i := from; i < to; i++ {
		if strings.Contains(x.Texts[i], word) {
			found = append(found, i)
		}
	}
	return found
}

// Two programs search together.
func ExampleAsk() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	var index *replicated.Object[*Index, string, int]
	for range 2 { // usually on two machines
		s, err := replicated.Open(ctx, address, "library")
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		if index, err = replicated.OpenMachine(ctx, s, "index", func() *Index { return &Index{} }); err != nil {
			log.Fatal(err)
		}
	}
	for _, text := range []string{"red apple", "green apple", "blue plum", "green pear", "red plum", "red pear"} {
		if _, err := index.Do(ctx, text); err != nil {
			log.Fatal(err)
		}
	}

	answers, err := replicated.Ask(ctx, index, "red")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(answers) // in the order of the shares
	// Output: [[0] [4 5]]
}
