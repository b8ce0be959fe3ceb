// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
)

func TestMembersShowsDeparted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"members":[{"name":"a"}],"departed":[{"name":"w1","address":"127.0.0.1:1"}]}`)
	}))
	defer server.Close()
	reach := Reach{Admin: []string{server.Listener.Addr().String()}, Dir: t.TempDir()}
	text := run(t, func(w io.Writer) error { return Members(t.Context(), reach, Output{}, w) })
	if !regexp.MustCompile(`(?m)^w1 .*127\.0\.0\.1:1 .* departed$`).MatchString(text) {
		t.Errorf("members:\n%s", text)
	}
}
