// SPDX-License-Identifier: Apache-2.0

package user

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/proto/flush"
	"evensong/internal/testing/testdaemon"
	"evensong/vsync"
)

// TestRoll: requests and answers, in any possible order.
func TestRoll(t *testing.T) {
	for _, c := range []struct {
		happens string
		want    standing
	}{
		{"", outside},
		{"join", joining},
		{"join view", inside},
		{"view", inside}, // noted before the join, of which it is the answer
		{"join view join", inside},
		{"join view leave", leaving},
		{"join leave view", leaving},
		{"join leave view left", outside},
		{"join leave join", joining},
		{"join leave join view left", inside},
		{"join leave join leave view left", leaving},
		{"join leave join leave view left view left", outside},
		{"join view left", outside}, // not requested
		{"join view leave join evicted", outside},
		{"join view unable", inside}, // the leave request failed
		{"join no-join", outside},
		{"join leave no-join", outside},
		{"join leave no-join join view leave left", outside},
		{"join view leave no-leave", inside},
		{"join view leave no-leave leave left", outside},
	} {
		r := &roll{}
		ok := func() error { return nil }
		for what := range strings.FieldsSeq(c.happens) {
			switch what {
			case "join":
				r.joins("g", ok)
			case "leave":
				r.leaves("g", ok)
			case "unable":
				r.leaves("g", func() error { return client.ErrConnectionClosed })
			case "view":
				r.saw(&client.View{Group: "g"})
			case "left":
				r.saw(&client.SelfLeave{Group: "g"})
			case "evicted":
				r.sawFlush(&vsync.SelfLeave{Group: "g", Evicted: true})
			case "no-join":
				r.saw(&client.Rejected{Request: client.RequestJoin, Groups: []string{"g"}})
			case "no-leave":
				r.sawFlush(&vsync.Rejected{Rejected: client.Rejected{Request: client.RequestLeave, Groups: []string{"g"}}})
			}
		}
		if got := r.of("g"); got != c.want || got == outside && len(r.names) > 0 {
			t.Errorf("%q: %d, want %d; %d names are kept", c.happens, got, c.want, len(r.names))
		}
	}
}

func TestPlainly(t *testing.T) {
	group := &client.Error{Code: vsync.ErrIllegalGroup, Reason: "membership", Detail: flush.RefuseGroup.Error()}
	state := &client.Error{Code: vsync.ErrIllegalState, Detail: flush.RefuseState.Error()}
	for _, c := range []struct {
		verb     string
		standing standing
		err      error
		want     string
	}{
		{"leave", outside, group, "you are not a member of g"},
		{"send", outside, group, "you are not a member of g"},
		{"flush", joining, group, "you are not a member of g yet; wait for its first view"},
		{"send", leaving, group, "you have already asked to leave g"},
		{"join", joining, group, "you have already asked to join g; wait for its first view"},
		{"join", inside, group, "you are already a member of g"},
		{"join", leaving, group, "you have already asked to leave g; join it again when you have left"},
		{"flush", inside, state, "g: nothing to flush, because no view change is announced, or you have already flushed"},
		{"send", inside, state, "g: you have flushed; wait for the next view before you send"},
		{"join", outside, group, group.Error()},
		{"send", inside, client.ErrMessageTooLong, client.ErrMessageTooLong.Error()},
		{"send", inside, nil, fmt.Sprint(error(nil))},
	} {
		r := &roll{names: map[string]*entry{"g": {standing: c.standing}}}
		err := r.plainly(c.verb, "g", c.err)
		if got := fmt.Sprint(err); got != c.want || err != nil && !isMistake(err) {
			t.Errorf("%s, %d: %q, want %q", c.verb, c.standing, got, c.want)
		}
	}
}

// TestBeforeTheFirstView: a user who receives manually learns what is missing until there is a view.
func TestBeforeTheFirstView(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{})
	var out, errOut strings.Builder
	script := "l chat\nj chat\nj chat\nr\nj chat\nf chat\nl chat\nl chat\nr\ns chat\nhi\nq\n"
	o := cli.Options{Address: d.ListenAddrs()[0].String(), Name: "alice", Timeout: time.Minute}
	err := FlushMain(t.Context(), o, false, strings.NewReader(script), &out, &errOut)
	if exit, _ := errors.AsType[*cli.ExitError](err); exit == nil || exit.Code != cli.ExitUsage {
		t.Error(err)
	}
	_, text, _ := strings.Cut(out.String(), "\n")
	view, rest, _ := strings.Cut(text, "view of chat: you joined; 1 member")
	if want := "you are not a member of chat\n"; view != want && view != want+"you have already asked to join chat; wait for its first view\n" {
		t.Errorf("before the view: %q", view)
	}
	_, rest, _ = strings.Cut(rest, "\n")
	want := `you are already a member of chat
chat: nothing to flush, because no view change is announced, or you have already flushed
you have already asked to leave chat
you left chat
you are not a member of chat
bye
`
	if rest != want {
		t.Errorf("behind the view:\n%s\nwant:\n%s", rest, want)
	}
}
