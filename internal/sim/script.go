// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/check"
)

// script is a schedule written by hand. One command per line; # begins a comment.
//
//	daemons a b c [key=value ...]   names in ring order; keys: timeout delay loss packet window personal
//	                                ahead seed group
//	groups g h                      names of groups (default: g)
//	clients x@a y@b                 a client of each daemon; it connects when the daemon runs
//	start a b | start all           start daemons
//	crash a b · restart a · leave a · pause a · resume a
//	older a b · newer a b           from their next start on the others refuse their level, or accept it
//	edit a b key=value ...          their files change and they read them: timeout window personal accelerated;
//	                                list=a,b or list=any for the daemons' names; rank=N, from 0, for the next start
//	disk a fails|works|slow D
//	twin a                          a second daemon with the name of a starts; from then on it is a'
//	lie a                           a stranger sends a lists of addresses outside of the cluster
//	partition a b | c               cut all links between the parts
//	cut a>b b>c · mend a>b · heal   single directions; everything
//	unheard a>b · heard a>b         packets of a to the group address do not reach b (needs group=true)
//	weather loss=0.1 dup=0.1
//	drop KIND FROM TO N             loses N packets of a kind: data token join probe commit hurry reach; * is any
//	replay KIND FROM TO N D         the next N packets arrive a second time, D later
//	on KIND FROM [in STATE] [skip N] do COMMAND   when such a packet was sent; "sender" is its daemon
//	join x g
//	send x g SERVICE [N [BYTES]]    N messages to a group
//	advance D
//	until conf a b c [within D]     all of them have exactly this configuration
//	until received x N [within D]   at least N messages in all its sessions; expect means exactly N
//	expect conf a = a b · expect received x N · expect installs a N · expect views x N · expect view x g = x@a y@b
//	expect cause a b = TEXT         the whole reason why each of them changed to its configuration
//	expect reach a = all|lacks|asked     a's knowledge of the group address
//	nosettle                        otherwise all faults end after the last line, and the cluster must settle
type script struct {
	w        *World
	log      io.Writer
	names    map[string]*host
	clients  map[string]*client
	filters  []*filter
	shown    int
	nosettle bool
}

// RunScript runs a script and checks the run. The error names the line that is wrong or was not fulfilled. Events are
// written to log, which may be nil.
func RunScript(text string, log io.Writer) error {
	s := &script{w: newWorld(1), log: log, names: map[string]*host{}, clients: map[string]*client{}}
	s.w.groups = []string{"g"}
	if log == nil {
		s.log = io.Discard
	}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if strings.TrimSpace(line) == "" {
			continue
		}
		fmt.Fprintf(s.log, "%-10v %s\n", s.w.now.Round(time.Microsecond), strings.TrimSpace(line))
		err := s.guard(strings.Fields(line))
		s.show()
		if err != nil {
			return fmt.Errorf("line %d: %s: %w", i+1, strings.TrimSpace(line), err)
		}
		if s.w.failure != nil {
			break
		}
	}
	if !s.nosettle && s.w.failure == nil {
		fmt.Fprintf(s.log, "%-10v (settle)\n", s.w.now.Round(time.Microsecond))
		s.filters = nil
		s.w.guard(s.w.settle)
		s.show()
	}
	if all := s.violations(); len(all) > 0 {
		return fmt.Errorf("violation: %v", all[0])
	}
	return nil
}

func (s *script) violations() []check.Violation {
	if !s.nosettle {
		return s.w.judge().Violations
	}
	// The run did not end quietly, so pending properties are not violations.
	all := check.Check(&check.History{Records: s.w.history, Volatile: map[string]bool{"*": true}}).Violations
	if s.w.failure != nil {
		all = append(all, *s.w.failure)
	}
	return all
}

// show logs the events since the last call.
func (s *script) show() {
	for ; s.shown < len(s.w.history); s.shown++ {
		t := &s.w.history[s.shown]
		if t.Kind != evs.TraceToken && t.Kind != evs.TraceSend && t.Kind != evs.TraceDeliver {
			fmt.Fprintf(s.log, "  %-12v %s\n", time.Duration(t.At).Round(time.Microsecond), check.Describe(t))
		}
	}
}

func (s *script) guard(f []string) (err error) {
	s.w.guard(func() { err = s.do(f) })
	return err
}

// byName returns the value from first to last that has a name. what is their kind, for the error.
func byName[T interface {
	~uint8
	fmt.Stringer
}](name, what string, first, last T) (T, error) {
	for v := first; v <= last; v++ {
		if v.String() == name {
			return v, nil
		}
	}
	return 0, fmt.Errorf("no %s is called %q", what, name)
}

// packetKind returns the kind of packet with a name.
func packetKind(name string) (packet.Kind, error) {
	return byName(name, "kind of packet", packet.KindData, packet.KindOffer)
}

func (s *script) host(name string) (*host, error) {
	if h := s.names[name]; h != nil {
		return h, nil
	}
	return nil, fmt.Errorf("no daemon is called %q", name)
}

func (s *script) client(name string) (*client, error) {
	if c := s.clients[name]; c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("no client is called %q", name)
}

// each calls f for every named daemon; "all" means all.
func (s *script) each(names []string, f func(h *host)) error {
	if len(names) == 0 {
		return fmt.Errorf("no daemon is named")
	}
	for _, name := range names {
		if name == "all" {
			for _, h := range s.w.hosts {
				f(h)
			}
			continue
		}
		h, err := s.host(name)
		if err != nil {
			return err
		}
		f(h)
	}
	return nil
}

func (s *script) number(f []string, i, def int) (int, error) {
	if i >= len(f) {
		return def, nil
	}
	return strconv.Atoi(f[i])
}
