// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/replicated"
)

// oracle returns the value that an operation or a question names.
type oracle struct{ Calls int }

var oracleValues = map[string]any{
	"error": io.EOF, "number": 7, "cut": "caf\xc3", "func": struct{ f func() }{func() {}}, "chan": make(chan int),
}

func (o *oracle) Apply(_ Moment, name string) any {
	o.Calls++
	return oracleValues[name]
}

func (*oracle) Answer(_ Share, name string) any { return oracleValues[name] }

// No result changes in silence, and the copies agree although only the caller's one inspects a result.
func TestResultsKeepContent(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		a, b := start(c, zero[oracle]), start(c, zero[oracle])
		for _, o := range []*object[*oracle, string, any]{a, b, a} {
			for _, name := range []string{"func", "chan"} {
				_, err := o.Do(ctx, name)
				if !errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), "it took effect") {
					t.Error(err)
				}
			}
			for name, want := range map[string]any{"error": io.EOF, "number": 7.0, "cut": "caf\xc3", "nil": nil} {
				got, err := o.Do(ctx, name)
				if got != want || err != nil {
					t.Errorf("%s: %#v, %v", name, got, err)
				}
			}
		}
		for name, want := range map[string]string{
			"error": "is an error", "cut": "UTF-8", "func": "lost", "number": "[7 7]",
		} {
			got := fmt.Sprint(replicated.Ask(ctx, a.Object, name))
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", name, got, want)
			}
		}
	})
}
