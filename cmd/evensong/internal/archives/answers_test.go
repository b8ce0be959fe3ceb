// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A record is the content of record.json.
type record struct {
	Rules     uint64 // of the running data
	Token     uint64 // of the lock "report"
	Rounds    int    // operations of the state machine "rounds"
	HasUsers  bool   // etcd's port needs a login
	Exchanges []exchange
}

// An exchange is a request in JSON with its answer.
type exchange struct {
	Space   string
	Path    string // of etcd's API; empty: the request is a datajson.Request
	Request string
	Answer  any
	IsPast  bool // it reads the history, which no export has
}

// rounds is a state machine that counts its operations.
type rounds struct{ N int }

func (r *rounds) Apply(replicated.Moment, string) int {
	r.N++
	return r.N
}

// round makes an operation of that machine, and returns its number.
func round(t *testing.T, s *replicated.Space) int {
	t.Helper()
	m, err := replicated.OpenMachine(testwait.Context(t), s, "rounds", func() *rounds { return &rounds{} })
	check(t, err)
	n, err := m.Do(testwait.Context(t), "next")
	check(t, err)
	check(t, s.Close())
	return n
}

// A caller sends requests to one daemon, of a release or of this source.
type caller struct {
	t       *testing.T
	conn    *client.Conn
	web     *http.Client
	url     string
	session *dataclient.Session
	login   string // etcd's token
}

// ask returns the answer to a request, which may be an error of the API.
func (c *caller) ask(path, request string) (answer map[string]any) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(testwait.Context(c.t))
	defer cancel()
	if path == "" {
		if c.session == nil {
			c.session = dataclient.NewSession(c.conn)
		}
		var r datajson.Request
		check(c.t, json.Unmarshal([]byte(request), &r))
		a, err := c.session.Ask(ctx, r)
		if a.Outcome == "" {
			c.t.Fatalf("%.200s: %v", request, err)
		}
		text, err := json.Marshal(a)
		check(c.t, err)
		check(c.t, json.Unmarshal(text, &answer))
		return answer
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/v3/"+path, strings.NewReader(request))
	check(c.t, err)
	r.Close = true
	if c.login != "" {
		r.Header.Set("Authorization", c.login)
	}
	response, err := c.web.Do(r)
	check(c.t, err)
	defer response.Body.Close()
	stream := json.NewDecoder(response.Body)
	check(c.t, stream.Decode(&answer))
	if path == "watch" { // the first message confirms the watch, and the second one has the short history
		answer = nil
		check(c.t, stream.Decode(&answer))
	}
	return answer
}

func (c *caller) logIn(user string) {
	c.t.Helper()
	c.login = ""
	answer := c.ask("auth/authenticate", fmt.Sprintf(`{"name":%q,"password":"secret of %s"}`, user, user))
	c.login, _ = answer["token"].(string)
	if c.login == "" {
		c.t.Fatalf("LOST: %s cannot log in: %v", user, answer)
	}
}

// compare repeats recorded requests. The answers may differ only in the ignored fields, and by the elapsed time.
func (c *caller) compare(when string, exchanges []exchange, hasUsers bool, ignored ...string) {
	c.t.Helper()
	if hasUsers {
		c.logIn("ada")
		c.logIn("root")
	}
	ignored = append(ignored, "id", "member_id", "raft_term", "text")
	for _, x := range exchanges {
		why := difference(c.ask(x.Path, x.Request), x.Answer, "", ignored)
		if why != "" {
			c.t.Errorf("LOST: %s: %s %s: %s", when, x.Path, x.Request, why)
		}
	}
}

// difference describes the first difference between two values of a field in JSON; empty: there is none.
func difference(got, want any, field string, ignored []string) (why string) {
	gotObject, isObject := got.(map[string]any)
	wantObject, wantsObject := want.(map[string]any)
	gotList, _ := got.([]any)
	wantList, _ := want.([]any)
	switch {
	case slices.Contains(ignored, field), reflect.DeepEqual(got, want):
	case isObject && wantsObject:
		for _, object := range []map[string]any{gotObject, wantObject} {
			for name := range object {
				why = cmp.Or(why, difference(gotObject[name], wantObject[name], name, ignored))
			}
		}
	case len(gotList) > 0 && len(gotList) == len(wantList):
		for i := range gotList {
			why = cmp.Or(why, difference(gotList[i], wantList[i], field, ignored))
		}
	case !strings.EqualFold(field, "ttl") || !isNear(got, want):
		why = fmt.Sprintf("%s is %.300s, want %.300s", field, fmt.Sprint(got), fmt.Sprint(want))
	}
	return why
}

// isNear compares two remaining times to live, in seconds. The recorded ones are hours.
func isNear(got, want any) bool {
	const passed = 300
	var a, b float64
	_, err := fmt.Sscan(fmt.Sprint(got, " ", want), &a, &b)
	return err == nil && math.Abs(a-b) < passed
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
