// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// A service makes each kind of change as the table in docs/state-machine-releases.md says. Its releases:
//
//	1  counts payments, and adds up their amounts and tips
//	2  adds the operation's field Bonus, renames Total, and changes Apply to count the bonus
//	3  replaces the number Count by the map Counts, and stops setting Tip
//	4  removes Count, Tip and the rules of older versions
//	5  has another format of snapshots
type (
	payment1 struct {
		Amount, Tip int
		Note        string
	}
	payment2 struct {
		payment1
		Bonus *int
	}
	payment4 struct {
		Cents int `json:"Amount"`
		Note  string
		Bonus *int
	}
	// A balance is the result of a payment. Its Paid adds up to the last Sum, and its Count is unique.
	balance struct{ Paid, Sum, Count int }

	service1 struct{ Total, Count int }
	service2 struct {
		Sum   int `json:"Total"`
		Count int
	}
	service3 struct {
		service2
		Counts map[string]int
	}
	service4 struct {
		Total  int
		Counts map[string]int
	}
	service5 struct {
		service4
		isNewFormat bool
	}
)

func (*service2) Version() int { return 2 }
func (*service3) Version() int { return 3 }
func (*service4) Version() int { return 3 }
func (*service5) Version() int { return 5 }

func (s *service1) Apply(_ Moment, p payment1) balance {
	s.Total += p.Amount + p.Tip
	s.Count++
	return balance{p.Amount + p.Tip, s.Total, s.Count}
}

func (s *service2) Apply(at Moment, p payment2) balance {
	paid := p.Amount + p.Tip
	if at.Version >= 2 {
		paid += 1 + bonus(p.Bonus)
	}
	s.Sum += paid
	s.Count++
	return balance{paid, s.Sum, s.Count}
}

func bonus(p *int) int {
	if p == nil {
		return 0
	}
	return 100 + *p
}

func (s *service3) Apply(at Moment, p payment2) balance {
	b := s.service2.Apply(at, p)
	if at.Version >= 3 {
		s.Counts = map[string]int{"all": s.Counts["all"] + s.Count}
		s.Count, b.Count = 0, s.Counts["all"]
	}
	return b
}

func (s *service4) Apply(_ Moment, p payment4) balance {
	paid := p.Cents + 1 + bonus(p.Bonus)
	s.Total += paid
	s.Counts["all"]++
	return balance{paid, s.Total, s.Counts["all"]}
}

func (s *service5) Apply(at Moment, p payment4) balance {
	s.isNewFormat = at.Version >= 5
	return s.service4.Apply(at, p)
}

func (s *service5) Snapshot(w io.Writer) error {
	if !s.isNewFormat {
		return json.NewEncoder(w).Encode(s.service4)
	}
	_, err := fmt.Fprint(w, s.Total, s.Counts["all"])
	return err
}

func (s *service5) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil || json.Unmarshal(b, &s.service4) == nil {
		return err
	}
	count := 0
	_, err = fmt.Sscan(string(b), &s.Total, &count)
	s.Counts, s.isNewFormat = map[string]int{"all": count}, true
	return err
}

// A fleet runs the programs of the service, and keeps their acknowledged results.
type fleet struct {
	*cluster
	final   atomic.Int32 // the release that will not be rolled back
	results sync.Map     // the balance for each count
}

// A process is a running program.
type process struct {
	upgrade func(context.Context) error
	stop    func(crashes bool)
}

func (f *fleet) launch(release int, seed uint64) process {
	r := rand.New(rand.NewPCG(seed, 1))
	first := func() payment1 { return payment1{r.IntN(3), r.IntN(2), page[:r.IntN(8<<10)]} }
	second := func() (p payment2) {
		p.payment1 = first()
		if f.final.Load() >= 2 {
			p.Bonus = new(r.IntN(2))
		}
		if release >= 3 {
			p.Tip = 0
		}
		return p
	}
	fourth := func() payment4 {
		p := second()
		return payment4{p.Amount, p.Note, p.Bonus}
	}
	switch release {
	case 1:
		return serve(f, r, zero[service1], first)
	case 2:
		return serve(f, r, zero[service2], second)
	case 3:
		return serve(f, r, zero[service3], second)
	case 4:
		return serve(f, r, zero[service4], fourth)
	}
	return serve(f, r, zero[service5], fourth)
}

func serve[M machine[Op, balance], Op any](f *fleet, r *rand.Rand, fresh func() M, next func() Op) process {
	s, cable := f.openOverCable(replicated.WithHeldVersion())
	o, err := openMachine(f.t.Context(), s, "service", fresh)
	if err != nil {
		f.t.Errorf("RUNNING: %T: %v", fresh(), err)
		return process{func(context.Context) error { return nil }, func(bool) {}}
	}
	var stops atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for !stops.Load() {
			b, err := o.Do(f.t.Context(), next())
			_, isRepeated := f.results.Swap(b.Count, b)
			if err != nil || isRepeated {
				f.t.Errorf("RUNNING: %T returns %+v: %v", fresh(), b, err)
				return
			}
			time.Sleep(time.Duration(r.IntN(1<<r.IntN(11))) * time.Millisecond)
		}
	})
	return process{o.Upgrade, func(crashes bool) {
		stops.Store(true)
		writer.Wait()
		if o.Err() != nil {
			f.t.Errorf("RUNNING: %v", o.Err())
		}
		if crashes {
			cable.Pull()
		}
		s.Close()
	}}
}

// roll replaces some programs, one or several at a time.
func (f *fleet) roll(r *rand.Rand, programs []process, release int) {
	var replaced sync.WaitGroup
	for i := range programs {
		seed := r.Uint64()
		replaced.Go(func() {
			programs[i].stop(seed%8 == 0)
			programs[i] = f.launch(release, seed)
		})
		if r.IntN(2) == 0 {
			replaced.Wait()
		}
		time.Sleep(time.Duration(r.IntN(100)) * time.Millisecond)
	}
	replaced.Wait()
}

// Rolling deploys and rollbacks under writes stop no copy, and lose no value.
func TestRollingDeploys(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 2), 20) {
		synctest.Test(t, func(t *testing.T) {
			logged := captureLog(t)
			r := rand.New(rand.NewPCG(seed, 0))
			f := &fleet{cluster: newCluster(t, 1).shortLog()}
			f.SetDelay(time.Duration(1+r.IntN(20)) * time.Millisecond)
			programs := []process{f.launch(1, seed), f.launch(1, seed+1), f.launch(1, seed+2)}
			for release := 2; release <= 5 && !t.Failed(); release++ {
				canaries := programs[:1+r.IntN(len(programs))]
				f.roll(r, canaries, release)
				f.roll(r, canaries, release-1)
				f.roll(r, programs, release)
				for programs[0].upgrade(t.Context()) != nil && !t.Failed() { // a crashed program's entry remains
					time.Sleep(time.Second)
				}
				f.final.Store(int32(release))
				time.Sleep(2 * time.Second)
			}
			for _, p := range programs {
				p.stop(false)
			}
			f.checkResults(perform(t, start(f.cluster, zero[service5]), payment4{}))
			for line := range strings.Lines(logged()) {
				if !strings.Contains(line, machines.UncomparedMessage) { // after a crash
					t.Errorf("the log has %s", line)
				}
			}
		})
	}
}

// checkResults checks that each result continues the one before, up to the last one.
func (f *fleet) checkResults(last balance) {
	_, isRepeated := f.results.Swap(last.Count, last)
	sum := 0
	for count := 1; count <= last.Count; count++ {
		stored, _ := f.results.Load(count)
		b, ok := stored.(balance)
		sum += b.Paid
		if !ok || isRepeated || b.Sum != sum {
			f.t.Fatalf("KEPT: result %d of %d is %+v, want the sum %d", count, last.Count, b, sum)
		}
	}
}
