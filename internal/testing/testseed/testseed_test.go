// SPDX-License-Identifier: Apache-2.0

package testseed

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestSpan(t *testing.T) {
	for text, want := range map[string]string{
		"": "1 3", "all": "1 50", "7": "1 7", "17-17": "17 17", "5-9": "5 9",
		"0": "want all", "few": "want all", "9-5": "want all", "-5": "want all", "5-": "want all", "1-2-3": "want all",
	} {
		from, to, err := span(text, 3, 50)
		got := fmt.Sprint(from, " ", to)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestRange(t *testing.T) {
	t.Setenv(variable, "5-9")
	if first, count := Range(t, 3, 50); first != 5 || count != 5 {
		t.Errorf("%d seeds from %d", count, first)
	}
}

// record is a test that fails when it is told to.
type record struct {
	testing.TB
	mu     sync.Mutex
	failed bool
	said   string
}

func (r *record) Helper()      {}
func (r *record) Name() string { return "TestX" }

func (r *record) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

func (r *record) Log(args ...any) { r.say(false, fmt.Sprint(args...)) }

func (r *record) Errorf(format string, args ...any) { r.say(true, fmt.Sprintf(format, args...)) }

func (r *record) say(failed bool, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = r.failed || failed
	r.said += text
}

func TestEndsWithTheFirstFailure(t *testing.T) {
	t.Setenv(variable, "5-1000000000000")
	r := &record{TB: t}
	var seen []uint64
	for seed := range Of(r, 1, 1) {
		seen = append(seen, seed)
		r.failed = seed == 8
	}
	if !slices.Equal(seen, []uint64{5, 6, 7, 8}) || !strings.Contains(r.said, "EVENSONG_SEEDS=8-8 go test -run '^TestX$'") {
		t.Errorf("it tries %v, and says %q", seen, r.said)
	}

	r = &record{TB: t}
	Each(r, 1, 1, func(seed uint64) string {
		if seed < 1000 {
			return ""
		}
		return "is wrong"
	})
	if !strings.Contains(r.said, ": is wrong\nto repeat: EVENSONG_LONG=all EVENSONG_SEEDS=10") {
		t.Errorf("it says %q", r.said)
	}
}

func TestSeedOfAPanic(t *testing.T) {
	t.Setenv(variable, "5-9")
	r := &record{TB: t}
	defer func() {
		if recover() == nil || !strings.Contains(r.said, "EVENSONG_SEEDS=6-6 ") {
			t.Errorf("it says %q", r.said)
		}
	}()
	for seed := range Of(r, 1, 1) {
		if seed == 6 {
			panic("a bug")
		}
	}
}
