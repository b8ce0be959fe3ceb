// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// terminal interprets the output of a Screen. It fails the test if a line is written below the last row.
type terminal struct {
	t             *testing.T
	mu            sync.Mutex // for the others
	columns, rows int
	other         bool   // the alternate screen is shown
	screen        string // text on it
	shell         string // text of the normal screen
	writes        int
}

func (m *terminal) size() (columns, rows int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.columns, m.rows
}

func (m *terminal) resize(columns, rows int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.columns, m.rows = columns, rows
}

func (m *terminal) text() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.screen
}

func (m *terminal) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writes++
	text := string(p)
	if rest, ok := strings.CutPrefix(text, enterScreen); ok {
		m.other, text = true, rest
	}
	if rest, ok := strings.CutPrefix(text, leaveScreen); ok {
		m.other, text = false, rest
		m.shell += text
		return len(p), nil
	}
	text, ok := strings.CutPrefix(text, topLeft+clearLine)
	if !m.other || !ok {
		m.t.Errorf("written outside of the screen: %q", p)
	}
	text, cleared := strings.CutSuffix(text, "\n"+clearBelow)
	rows := strings.Count(text, "\n") + 1
	if rows > m.rows || cleared != (rows < m.rows) {
		m.t.Errorf("%d lines on %d rows, the rest cleared: %v", rows, m.rows, cleared)
	}
	m.screen = strings.ReplaceAll(text, "\n"+clearLine, "\n")
	return len(p), nil
}

// TestScreen: each report replaces the previous one, also after the user has changed the size of the terminal. The last
// one stays.
func TestScreen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &terminal{t: t, columns: 80, rows: 4, shell: "$ evensong status --watch\n"}
		s := &Screen{W: m, Size: m.size}
		reports := []string{"one\x1b[2J" + strings.Repeat(" ", 80) + "cut\n", "1\n2\n3\n4\n", "1\n2\n3\n4\n5\n"}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			done <- s.show(ctx, time.Second, func() (func(int) string, error) {
				if len(reports) == 0 {
					return nil, errors.New("no daemon")
				}
				text := reports[0]
				reports = reports[1:]
				return func(columns int) string { return strings.ReplaceAll(text, "5", strings.Repeat("5", columns)) }, nil
			})
		}()
		see := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := m.text(); got != want {
				t.Errorf("the screen has %q, want %q", got, want)
			}
		}
		see(time.Millisecond, `one\u001b[2J`+strings.Repeat(" ", 68))
		see(time.Second, "1\n2\n3\n4")
		see(time.Second, "1\n2\n3\n(2 more lines)")
		m.resize(3, 9)
		see(resizeLook, "1\n2\n3\n4\n555")
		see(time.Second, "no\ndae\nmon")
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if want := "$ evensong status --watch\nno\ndae\nmon\n"; m.other || m.shell != want || m.writes != 6 {
			t.Errorf("after %d writes, the terminal has %q, want %q; alternate screen: %v", m.writes, m.shell, want, m.other)
		}
	})
}

// TestScreenWithoutReport: the terminal stays as it is.
func TestScreenWithoutReport(t *testing.T) {
	s := &Screen{W: &terminal{t: t}}
	want := errors.New("no daemon")
	if err := s.show(t.Context(), time.Second, func() (func(int) string, error) { return nil, want }); err != want {
		t.Errorf("%v, want %v", err, want)
	}
}
