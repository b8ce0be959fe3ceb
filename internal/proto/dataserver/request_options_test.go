// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

// withLock returns a world in which a program holds the lock "l".
func withLock() *world {
	w := newWorld(1)
	o := update.Operation{Client: w.s.Apply(update.AppendRegister(nil, 99)).Client, Number: 1, Space: "locks"}
	hold := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: "lock:l", Key: "k", Value: []byte("1")}
	w.s.Apply(o.AppendTransact(nil, nil, []update.Write{hold}))
	return w
}

// wantAnswers sends requests one after the other. Each is followed by a part of its answer.
func (w *world) wantAnswers(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		got := w.ask(pairs[i], nil, 1<<20)
		if !strings.Contains(got, pairs[i+1]) {
			t.Errorf("%s:\ngot  %s\nwant %s", pairs[i], got, pairs[i+1])
		}
	}
}

func TestTTLRequests(t *testing.T) {
	withLock().wantAnswers(t,
		`{"do":"put","map":"m","key":"a","value":1,"ttl":1.5}`, `{"outcome":"done","version":5}`,
		`{"do":"get","map":"m","key":"a"}`, `"value":1,"ttl":1.5,"keep":1.5}`,
		`{"do":"put","map":"m","key":"a","value":2,"ttl":9,"version":0}`, `"m/a has version 5","version":5}`,
		`{"do":"transact","then":[{"do":"put","map":"m","key":"b","value":3,"ttl":1e-9}]}`, `"done"`,
		`{"do":"list","map":"m"}`, `"value":1,"ttl":1.5},{"key":"b","version":7,"value":3,"ttl":0.001}]`,
		`{"do":"export"}`, `{"outcome":"refused","text":"the space \"main\" has entries with a time to live`,
		`{"do":"export","format":2}`, `"format":2}`+"\n"+`{"map":"m","key":"a","ttl":1.5,"value":1}`,
		`{"do":"put","map":"m","key":"a","value":2}`, `"done"`,
		`{"do":"get","map":"m","key":"a"}`, `"value":2}`,
		`{"do":"put","map":"m","key":"a","value":1,"ttl":0}`, `is a number of seconds above 0`,
		`{"do":"put","map":"m","key":"a","value":1,"ttl":1e10}`, `is a number of seconds above 0`,
		`{"do":"put","map":"m","key":"a","value":1,"ttl":"30s"}`, `\"ttl\" cannot be a JSON string`,
		`{"do":"add","counter":"c","ttl":1}`, `add takes no \"ttl\"`,
		`{"do":"transact","then":[{"do":"delete","map":"m","key":"b","ttl":1}]}`, `delete takes no \"ttl\"`,
	)
}

func TestCutRequests(t *testing.T) {
	withLock().wantAnswers(t,
		`{"do":"put","map":"m","key":"a","value":1234}`, `"done"`,
		`{"do":"list","map":"m","cut":3}`, `"bytes":"MTIz","size":4}]`,
		`{"do":"list","map":"m","cut":4}`, `"value":1234}]`,
		`{"do":"list","map":"m","cut":-1}`, `"invalid"`,
		`{"do":"get","map":"m","key":"a","cut":1}`, `"invalid"`,
	)
}

func TestGetOfSeveralKeys(t *testing.T) {
	w := withLock()
	many := func(n int) string { return `{"do":"get","map":"m","keys":["k"` + strings.Repeat(`,"k"`, n-1) + `]}` }
	w.wantAnswers(t,
		`{"do":"put","map":"m","key":"a","value":1,"ttl":9}`, `"done"`,
		`{"do":"put","map":"m","key":"b","value":"`+strings.Repeat("x", 300)+`"}`, `"done"`,
		`{"do":"add","counter":"c"}`, `"done"`,
		`{"do":"get","map":"m","keys":["z","a"]}`, `"entries":[{"key":"z"},{"key":"a","version":5,"value":1,"ttl":9}]}`,
		`{"do":"get","map":"m","keys":["a"],"raw":true,"stale":true}`, `"bytes":"MQ=="`,
		`{"do":"get","map":"m","keys":[]}`, `"entries":[]}`,
		`{"do":"get","space":"locks","map":"lock:l","keys":["k"]}`, `"owned":true`,
		`{"do":"get","map":"c","keys":["a"]}`, `"wrong kind"`,
		`{"do":"get","map":"m","keys":["a",""]}`, `key 2 of \"keys\" has 0 bytes`,
		`{"do":"get","map":"m","keys":["\udcfc"]}`, `half of a surrogate pair`,
		`{"do":"get","map":"m","key":"a","keys":["a"]}`, `is only for get`,
		`{"do":"delete","map":"m","keys":["a"]}`, `is only for get`,
		many(1000), `"done"`,
		many(1001), `has 1001 keys`,
		many(20000), `has 20000 keys`,
	)
	for keys, want := range map[string]string{`"a","b"`: `"ttl":9}],"more":true}`, `"b"`: `"size":302}]}`} {
		got := w.ask(`{"do":"get","map":"m","keys":[`+keys+`]}`, nil, 200)
		if !strings.HasSuffix(got, want) {
			t.Errorf("a short answer for %s:\ngot  %s\nwant %s", keys, got, want)
		}
	}
}

func TestRangeRequests(t *testing.T) {
	w := withLock()
	for _, key := range []string{"a", "a/1", "a/2", "a/3", "a0"} {
		w.ask(fmt.Sprintf(`{"do":"put","map":"m","key":%q,"value":0}`, key), nil, 1000)
	}
	w.wantAnswers(t,
		`{"do":"add","counter":"n"}`, `"done"`,
		`{"do":"list","prefix":"n"}`, `"entries":[{"counter":"n","version":10,"value":1}]}`,
		`{"do":"list","map":"m","prefix":"a/","limit":1}`, `[{"key":"a/1","version":6,"value":0}],"more":true}`,
		`{"do":"list","map":"m","prefix":"a/","after":"a/2","limit":1}`, `[{"key":"a/3","version":8,"value":0}]}`,
		`{"do":"delete","map":"m","prefix":""}`, `"invalid"`,
		`{"do":"delete","prefix":"m"}`, `"invalid"`,
		`{"do":"delete","map":"m"}`, `"invalid"`,
		`{"do":"delete","map":"m","key":"a","all":true}`, `"invalid"`,
		`{"do":"get","map":"m","key":"a","prefix":"a"}`, `"invalid"`,
		`{"do":"delete","map":"n","all":true}`, `"wrong kind"`,
		`{"do":"delete","map":"m","prefix":"a/"}`, `"deleted":3}`,
		`{"do":"delete","map":"other","all":true}`, `"deleted":0}`,
		`{"do":"delete","space":"main","map":"","all":true}`, `"invalid"`,
		`{"do":"delete","space":"","all":true}`, `"invalid"`,
		`{"do":"delete","all":true}`, `"deleted":3}`,
		`{"do":"spaces"}`, `"entries":[{"space":"locks"`,
		`{"do":"list"}`, `"entries":[]`,
	)
}

// No request disturbs a lock. Entries that an import restores can be deleted.
func TestLockRequests(t *testing.T) {
	const held, permanent = `has an entry that ends with its program`, `takes only the entries of running programs`
	withLock().wantAnswers(t,
		`{"do":"put","space":"locks","map":"lock:l","key":"x","value":1}`, permanent,
		`{"do":"put","map":"lead:l","key":"x","value":1,"ttl":1}`, permanent,
		`{"do":"transact","then":[{"do":"put","map":"split:l","key":"x","value":1}]}`, permanent,
		`{"do":"delete","space":"locks","map":"lock:l","key":"k"}`, held,
		`{"do":"delete","space":"locks","map":"lock:l","prefix":"k"}`, held,
		`{"do":"delete","space":"locks","all":true}`, held,
		`{"do":"transact","space":"locks","then":[{"do":"put","map":"lock:l","key":"k","value":1,"restore":true}]}`, held,
		`{"do":"transact","then":[{"do":"put","map":"lock:l","key":"x","value":1,"restore":true}]}`, `"done"`,
		`{"do":"delete","map":"lock:l","key":"x"}`, `"done"`,
		`{"do":"break","map":"m","key":"k"}`, `"invalid"`,
	)
	withLock().wantAnswers(t,
		`{"do":"break","space":"locks","map":"lock:l","key":"k"}`, `"done"`,
		`{"do":"list","space":"locks","map":"lock:l"}`, `[{"key":"!broken/3","version":3,"value":1,"ttl":3.3}]`,
		`{"do":"delete","space":"locks","map":"lock:l","key":"!broken/3"}`, held,
		`{"do":"export","space":"locks"}`, `{"outcome":"done","version":6}`,
	)
}
