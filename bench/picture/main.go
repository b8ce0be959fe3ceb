// SPDX-License-Identifier: Apache-2.0

// Picture draws the README's comparison with etcd, Raft and Corosync. It takes the figures from the tables of the
// manual, whose pages name the commands that measure them. From the root of the repository:
//
//	go run -C bench ./picture
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
)

const (
	messagesPage = "docs/performance.md"
	dataPage     = "docs/data-performance.md"
	picturePath  = "docs/pictures/compared.svg"
)

// A table is found by its page and the heading above it.
type table struct{ page, heading string }

var (
	fullLoad = table{messagesPage, "Full load"}
	mixes    = table{dataPage, "Reads and puts together"}
	reads    = table{dataPage, "Reads"}
	updates  = table{dataPage, "Updates"}
	port     = table{dataPage, "etcd's clients"}
	pauses   = table{dataPage, "When a member fails"}
)

// A comparison divides a column of a row by the largest of some others, so that more than 1 is better for Evensong.
// Column 0 has the row's name. Without a divisor, the column is a ratio already.
type comparison struct {
	label string
	table
	row      string
	dividend int
	divisors []int
}

func by(columns ...int) []int { return columns }

type peer struct {
	title string
	rows  []comparison
}

var peers = []peer{
	{"Raft (hashicorp/raft): 255 callers read and put", []comparison{
		{"5 % puts; only Evensong trusts clocks", mixes, "5 % puts, 85", 1, by(4, 5, 6)},
		{"1 % puts; only Evensong trusts clocks", mixes, "1 % puts, 85", 1, by(4, 5, 6)},
		{"5 % puts; both trust clocks", mixes, "5 % puts, 85", 1, by(2)},
		{"1 % puts; both trust clocks", mixes, "1 % puts, 85", 1, by(2)},
		{"5 % puts; neither trusts clocks", mixes, "5 % puts, 85", 3, by(4, 5, 6)},
	}},
	{"Raft: only updates, or only reads", []comparison{
		{"puts; the plain library", updates, "256 callers", 1, by(2)},
		{"puts; Raft batches at all members", updates, "256 callers", 1, by(4)},
		{"puts; Raft batches at its leader", updates, "256 callers", 1, by(3)},
		{"puts on disk; the best Raft", updates, "on disk, 256 callers", 1, by(2, 3, 4)},
		{"one writer; Raft's is at a follower", updates, "1 caller", 1, by(4)},
		{"one writer; Raft's is at its leader", updates, "1 caller", 1, by(2)},
		{"reads without clocks; the best Raft", reads, "linearizable, 256 callers", 1, by(2, 3, 4)},
		{"the same, with one caller", reads, "linearizable, 1 caller", 1, by(2, 4)},
		{"pause when its leader dies", pauses, "the leader's process dies", 3, by(1)},
		{"pause when a follower hangs", pauses, "a member hangs for 1 s", 3, by(1)},
	}},
	{"etcd 3.7, with the same client", []comparison{
		{"puts on disk", port, "put, 64 callers", 1, by(2)},
		{"linearizable reads", port, "linearizable read, 64 callers", 1, by(2)},
		{"watch events", port, "watch event", 1, by(2)},
		{"lease renewals", port, "lease renewal", 1, by(2)},
		{"pause when its leader dies", pauses, "the leader's process dies", 4, by(2)},
		{"pause when a follower hangs", pauses, "a member hangs for 1 s", 4, by(2)},
	}},
	{"Corosync, with ordered messages", []comparison{
		{"messages of 100 bytes", fullLoad, "100 bytes", 4, nil},
		{"messages of 65,000 bytes", fullLoad, "65,000 bytes", 4, nil},
	}},
}

func main() {
	log.SetFlags(0)
	svg, err := draw(os.DirFS(".."))
	if err != nil {
		log.Fatal(err)
	}
	err = os.WriteFile("../"+picturePath, []byte(svg), 0o644)
	if err != nil {
		log.Fatal(err)
	}
}

// ratio returns how many times as good Evensong is. text is the page that has the table.
func (c comparison) ratio(text string) (float64, error) {
	_, section, _ := strings.Cut(text, "\n## "+c.heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, row, found := strings.Cut("\n"+section, "\n| "+c.row)
	if !found {
		return 0, fmt.Errorf("%s has no row %q below %q", c.page, c.row, c.heading)
	}
	row, _, _ = strings.Cut(row, "\n")
	cells := strings.Split(row, "|")
	dividend, err := figure(cells, c.dividend)
	if err != nil || c.divisors == nil {
		return dividend, err
	}
	var largest float64
	for _, column := range c.divisors {
		divisor, err := figure(cells, column)
		if err != nil {
			return 0, err
		}
		largest = max(largest, divisor)
	}
	return dividend / largest, nil
}

var ornaments = strings.NewReplacer("*", "", ",", "", "×", "", " ", "")

func figure(cells []string, column int) (float64, error) {
	if column < len(cells) {
		n, err := strconv.ParseFloat(ornaments.Replace(cells[column]), 64)
		if err == nil && n > 0 {
			return n, nil
		}
	}
	return 0, fmt.Errorf("column %d of the row %q has no positive figure", column, strings.Join(cells, "|"))
}
