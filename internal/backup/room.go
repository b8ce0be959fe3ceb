// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

const mebibyte = float64(1 << 20)

// failFull returns the error for an import that exceeds a limit of the data's size.
func failFull(format string, a ...any) error { return dataclient.Full(advice.Errorf(format, a...)) }

// checkRoom refuses imports that cannot fit, before they write anything. Other programs can still take the room later.
func checkRoom(ctx context.Context, t Target, all []*restore) error {
	var total, left, ofStore int64
	var shared *int
	for _, r := range all {
		a, err := t.Ask(ctx, datajson.Request{Do: datajson.DoExport, Space: r.name, Room: true})
		if err != nil {
			return unchanged(err)
		}
		room := cmp.Or(a.Room, &datajson.Room{})
		growth := r.totalGrowth()
		total += growth
		left = int64(room.All)
		shared = room.Others
		if r.name == update.StoreSpace {
			ofStore = growth
		}
		err = r.checkSpaceLimit(room)
		if err != nil {
			return err
		}
	}
	if total > left {
		return failFull(
			"nothing was changed: the import needs %.5g MiB, but DataLimit leaves %.5g MiB; "+
				"raise DataLimit, or delete keys that are not needed", float64(total)/mebibyte, float64(left)/mebibyte)
	}
	others := total - ofStore
	if shared != nil && others > 0 && others+ofStore/2 > int64(*shared) {
		return failFull(
			"nothing was changed: the other spaces would grow by %.5g MiB, but they get only half "+
				"of the room that etcd's keys leave; raise DataLimit, or delete keys that are not needed", float64(others)/mebibyte)
	}
	return nil
}

// checkSpaceLimit refuses an import that exceeds the limit of its space.
func (r *restore) checkSpaceLimit(room *datajson.Room) error {
	growth := r.totalGrowth() - r.machineGrowth() // state machines do not count
	if growth <= int64(room.Space) || room.Space >= room.All {
		return nil
	}
	return failFull("nothing was changed: the space %q would grow by %.5g MiB, but its limit "+
		"leaves %.5g MiB; delete keys that are not needed, or see \"evensong help limits\"",
		r.name, float64(growth)/mebibyte, float64(room.Space)/mebibyte)
}

// checkLargest refuses an import with a value that the daemon cannot take, before it writes anything.
func (b *backup) checkLargest(ctx context.Context, t Target, notes io.Writer) error {
	for _, s := range b.spaces {
		if s.largestBytes <= store.MaxStoreValue && s.otherBytes <= update.MaxSmallValue {
			continue
		}
		a, err := t.Ask(ctx, datajson.Request{Do: datajson.DoExport, Space: s.name, Room: true})
		if err != nil {
			return unchanged(err)
		}
		room := cmp.Or(a.Room, &datajson.Room{})
		most := max(room.Entry, update.MaxSmallValue)
		if s.otherBytes > most {
			return refuseLarge(ctx, t, s.other, s.otherBytes, most)
		}
		most = max(room.Value, store.MaxStoreValue)
		if s.largestBytes > most {
			return refuseLarge(ctx, t, s.largest, s.largestBytes, most)
		}
		if s.largestBytes > store.MaxStoreValue {
			fmt.Fprintf(notes, "note: %.100s has %d bytes; if etcd's clients write such values, check that "+
				"EtcdMaxRequestBytes is higher\n", s.largest, s.largestBytes)
		}
	}
	return nil
}

func refuseLarge(ctx context.Context, t Target, name string, bytes, most int) error {
	_, err := askLiveStatus(ctx, t) // older rules have lower limits
	if err != nil {
		return unchanged(err)
	}
	return fail(dataclient.Refused,
		"nothing was changed: %.100s has %d bytes, but this daemon takes at most %d. "+
			"Larger values need a daemon whose %slimits for clients are not lowered, and that has enough memory",
		name, bytes, most, advice.MaxMessage)
}

// totalGrowth returns the bytes by which the import makes the space larger, at least.
func (r *restore) totalGrowth() int64 {
	bytes := r.growth
	for _, l := range r.leases {
		if !r.before.leases[l.ID] {
			bytes += r.sizeOf(new(datajson.LeaseLine(l)))
		}
	}
	return bytes + r.machineGrowth()
}

// machineGrowth returns the part of totalGrowth that belongs to state machines.
func (r *restore) machineGrowth() (bytes int64) {
	for _, m := range r.machines {
		bytes += r.sizeOfMachine(m) - r.sizeOfMachine(r.found[m.name])
	}
	return bytes
}

func (r *restore) sizeOf(l *datajson.Line) int64 {
	e := exactEntry(l, false)
	return e.Size(r.name)
}

// sizeOfMachine returns zero for nil.
func (s *space) sizeOfMachine(m *machine) (bytes int64) {
	if m == nil {
		return 0
	}
	for _, e := range m.appendExact(nil) {
		bytes += e.Size(s.name)
	}
	return bytes
}
