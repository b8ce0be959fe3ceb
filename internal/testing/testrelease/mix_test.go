// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// An ending records why a test ends early.
type ending struct {
	testing.TB
	text string
}

func (e *ending) Skipf(format string, args ...any) {
	e.text = "skip: " + fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func (e *ending) Fatal(args ...any) {
	e.text = "fail: " + fmt.Sprint(args...)
	runtime.Goexit()
}

func TestMix(t *testing.T) {
	for _, c := range []struct{ setting, commit, want string }{
		{"", First, "run"},
		{"all", First, "run"},
		{"previous", Previous, "run"},
		{"previous", All[len(All)-2], "skip: EVENSONG_RELEASES="},
		{"latest", Previous, `fail: unknown value "latest" of EVENSONG_RELEASES`},
	} {
		t.Setenv("EVENSONG_RELEASES", c.setting)
		e := &ending{t, "run"}
		var test sync.WaitGroup
		test.Go(func() { Mix(e, c.commit) })
		test.Wait()
		if !strings.HasPrefix(e.text, c.want) {
			t.Errorf("%q with %.8s: got %q, want %q", c.setting, c.commit, e.text, c.want)
		}
	}
}
