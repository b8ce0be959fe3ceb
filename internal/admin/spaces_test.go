// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"evensong/internal/proto/datajson"
)

// manySpaces is a daemon without a majority, with the spaces s0000 to s2499.
type manySpaces struct{ fake }

func (*manySpaces) Data(_ context.Context, r datajson.Request) (datajson.Answer, error) {
	page := datajson.Answer{Outcome: datajson.Done}
	if r.Do == datajson.DoStatus {
		page.Status = &datajson.Status{Text: "why"}
	}
	for i := 0; i < 2500 && r.Do == datajson.DoSpaces && !page.More; i++ {
		name := fmt.Sprintf("s%04d", i)
		if page.More = len(page.Entries) == r.Limit; !page.More && name > r.After {
			page.Entries = append(page.Entries, datajson.Entry{Space: name, Size: i})
		}
	}
	return page, nil
}

// TestSpaces: a token sees the names of the spaces that it may read, and no others.
func TestSpaces(t *testing.T) {
	const status = `"status":{"commits":false,"text":"why"}}`
	for _, row := range []struct{ rights, query, want string }{
		{"read=*", "?limit=1", `{"entries":[{"space":"s0000","size":0}],"more":true,` + status},
		{"read=*", "?after=s2498", `{"entries":[{"space":"s2499","size":2499}],` + status},
		{"read=s?400", "?after=s0400&limit=1", `{"entries":[{"space":"s1400","size":1400}],"more":true,"hidden":true,` + status},
		{"read=s2400", "?limit=1", `{"entries":[{"space":"s2400","size":2400}],"hidden":true,` + status},
		{"operate change=*", "", `{"entries":[],"hidden":true,` + status},
		{"read=*", "?limit=0", `{"code":"invalid"`},
		{"read=*", "?prefix=s", `{"code":"invalid"`},
	} {
		token := strings.Repeat("x", minToken)
		h := NewServer(Config{Tokens: tokensOf(t, "web "+token+" "+row.rights)}, &manySpaces{}).handler()
		for token, want := range map[string]string{token: row.want, "wrong": `{"code":"auth"`} {
			r, w := httptest.NewRequest("GET", "http://evensong/v1/spaces"+row.query, nil), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+token)
			if h.ServeHTTP(w, r); !strings.HasPrefix(w.Body.String(), want) {
				t.Errorf("%s, %s, token %s:\ngot  %swant %s", row.rights, row.query, token, w.Body, want)
			}
		}
	}
}
