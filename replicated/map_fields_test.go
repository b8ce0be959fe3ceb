// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// Callers share a flatUser, so its entries drop their bytes at the first read. Those of a deepUser keep them.
type (
	flatUser struct {
		Visits  int
		Address struct{ City string }
	}
	deepUser struct {
		Visits    int
		Addresses []struct{ City string }
	}
)

// fieldsTest has a map of one type, and the same map as raw JSON.
type fieldsTest[V any] struct {
	*cluster
	space  *Space
	typed  *Map[V]
	raw    *Map[json.RawMessage]
	logged func() string
}

func newFieldsTest[V any](t *testing.T) *fieldsTest[V] {
	f := &fieldsTest[V]{cluster: newCluster(t, 1), logged: captureLog(t)}
	f.space = f.open()
	var err1, err2 error
	f.typed, err1 = OpenMap[V](t.Context(), f.space, "users")
	f.raw, err2 = OpenMap[json.RawMessage](t.Context(), f.space, "users")
	f.check(err1, err2)
	return f
}

func (f *fieldsTest[V]) store(key, value string) {
	f.check(f.raw.Put(f.t.Context(), key, json.RawMessage(value)))
}

func (f *fieldsTest[V]) update(key string) {
	_, err := f.typed.Update(f.t.Context(), key, func(v V) (V, error) { return v, nil })
	f.check(err)
}

func (f *fieldsTest[V]) transact(body func(users TxMap[V])) {
	f.check(f.space.Transact(f.t.Context(), func(tx *Tx) error {
		body(f.typed.In(tx))
		return nil
	}))
}

func (f *fieldsTest[V]) wantLogged(fields ...string) {
	f.t.Helper()
	var got []string
	for line := range strings.Lines(f.logged()) {
		_, field, _ := strings.Cut(strings.TrimSpace(line), " field=")
		got = append(got, field)
	}
	if fmt.Sprint(got) != fmt.Sprint(fields) {
		f.t.Errorf("the log names %q, want %q:\n%s", got, fields, f.logged())
	}
}

func testDroppedFields[V any](t *testing.T, name, nested string) {
	for way, change := range map[string]func(f *fieldsTest[V], key string){
		"Update": (*fieldsTest[V]).update,
		"Update after Peek": func(f *fieldsTest[V], key string) {
			_, _ = f.typed.Peek(key) // the key may be missing
			f.update(key)
		},
		"Transact": func(f *fieldsTest[V], key string) {
			f.transact(func(users TxMap[V]) {
				v, _ := users.Get(key)
				users.Put(key, v)
			})
		},
		"move": func(f *fieldsTest[V], key string) {
			f.transact(func(users TxMap[V]) {
				v, _ := users.Get(key)
				users.Put(key+"2", v)
				users.Delete(key)
			})
		},
	} {
		t.Run(name+"/"+way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFieldsTest[V](t)
				f.store("known", `{"visits":1}`)
				change(f, "known")
				change(f, "missing")
				f.wantLogged()
				for _, key := range []string{"ann", "ben"} {
					f.store(key, `{"Email":"a@example.com","Visits":1,`+nested+`}`)
					change(f, key)
				}
				f.wantLogged(name+".Email", "Zip")
			})
		})
	}
}

func TestDroppedFieldsAreLogged(t *testing.T) {
	testDroppedFields[flatUser](t, "flatUser", `"Address":{"City":"x","Zip":1}`)
	testDroppedFields[deepUser](t, "deepUser", `"Addresses":[{"City":"x","Zip":1},{"Zip":2}]`)
}

func TestKeptFieldsAreNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFieldsTest[flatUser](t)
		f.store("ann", `{"Email":"a@example.com"}`)
		_, err := f.typed.Update(t.Context(), "ann", func(u flatUser) (flatUser, error) { return u, errFunds })
		if err == nil {
			t.Error("the update has succeeded")
		}
		f.transact(func(users TxMap[flatUser]) {
			v, _ := users.Get("ann")
			users.Put("copy", v)
		})
		f.transact(func(users TxMap[flatUser]) {
			_, _ = users.Get("ann")
			users.Delete("ann")
		})
		f.wantLogged()
	})
}

// The names of fields come from the data, so they can be countless.
func TestManyUnknownFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFieldsTest[flatUser](t)
		var want []string
		for i := range maxDropped + 1 {
			f.store("ann", fmt.Sprintf(`{"F%d":0}`, i))
			_, err := f.typed.Peek("ann")
			f.check(err)
			f.update("ann")
			want = append(want, fmt.Sprint("flatUser.F", i))
		}
		f.wantLogged(want[:maxDropped]...)
	})
}
