// SPDX-License-Identifier: Apache-2.0

package node

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
)

// Each operation of a shared update has its own outcome. Only a client that shares gets shared answers.
func TestShared(t *testing.T) {
	const each = "1 done, 2 done, 3 conflict, 4 canceled, 5 wrong kind, 6 done, 7 done, 8 done"
	const shared = "1 done and 1 more, 3 conflict, 4 canceled, 5 wrong kind, 6 done and 1 more, 8 done"
	for name, x := range map[string]struct {
		alone   bool
		prepare func(*cluster)
		want    string
	}{
		"whole":    {want: shared},
		"unshared": {alone: true, want: each},
		"access rules": {
			prepare: func(c *cluster) {
				mine := access.Rule{Allow: true, Points: access.PointsOf(access.Change), Space: []access.Pattern{"mine"}}
				c.setAccess(0, &access.Rules{List: []access.Rule{mine}}, session.Null())
			},
			want: "reject 1, reject 2, reject 3, reject 5, reject 6, reject 7, reject 8, 4 early",
		},
		"full disks": {
			prepare: func(c *cluster) {
				for i, n := range c.nodes {
					n.m.HandleDataRoom(c.Now, true, &n.fx)
					c.after(i)
				}
			},
			want: "1 full, 2 full, 3 full, 4 canceled, 5 full, 6 full, 7 full, 8 done",
		},
	} {
		c := dataCluster(t, "a", "b", "c")
		k := c.dialData(0, "x")
		c.send(k.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
		if x.prepare != nil {
			x.prepare(c)
		}
		c.Pass(50 * time.Millisecond)
		c.dataEvents(k)
		c.send(k.testConn, eightOperations(c.registration(77), !x.alone))
		c.Pass(50 * time.Millisecond)
		got := c.dataEvents(k)
		for i := range got {
			got[i] = eventDetails.ReplaceAllString(strings.TrimPrefix(got[i], "answer "), "$1")
		}
		if got := strings.Join(got, ", "); got != x.want {
			t.Errorf("SHARED: %s:\ngot  %s\nwant %s", name, got, x.want)
		}
	}
}

// eventDetails matches the positions, versions, values and sentences in the result of dataEvents.
var eventDetails = regexp.MustCompile(` at \d+:| \d+( and )| \d+ [0-9a-f]*$| UPDATE.*`)

// eightOperations returns the UPDATE frames of operations with various outcomes.
func eightOperations(client update.Registration, share bool) (b []byte) {
	o := update.Operation{Client: client, Space: "main", Object: "m"}
	next := func() *update.Operation {
		o.Number++
		return &o
	}
	for i, operation := range [][]byte{
		next().AppendPut(nil, "k", nil), next().AppendPut(nil, "k", nil), next().AppendSwap(nil, "k", 0, nil),
		next().AppendCancel(nil), next().AppendAdd(nil, 1), next().AppendPut(nil, "a", nil),
		next().AppendPut(nil, "b", nil), next().AppendDelete(nil, "k"),
	} {
		if i > 0 && share {
			b, _ = update.Join(b, frame.NativeHeaderSize, operation)
			b = frame.EndNativeUpdate(b, 0)
		} else {
			b = frame.AppendNativeUpdate(b, 0, operation)
		}
	}
	return b
}
