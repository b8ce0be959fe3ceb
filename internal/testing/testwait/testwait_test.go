// SPDX-License-Identifier: Apache-2.0

package testwait

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// failure is a test that notes its failure.
type failure struct {
	testing.TB
	text string
}

func (f *failure) Fatal(words ...any) {
	f.text = fmt.Sprint(words...)
	panic(f)
}

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		Until(t, func() bool { return time.Since(begin) > 50*time.Second })

		f, checks := &failure{TB: t}, 0
		defer func() {
			late := time.Since(begin) > 2*patience
			if recover() != f || late || f.text != "not within a minute: rain in the desert" || checks > 2000 {
				t.Errorf("after %v and %d checks: %q", time.Since(begin), checks, f.text)
			}
		}()
		Until(f, func() bool { checks++; return false }, "rain in ", func() string { return "the desert" })
	})
}
