// SPDX-License-Identifier: Apache-2.0

package webtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"evensong/internal/testing/testbrowser"
)

// TestFewGroupsAreOpen: groups are open while there are few, unless the reader has chosen otherwise.
func TestFewGroupsAreOpen(t *testing.T) {
	t.Parallel()
	var handler atomic.Value
	handler.Store((&scene{daemons: 1, groups: 3}).handler(t))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.Load().(http.Handler).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p := testbrowser.Start(t).Open(server.URL + "/#token=x")
	p.Show(testbrowser.View{Still: true})
	// expect serves a group for each digit of want. 1 stands for an open group.
	expect := func(want string) {
		t.Helper()
		handler.Store((&scene{daemons: 1, groups: len(want)}).handler(t))
		p.Wait(fmt.Sprintf(`document.querySelectorAll("#groups details").length === %d`, len(want)))
		var got string
		p.Eval(`[...document.querySelectorAll("#groups details")].map((e) => +e.open).join("")`, &got)
		if got != want {
			t.Fatalf("open groups: %s, want %s", got, want)
		}
	}
	toggle := func(index int) {
		var done bool
		p.Eval(fmt.Sprintf(`document.querySelectorAll("#groups summary")[%d].focus(), true`, index), &done)
		p.Press("Enter")
	}
	expect("111")
	p.Wait(`document.getElementById("groups").innerText.includes("#shop0#a")`)
	toggle(0)
	expect("01111")
	expect("000000")
	toggle(1)
	expect("0100000")
}
