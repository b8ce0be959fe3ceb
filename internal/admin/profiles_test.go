// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"
)

func getProfile(path string) *httptest.ResponseRecorder {
	return ask(NewServer(Config{}, &fake{}).handler(), "GET", "/debug/pprof/"+path, "")
}

func TestProfiles(t *testing.T) {
	const packed = "\x1f\x8b"
	for _, row := range []struct {
		path   string
		status int
		part   string
	}{
		{"", 200, `href="./heap?debug=1"`},
		{"cmdline", 200, os.Args[0]},
		{fmt.Sprintf("symbol?x+%#x", reflect.ValueOf(io.ReadAll).Pointer()), 200, " io.ReadAll\n"},
		{"heap", 200, packed},
		{"heap?debug=1&gc=1", 200, "heap profile:"},
		{"goroutine?debug=2", 200, "[running]"},
		{"profile?seconds=0.01", 200, packed},
		{"trace?seconds=0.01", 200, " trace\x00"},
		{"trace?seconds=300.5", 400, "the limit"},
		{"heap?seconds=1&debug=1", 400, "debug"},
		{"heap?seconds=NaN", 400, "above 0"},
		{"nothing", 404, "unknown"},
	} {
		w := getProfile(row.path)
		if w.Code != row.status || !strings.Contains(w.Body.String(), row.part) {
			t.Errorf("%+v: got %d %.100q", row, w.Code, w.Body)
		}
	}
}

var things = pprof.NewProfile("evensong/things")

func TestDeltaProfile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		add := func() { things.Add(new(int), 0) }
		add()
		time.AfterFunc(time.Second, add)
		p, err := profile.Parse(getProfile(things.Name() + "?seconds=2").Body)
		if err != nil {
			t.Fatal(err)
		}
		hasOne := len(p.Sample) == 1 && p.Sample[0].Value[0] == 1
		if !hasOne || p.DurationNanos != 2e9 {
			t.Errorf("want one new thing in 2 s, got %v", p)
		}
	})
}
