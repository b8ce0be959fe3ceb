// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
)

// A status names missing and excluded daemons, different configuration files and foreign addresses, with advice. The
// note below a table names them, too.
func TestStatusNamesAbsentDaemons(t *testing.T) {
	s := &api.Status{Name: "a", Ready: true,
		Members: []api.Member{{Name: "a", Me: true, Address: "192.0.2.1:4803", Foreign: true}, {Name: "b", Differs: []string{"address of c differs"}}},
		Missing: []api.Member{{Name: "c"}, {Name: "d"}},
		Packets: api.Packets{Ignored: map[string]uint64{"sealed": 40, "key": 2, "token": 1}},
		Others:  []api.Member{{Name: "e", KeptOut: true, Differs: []string{"only the other daemon lists e"}}},
	}
	text := statusOf(&Report{Status: s})
	for _, want := range []string{
		"  missing        c d: not connected; start it",
		"  missing        datagrams with a wrong cluster key arrive; find the sender in the log",
		"  address        the host does not have the address 192.0.2.1:4803; correct",
		"  excluded       the file does not list daemon e, which wants to join; add it",
		"  differs        b: uses a different configuration file than a: address of c differs; copy the right file",
		"  differs        e: uses a different configuration file than a: only the other daemon lists e",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if got, want := remark(s, time.Time{}, listAll), "the host does not have the address 192.0.2.1:4803; "+
		"the file does not list daemon e, which wants to join; missing c d; datagrams with a wrong cluster key arrive; "+
		"differs b; differs e"; got != want {
		t.Errorf("note %q, want %q", got, want)
	}
	if got := remark(&api.Status{Name: "a", Members: []api.Member{{Name: "a"}}}, time.Time{}, listAll); got != "" {
		t.Errorf("note of a daemon that is well: %q", got)
	}
}

// Daemons with the same note share a line below the table, also where each has an admin socket that is closed to this
// user.
func TestNotesOfSeveralDaemons(t *testing.T) {
	closed := func(name string) *Report {
		at := "/run/none/" + name + "-1.admin"
		err := &admin.UnreachableError{Address: at, Err: fs.ErrPermission}
		return &Report{Daemon: name, At: at, Error: err.Error(), err: err}
	}
	missing := []api.Member{{Name: "z"}}
	var b strings.Builder
	Output{}.writeTable(&b, []*Report{
		{Daemon: "a", Status: &api.Status{Name: "a", Missing: missing}}, closed("b"), closed("c"),
		{Daemon: "d", Status: &api.Status{Name: "d", Missing: missing}},
		{Daemon: "e", Error: "daemon e is not connected"}, {Daemon: "f", Error: "daemon f is not connected"},
	})
	_, got, _ := strings.Cut(b.String(), "f       no answer")
	_, got, _ = strings.Cut(got, "\n")
	if want := "a d: missing z\nb c: this user cannot open the admin socket; " + admin.ErrNotOwner.Error() + "\ne is not connected\nf is not connected\n"; strings.ReplaceAll(got, "\n  ", " ") != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// A status says whether daemons use the group address, and which daemons it does not reach.
func TestStatusTellsOfTheGroupAddress(t *testing.T) {
	for _, x := range []struct {
		g            *api.GroupAddress
		text, remark string
	}{
		{nil, "", ""},
		{&api.GroupAddress{Address: "239.1.2.3:4803", Used: true, Reason: "reaches all daemons; the daemon sends each packet once"},
			"239.1.2.3:4803 reaches all daemons; the daemon sends each packet once; 12 datagrams", ""},
		{&api.GroupAddress{Address: "239.1.2.3:4803", Missing: []string{"b", "c"}, Reason: "does not reach all daemons; the daemon sends each packet to every daemon separately"},
			"239.1.2.3:4803 does not reach all daemons; the daemon sends each packet to every daemon separately (missing b c); 12 datagrams", "239.1.2.3:4803 does not reach b c"},
	} {
		s := &api.Status{Name: "a", GroupAddress: x.g, Packets: api.Packets{DatagramsToGroup: 12}}
		if got := remark(s, time.Time{}, listAll); got != x.remark {
			t.Errorf("remark %q, want %q", got, x.remark)
		}
		if row := rowOf(statusOf(&Report{Status: s}), "group address"); row != x.text {
			t.Errorf("row %q, want %q", row, x.text)
		}
	}
}

// Daemons with the same problem share a note. A pipe gets all their names, and a summary only some.
func TestOnlySummaryShortensNotes(t *testing.T) {
	const names = "a b c d e f g h i j k l m n o p q r s t"
	s := &api.Status{}
	for name := range strings.FieldsSeq(names) {
		s.Members = append(s.Members, api.Member{Name: name, Differs: []string{"Port"}})
	}
	if got := remark(s, time.Time{}, listAll); got != "differs "+names {
		t.Errorf("a pipe gets %q", got)
	}
	if got := remark(s, time.Time{}, listSome); strings.Count(got, "differs") != 1 || strings.Contains(got, names) {
		t.Errorf("a summary gets %q", got)
	}
}

// The error names each daemon that did not answer.
func TestFailedNamesAll(t *testing.T) {
	const names = "a, b, c, d, e, f, g, h, i, j, k, l"
	var rs []*Report
	for name := range strings.SplitSeq(names, ", ") {
		rs = append(rs, &Report{Daemon: name, err: fs.ErrClosed})
	}
	if err := failed(rs); err == nil || !strings.HasSuffix(err.Error(), names) {
		t.Errorf("got %v", err)
	}
}

// A status does not advise to start a daemon that runs.
func TestStatusNamesCutLinks(t *testing.T) {
	s := &api.Status{Name: "a", Missing: []api.Member{{Name: "b", Running: true}, {Name: "c", Running: true}},
		Lossy: []string{"c"}, CutLinks: []evs.Link{{From: "a", To: "b"}}}
	text := statusOf(&Report{Status: s})
	for _, want := range []string{"not pass from a to b", "b: running, but", "c: loses packets"} {
		if !strings.Contains(text, want) || strings.Contains(text, "start it") {
			t.Errorf("want %q, and no start, in\n%s", want, text)
		}
	}
}
