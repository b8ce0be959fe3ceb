// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// columns is a screen of this width.
type columns int

func (c columns) Width() int  { return int(c) }
func (columns) Prompt(string) {}
func (columns) Close()        {}

// TestLinksInSight: during the conversation, a step and the help, the last 23 lines always show the addresses. The
// addresses take a small part of the output.
func TestLinksInSight(t *testing.T) {
	testlong.Test(t, "several rings in real time")
	t.Parallel()
	for name, screen := range map[string]Screen{"pipe": nil, "terminal": columns(80), "narrow": columns(60)} {
		t.Run(name, func(t *testing.T) {
			s := open3(t, screen)
			at := s.see(0, `Next: kill c(.*\n){50}`)
			if screen == nil {
				s.say("kill c")
			} else {
				s.say("kc")
			}
			at = s.see(at, `Next: start c(.*\n){10}`)
			s.say("?")
			s.see(at, `The same works(.*\n){30}`)
			s.end()

			text := s.heard.String()
			lines := strings.Split(strings.TrimSuffix(text, "Stopping the daemons.\n"), "\n")
			for _, address := range []string{"/#token=", "/simulator", ",127.0.0.1:"} {
				checkInSight(t, lines, address)
			}
			if n := strings.Count(text, "/#token="); n > len(lines)/10 {
				t.Errorf("the addresses come %d times in %d lines", n, len(lines))
			}
		})
	}
}

// checkInSight checks each screenful of lines. It skips the moment between the help and the links that follow it.
func checkInSight(t *testing.T, lines []string, address string) {
	t.Helper()
	for end := 23; end < len(lines); end++ {
		screen := strings.Join(lines[end-23:end], "\n")
		around := strings.Join(lines[end-15:min(end+2, len(lines))], "\n")
		if !strings.Contains(screen, address) && !strings.Contains(around, "keys   line") {
			t.Fatalf("no %q in\n%s", address, screen)
		}
	}
}
