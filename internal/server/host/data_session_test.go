// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// tie ties an entry to the session.
func (d *dataClient) tie(o *update.Operation, key string) {
	d.t.Helper()
	o.Number++
	d.send(frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: "m", Key: key}})))
	if a, _ := frame.ParseNativeAnswer(d.next(frame.NativeAnswer)); update.Outcome(a.Outcome) != update.Done {
		d.t.Fatalf("tie %s: %v", key, update.Outcome(a.Outcome))
	}
	d.keep(o.Client)
}

// keep sends KEEP, and waits for its answer.
func (d *dataClient) keep(client update.Registration) {
	d.t.Helper()
	d.send(frame.AppendNativeKeep(nil, 5, uint64(client)))
	k, fault := frame.ParseNativeKept(d.next(frame.NativeKept))
	if fault != frame.NativeFine || k.Request != 5 || k.Time == 0 {
		d.t.Fatalf("KEPT %+v, %v", k, fault)
	}
}

// deletions follows the map m, and returns the keys that are deleted.
func (d *dataClient) deletions() <-chan string {
	d.send(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m")}))
	d.next(frame.NativeCopy)
	keys := make(chan string, 10)
	go func() {
		defer close(keys)
		for {
			t, body, err := d.frame()
			if err != nil {
				return
			}
			if t != frame.NativeChange {
				continue
			}
			i, _ := frame.ParseNativeChange(body)
			for c := range i.Changes.All() {
				if c.Deleted {
					keys <- string(c.Key)
				}
			}
		}
	}()
	return keys
}
