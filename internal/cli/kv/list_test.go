// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// intercepted is a session whose requests pass through a function.
type intercepted struct {
	*fake
	change func(request []byte) []byte
}

func (c intercepted) Multicast(ctx context.Context, s client.Service, kind int16, b []byte, to ...string) error {
	return c.fake.Multicast(ctx, s, kind, c.change(b), to...)
}

// putAll gives 20 keys the same value.
func putAll(t *testing.T, f *fake, value int) {
	t.Helper()
	s := NewSession(f, cli.Options{})
	for i := range 20 {
		put := datajson.Request{Do: datajson.DoPut, Map: "m", Key: fmt.Sprint(i), Value: fmt.Append(nil, value)}
		_, err := s.Ask(t.Context(), put)
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A list of several pages is complete, and shows one moment.
func TestListIsOfOneMoment(t *testing.T) {
	f := newFake(t)
	f.most = 300
	requests := 0
	s := NewSession(intercepted{f, func(request []byte) []byte {
		requests++
		putAll(t, f, requests)
		return request
	}}, cli.Options{})
	var out strings.Builder
	n, err := s.List(t.Context(), "main", "m", "", Output{Writer: &out, JSON: true})
	if err != nil || n != 20 || requests < 4 || strings.Count(out.String(), `"value":2}`) != n {
		t.Errorf("%d requests, %v: %s", requests, err, out.String())
	}
}

// A daemon that does not know snapshots serves only lists that fit one page.
func TestListAtOlderDaemon(t *testing.T) {
	f := newFake(t)
	putAll(t, f, 1)
	s := NewSession(intercepted{f, func(request []byte) []byte {
		return bytes.Replace(request, []byte(`"snapshot"`), []byte(`"unknown"`), 1)
	}}, cli.Options{})
	var out strings.Builder
	n, err := s.List(t.Context(), "main", "m", "", Output{Writer: &out})
	if err != nil || n != 20 {
		t.Errorf("one page: %d entries, %v", n, err)
	}
	out.Reset()
	f.most = 400
	_, err = s.List(t.Context(), "main", "m", "", Output{Writer: &out})
	if !strings.Contains(fmt.Sprint(err), "upgrade the daemons") || out.Len() > 0 {
		t.Errorf("several pages: %v, %q", err, out.String())
	}
}
