// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"flag"
	"io"
	"slices"
	"strings"
	"testing"
)

// program has one flag of each kind of list.
type program struct {
	numbers []int
	words   []string
}

func (p *program) Flags(f *flag.FlagSet) {
	List(f, &p.numbers, "n", "1,2", "", Between(1, 9))
	List(f, &p.words, "w", "a", "", OneOf("a", "b"))
}
func (p *program) Check() error                                     { return nil }
func (p *program) Measure(context.Context, *Bench) ([]Table, error) { return nil, nil }

func TestParse(t *testing.T) {
	for _, c := range []struct {
		args, err string
		numbers   []int
		words     []string
	}{
		{"", "", []int{1, 2}, []string{"a"}},
		{"-n 3 -w b,a -o markdown", "", []int{3}, []string{"b", "a"}},
		{"-n 1,10", "want numbers from 1 to 9", nil, nil},
		{"-n 1,2,01", "01 is there twice", nil, nil},
		{"-w c", "want some of a,b", nil, nil},
		{"-o xml", "-o xml: want text or markdown", nil, nil},
		{"all", `unexpected argument "all"`, nil, nil},
	} {
		p := &program{}
		err := new(Bench).Parse(p, strings.Fields(c.args), io.Discard)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: error %v, want %s", c.args, err, c.err)
			}
		} else if err != nil || !slices.Equal(p.numbers, c.numbers) || !slices.Equal(p.words, c.words) {
			t.Errorf("%s: %v %v, error %v", c.args, p.numbers, p.words, err)
		}
	}
}

func TestTurns(t *testing.T) {
	var got []int
	for round, side := range Turns(3, 2) {
		got = append(got, 10*round+side)
		if len(got) == 5 {
			break
		}
	}
	if want := []int{0, 1, 11, 10, 20}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
