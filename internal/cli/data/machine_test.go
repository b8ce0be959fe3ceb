// SPDX-License-Identifier: Apache-2.0

package data

import (
	"io"
	"strings"
	"testing"

	"evensong/replicated"
)

// third is a state machine with version 3 of its rules. Its result is the version in force.
type third struct{ N int }

func (*third) Version() int                          { return 3 }
func (*third) Apply(at replicated.Moment, _ int) int { return at.Version }

// A backup keeps the permitted version of a state machine, also before an operation has put it in force.
func TestImportKeepsPermittedVersion(t *testing.T) {
	fresh := func() *third { return &third{} }
	d, s := newDaemon(t)
	must(replicated.OpenMachine(t.Context(), openSpace(t, d, "main"), "m", fresh))(t)
	file := exportAll(t, s)
	for _, o := range []ImportOptions{{}, {Exact: true}} {
		d, s := newDaemon(t)
		err := Import(t.Context(), s, strings.NewReader(file), o, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		space := must(replicated.Open(t.Context(), d.ListenAddrs()[0].String(), "main", replicated.WithHeldVersion()))(t)
		t.Cleanup(func() { _ = space.Close() })
		m := must(replicated.OpenMachine(t.Context(), space, "m", fresh))(t)
		version := must(m.Do(t.Context(), 0))(t)
		if version != 3 {
			t.Errorf("%+v: the operation follows version %d", o, version)
		}
	}
}
