// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/internal/shared/statecodec"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/replicated"
)

type (
	tableHome struct{ Floor int }
	// tableUser is the type for replicated/testdata/updates.txt.
	tableUser struct {
		Name   string
		Visits int
		Home   tableHome
		Work   tableHome `json:",omitzero"`
		Homes  map[string]*tableHome
		Past   []tableHome
		Scores []float32
		Pair   [2]int
		Extra  any
	}
)

var tableChanges = map[string]func(*tableUser){
	"-":             func(*tableUser) {},
	"visits":        func(u *tableUser) { u.Visits++ },
	"home.floor":    func(u *tableUser) { u.Home.Floor++ },
	"work.floor":    func(u *tableUser) { u.Work.Floor++ },
	"homes.a.floor": func(u *tableUser) { u.Homes["a"].Floor++ },
	"past.0.floor":  func(u *tableUser) { u.Past[0].Floor++ },
	"scores":        func(u *tableUser) { u.Scores = append(u.Scores, 1) },
	"pair.0":        func(u *tableUser) { u.Pair[0]++ },
}

// keepTest has a map of one type, and the same map as raw JSON.
type keepTest[V any] struct {
	t       *testing.T
	cluster *evensongtest.Cluster
	space   *replicated.Space
	typed   *replicated.Map[V]
	raw     *replicated.Map[json.RawMessage]

	acceptsMissing bool
	// modify is a read-modify-write. Unless acceptsMissing is set, the entry must exist.
	modify func(s *replicated.Space, key string, change func(*V)) error
}

// eachWay runs a test with Update, and with a transaction.
func eachWay[V any](t *testing.T, test func(*testing.T, *keepTest[V])) {
	for _, way := range []string{"Update", "Transact"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := &keepTest[V]{t: t, cluster: evensongtest.Start(t, "a", "b", "c")}
				k.space = k.cluster.Open("b", "s")
				k.typed, k.raw = openUsers[V](t, k.space), openUsers[json.RawMessage](t, k.space)
				k.modify = func(s *replicated.Space, key string, change func(*V)) error {
					m := openUsers[V](t, s)
					if way == "Transact" {
						return s.Transact(t.Context(), func(tx *replicated.Tx) error {
							v, err := m.In(tx).Get(key)
							change(&v)
							m.In(tx).Put(key, v)
							return k.readError(err)
						})
					}
					_, err := m.Update(t.Context(), key, func(v V) (V, error) {
						_, err := m.Peek(key)
						change(&v)
						return v, k.readError(err)
					})
					return err
				}
				test(t, k)
			})
		})
	}
}

func (k *keepTest[V]) readError(err error) error {
	if k.acceptsMissing && errors.Is(err, replicated.ErrNotFound) {
		return nil
	}
	return err
}

func openUsers[V any](t *testing.T, s *replicated.Space) *replicated.Map[V] {
	m, err := replicated.OpenMap[V](t.Context(), s, "users")
	must(t, err)
	return m
}

func (k *keepTest[V]) want(key, value string) {
	k.t.Helper()
	got, err := k.raw.Get(k.t.Context(), key)
	isMissing := value == "" && errors.Is(err, replicated.ErrNotFound)
	if !isMissing && !statecodec.EqualJSON(got, []byte(value)) {
		k.t.Errorf("%s has %s, %v; want %s", key, got, err, value)
	}
}

func TestUpdateTable(t *testing.T) {
	table := testtext.ReadFile(t, "../replicated/testdata/updates.txt")
	eachWay(t, func(t *testing.T, k *keepTest[tableUser]) {
		for line := range strings.Lines(string(table)) {
			if line[0] == '#' {
				continue
			}
			row := strings.Split(strings.TrimSpace(line), " | ")
			want, mayFail := strings.CutSuffix(row[2], "?")
			must(t, k.raw.PutTTL(t.Context(), row[0], json.RawMessage(row[0]), time.Minute))
			if err := k.modify(k.space, row[0], tableChanges[strings.ToLower(row[1])]); err != nil {
				want = row[0]
				if !mayFail {
					t.Error(row[0], err)
				}
			}
			k.want(row[0], want)
		}
		time.Sleep(time.Minute + 2*time.Second)
		if left, err := k.raw.All(t.Context()); len(left) > 0 || err != nil {
			t.Errorf("these entries have not expired: %s, %v", left, err)
		}
	})
}

func climb(h *tableHome) { h.Floor++ }

// Callers share a tableHome, so a read replaces its entry with a decoded one.
func TestUpdateAfterPeek(t *testing.T) {
	eachWay(t, func(t *testing.T, k *keepTest[tableHome]) {
		must(t, k.raw.Put(t.Context(), "k", json.RawMessage(`{"floor":1,"Zip":7}`)))
		_, err := k.typed.Peek("k")
		must(t, err, k.modify(k.space, "k", climb), k.modify(k.space, "k", climb))
		k.want("k", `{"floor":3,"Zip":7}`)
	})
}

func TestUpdateKeepsOwner(t *testing.T) {
	eachWay(t, func(t *testing.T, k *keepTest[tableHome]) {
		owner := k.cluster.Open("b", "s")
		own := openUsers[tableHome](t, owner)
		must(t, own.PutEphemeral(t.Context(), "k", tableHome{1}), k.modify(owner, "k", climb), k.modify(owner, "k", climb))
		k.want("k", `{"Floor":3}`)
		for _, other := range []*replicated.Space{k.space, k.cluster.Open("c", "s")} {
			if err := k.modify(other, "k", climb); err == nil || !strings.Contains(err.Error(), "ends with another program") {
				t.Error(err)
			}
		}
		k.want("k", `{"Floor":3}`)
		must(t, owner.Close())
		time.Sleep(time.Second)
		k.want("k", "")
	})
}

// An ephemeral entry is missing for a moment after a second instance of its program has ended.
func TestUpdateBeforeEphemeralReturns(t *testing.T) {
	eachWay(t, func(t *testing.T, k *keepTest[tableHome]) {
		owner, second := k.cluster.Open("b", "s"), k.cluster.Open("c", "s")
		own := openUsers[tableHome](t, owner)
		must(t, own.PutEphemeral(t.Context(), "k", tableHome{7}))
		must(t, openUsers[tableHome](t, second).PutEphemeral(t.Context(), "k", tableHome{1}), second.Close())
		for h, err := own.Get(t.Context(), "k"); !errors.Is(err, replicated.ErrNotFound); h, err = own.Peek("k") {
			if h.Floor != 1 {
				t.Fatal("the entry was never missing:", h, err)
			}
			time.Sleep(time.Millisecond)
		}
		k.acceptsMissing = true
		must(t, k.modify(owner, "k", climb))
		k.want("k", `{"Floor":8}`)

		// An entry that another program has deleted does not return.
		must(t, own.PutEphemeral(t.Context(), "deleted", tableHome{7}), k.raw.Delete(t.Context(), "deleted"))
		must(t, k.modify(owner, "deleted", climb), owner.Close())
		time.Sleep(time.Second)
		k.want("k", "")
		k.want("deleted", `{"Floor":1}`)
	})
}

func TestWhichPutsReplace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &keepTest[tableHome]{t: t, cluster: evensongtest.Start(t, "a", "b", "c")}
		s := k.cluster.Open("b", "s")
		k.typed, k.raw = openUsers[tableHome](t, s), openUsers[json.RawMessage](t, s)
		const kept, replaced = `{"Floor":2,"Zip":7}`, `{"Floor":2}`
		const newer, merged = `{"Floor":1,"Zip":8}`, `{"Floor":2,"Zip":8}`
		// The steps are Get, a Get as raw JSON, Put, a Put of newer, Delete, and a PutTTL for an hour.
		rows := []struct{ steps, now, later string }{
			{"gp", kept, ""}, {"gpp", kept, ""}, {"rp", kept, ""}, {"gt", kept, kept}, {"gtp", kept, kept},
			{"p", replaced, replaced}, {"pgp", replaced, replaced}, {"gdp", replaced, replaced},
			{"gdpgp", replaced, replaced}, {"rngp", merged, ""}, {"ngp", merged, merged}, {"ngdp", replaced, replaced},
			{"gpgdtp", replaced, replaced},
		}
		for _, row := range rows {
			key := row.steps
			must(t, k.raw.PutTTL(t.Context(), key, json.RawMessage(`{"Floor":1,"Zip":7}`), time.Minute))
			must(t, s.Transact(t.Context(), func(tx *replicated.Tx) (err error) {
				for _, step := range row.steps {
					switch m := k.typed.In(tx); step {
					case 'g':
						_, err = m.Get(key)
					case 'r':
						_, err = k.raw.In(tx).Get(key)
					case 'p':
						m.Put(key, tableHome{2})
					case 'n':
						k.raw.In(tx).Put(key, json.RawMessage(newer))
					case 'd':
						m.Delete(key)
					case 't':
						m.PutTTL(key, tableHome{2}, time.Hour)
					}
				}
				return err
			}))
			k.want(key, row.now)
		}
		time.Sleep(2 * time.Minute)
		for _, row := range rows {
			k.want(row.steps, row.later)
		}
	})
}

// Each tick of the daemons' clock comes between the read and the write of an update, by changing programs.
func TestUpdatesKeepTheEnd(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, ttl := range []time.Duration{300 * time.Millisecond, 7100 * time.Millisecond} {
		eachWay(t, func(t *testing.T, k *keepTest[tableHome]) {
			k.cluster.SetDelay("a", "b", 20*time.Millisecond)
			spaces := []*replicated.Space{k.space, k.cluster.Open("a", "s"), k.cluster.Open("c", "s")}
			began := time.Now()
			must(t, k.typed.PutTTL(t.Context(), "k", tableHome{}, ttl))
			var all sync.WaitGroup
			for _, s := range spaces {
				all.Go(func() {
					_, err := openUsers[tableHome](t, s).Get(t.Context(), "k")
					for err == nil && time.Since(began) < time.Minute {
						err = k.modify(s, "k", climb)
					}
					lived := time.Since(began)
					if !errors.Is(err, replicated.ErrNotFound) || lived < ttl || lived > ttl+2*time.Second {
						t.Errorf("an entry for %v has lived for %v: %v", ttl, lived, err)
					}
					t.Log(ttl, lived)
				})
			}
			all.Wait()
		})
	}
}

// The clock of a daemon that is cut off stands still, while the others go on.
func TestUpdateAfterPartitionKeepsTheEnd(t *testing.T) {
	eachWay(t, func(t *testing.T, k *keepTest[tableHome]) {
		end := time.Now().Add(time.Minute)
		must(t, k.typed.PutTTL(t.Context(), "k", tableHome{}, time.Minute))
		k.cluster.Partition("b", "a c")
		time.Sleep(20 * time.Second)
		updated := make(chan error)
		go func() { updated <- k.modify(k.space, "k", climb) }()
		time.Sleep(2 * time.Second)
		k.cluster.Heal()
		must(t, <-updated)
		time.Sleep(time.Until(end))
		k.want("k", `{"Floor":1}`)
		time.Sleep(2 * time.Second)
		k.want("k", "")
	})
}
