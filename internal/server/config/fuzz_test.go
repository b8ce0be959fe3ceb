// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"evensong/internal/testing/testtext"
)

// FuzzParse: no text makes the parser panic or hang, and each problem refers to a place in the text. A file without
// errors obeys the bounds of later code, and can be shown and compared.
func FuzzParse(f *testing.F) {
	files, _ := filepath.Glob("testdata/*/*.conf")
	for _, name := range files {
		data := testtext.ReadFile(f, name)
		f.Add(data)
	}
	f.Add([]byte("Spread_Segment 10.0.0.255 { a 10.0.0.1 { C D M 1.1.1.1 } b=c } Window=1 DebugFlags={!ALL PRINT}RouteMatrix{{}}"))
	f.Add([]byte("ActiveIPVersion = IPv6\rSpread_Segment 10.0.0.255, [ff02::1]:7;unicast { 10.0.0.1; a 010.0.0.2 VirtualID = 3;b { C 1.1.1.1 } [fd00::1] VirtualID=x }"))
	f.Add([]byte("ETCD_NAME=a\nARGS=--data-dir=b\npeer-transport-security:\n  key-file: c\n"))
	f.Add([]byte("\xff\xfeS\x00p\x00\n\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 20_000 {
			return // keeps the fuzzer fast; TestLimits has the large ones
		}
		c, err := Parse("f", data)
		problems, isProblems := errors.AsType[Problems](err)
		if err != nil && (!isProblems || problems.Errors() == 0) {
			t.Fatalf("error without an error: %#v", err)
		}
		lines := strings.Split(plainText(data), "\n")
		for _, p := range append(problems, c.Warnings...) {
			if p.Line == 0 {
				continue
			}
			if p.Line < 1 || p.Line > len(lines) || p.Col < 1 || p.Col > utf8.RuneCountInString(lines[p.Line-1])+1 {
				t.Errorf("problem outside of the file: %v", p)
			}
			if p.Text == "" || strings.Contains(p.String(), "\n") {
				t.Errorf("problem is not one line: %q", p)
			}
		}
		_ = NewReport(&c, err).WriteText(io.Discard, TextOptions{Origin: true, All: true})
		if err != nil {
			return
		}
		if len(c.Daemons) == 0 || len(c.Daemons) > MaxDaemons || len(c.Segments) == 0 {
			t.Errorf("%d daemons, %d segments", len(c.Daemons), len(c.Segments))
		}
		names := map[string]bool{}
		for _, d := range c.Daemons {
			if checkDaemonName(d.Name) != nil || len(d.Name) > MaxNameLength || names[d.Name] || d.Addr.Port() == 0 || !d.Addr.Addr().IsValid() && d.Host == "" ||
				d.Segment >= len(c.Segments) || len(d.Interfaces) > MaxInterfaces {
				t.Errorf("daemon %+v", d)
			}
			names[d.Name] = true
		}
		if r := c.Ring; r.Global > 0 && r.Personal > r.Global || r.Personal > 0 && r.AcceleratedWindow > r.Personal {
			t.Errorf("ring %+v", r)
		}
		facts := FactsOf(&c, c.Timers.TokenTimeout)
		if b, err := facts.AppendBinary(nil); err != nil || len(b) >= MaxFactsSize || len(Diff(facts, facts, ab)) > 0 {
			t.Errorf("facts: %d bytes, %v, %q", len(b), err, Diff(facts, facts, ab))
		}
	})
}
