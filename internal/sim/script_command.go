// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
)

// do performs one command.
func (s *script) do(f []string) error {
	w := s.w
	switch f[0] {
	case "daemons":
		return s.daemons(f[1:])
	case "groups":
		w.groups = f[1:]
	case "clients":
		return s.addClients(f)
	case "start":
		return s.each(f[1:], func(h *host) { ensureRunning(h) })
	case "crash":
		return s.each(f[1:], (*host).crash)
	case "restart":
		return s.each(f[1:], func(h *host) {
			h.crash()
			h.start()
		})
	case "leave":
		return s.each(f[1:], (*host).leave)
	case "pause":
		return s.each(f[1:], (*host).pause)
	case "resume":
		return s.each(f[1:], (*host).resume)
	case "older", "newer":
		return s.each(f[1:], func(h *host) { h.isOlder = f[0] == "older" })
	case "twin", "lie":
		return s.each(f[1:], func(h *host) {
			if f[0] == "lie" {
				w.lie(h)
			} else if t := w.twin(h, false); t != nil {
				s.names[h.name+"'"] = t
			}
		})
	case "edit":
		return s.edit(f[1:])
	case "disk":
		return s.setDisk(f)
	case "partition":
		return s.partition(f)
	case "cut", "mend", "unheard", "heard":
		return s.setPaths(f)
	case "heal":
		w.net.heal(w.now)
	case "weather":
		return s.setWeather(f)
	case "drop", "replay":
		return s.filter(f)
	case "on":
		return s.trap(f[1:])
	case "join", "send":
		return s.clientCommand(f)
	case "advance":
		d, err := time.ParseDuration(wordAt(f, 1))
		w.runUntil(w.now + d)
		return err
	case "until":
		return s.until(f[1:])
	case "expect":
		return s.expect(f[1:])
	case "nosettle":
		s.nosettle = true
	default:
		return fmt.Errorf("no such command")
	}
	return nil
}

// wordAt returns word i of a command, or "" if the command is shorter.
func wordAt(f []string, i int) string {
	if i < len(f) {
		return f[i]
	}
	return ""
}

// addClients runs the command: clients NAME@HOST ...
func (s *script) addClients(f []string) error {
	w := s.w
	for _, x := range f[1:] {
		name, at, _ := strings.Cut(x, "@")
		h, err := s.host(at)
		if err != nil {
			return err
		}
		c := w.addClient(name, h.i)
		s.clients[name] = c
		c.dialLater(time.Millisecond)
	}
	return nil
}

// setDisk runs the command: disk HOST STATE, or disk HOST slow DELAY.
func (s *script) setDisk(f []string) error {
	h, err := s.host(wordAt(f, 1))
	if err != nil {
		return err
	}
	switch wordAt(f, 2) {
	case "fails":
		h.diskFails = true
	case "works":
		h.diskFails, h.diskDelay = false, 200*time.Microsecond
	case "slow":
		h.diskDelay, err = time.ParseDuration(wordAt(f, 3))
		return err
	default:
		return fmt.Errorf("a disk fails, works or is slow")
	}
	return nil
}

// partition runs the command: partition a b | c ...
func (s *script) partition(f []string) error {
	w := s.w
	part := make([]int, len(w.hosts))
	k := 0
	for _, x := range f[1:] {
		if x == "|" {
			k++
			continue
		}
		h, err := s.host(x)
		if err != nil {
			return err
		}
		part[h.i] = k
	}
	w.net.partition(w.now, part)
	return nil
}

// setPaths runs the command: cut, mend, unheard or heard, followed by FROM>TO ...
func (s *script) setPaths(f []string) error {
	w := s.w
	for _, x := range f[1:] {
		from, to, _ := strings.Cut(x, ">")
		a, err := s.host(from)
		if err != nil {
			return err
		}
		b, err := s.host(to)
		if err != nil {
			return err
		}
		switch f[0] {
		case "unheard", "heard":
			w.net.unheard[a.i*w.net.n+b.i] = f[0] == "unheard"
		default:
			w.net.setCut(a.i, b.i, f[0] == "cut")
			w.net.mended = w.now
		}
	}
	return nil
}

// setWeather runs the command: weather KEY=PROBABILITY ...
func (s *script) setWeather(f []string) error {
	w := s.w
	w.net.now = w.net.base
	for _, x := range f[1:] {
		key, value, _ := strings.Cut(x, "=")
		p, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return err
		}
		switch key {
		case "loss":
			w.net.now.Loss = p
		case "dup":
			w.net.now.Dup = p
		default:
			return fmt.Errorf("no weather is called %q", key)
		}
	}
	return nil
}

func (s *script) daemons(f []string) error {
	w := s.w
	rc := ringDefaults(250 * time.Millisecond)
	q := Quality{Delay: 100 * time.Microsecond, Jitter: 10 * time.Microsecond}
	ahead, group := 0, false
	var names []string
	for _, x := range f {
		key, value, isKey := strings.Cut(x, "=")
		if !isKey {
			names = append(names, x)
			continue
		}
		var err error
		switch key {
		case "timeout":
			var timeout time.Duration
			if timeout, err = time.ParseDuration(value); err == nil {
				rc = ringDefaults(timeout)
			}
		case "delay":
			q.Delay, err = time.ParseDuration(value)
		case "loss":
			q.Loss, err = strconv.ParseFloat(value, 64)
		case "packet":
			rc.PacketBytes, err = strconv.Atoi(value)
		case "window":
			rc.GlobalWindow, err = strconv.Atoi(value)
		case "personal":
			rc.PersonalWindow, err = strconv.Atoi(value)
			rc.AcceleratedWindow = min(rc.AcceleratedWindow, rc.PersonalWindow)
		case "group":
			group, err = strconv.ParseBool(value)
		case "ahead":
			if ahead, err = strconv.Atoi(value); ahead == 0 {
				ahead = -1
			}
		case "seed":
			var seed uint64
			seed, err = strconv.ParseUint(value, 10, 64)
			w.rnd = newWorld(seed).rnd
		default:
			err = fmt.Errorf("no such key")
		}
		if err != nil {
			return fmt.Errorf("%s: %w", x, err)
		}
	}
	w.ring = rc
	w.net = newNetwork(len(names)+maxStrangers, q)
	if group {
		w.shareAddress(len(names))
	}
	w.net.dropIf = s.dropIf
	for _, name := range names {
		h := w.addHost(name, true)
		h.accelerated, h.storeAhead = true, ahead
		s.names[name] = h
	}
	return nil
}

// edit runs the command: edit a b key=value ...
func (s *script) edit(f []string) error {
	n := slices.IndexFunc(f, func(x string) bool { return strings.Contains(x, "=") })
	if n < 0 {
		return fmt.Errorf("want edit NAMES KEY=VALUE, once or more often")
	}
	var errs []error
	err := s.each(f[:n], func(h *host) {
		to := h.editableFile()
		for _, x := range f[n:] {
			key, value, _ := strings.Cut(x, "=")
			var err error
			switch key {
			case "timeout":
				var d time.Duration
				d, err = time.ParseDuration(value)
				t := ringDefaults(d)
				to.ring = to.ring.WithTimers(t)
			case "window":
				to.ring.GlobalWindow, err = strconv.Atoi(value)
			case "personal":
				to.ring.PersonalWindow, err = strconv.Atoi(value)
			case "accelerated":
				to.ring.AcceleratedWindow, err = strconv.Atoi(value)
			case "rank":
				to.rank, err = strconv.Atoi(value)
				to.rank++
			case "list":
				if to.listed = nil; value != "any" {
					to.listed = strings.Split(value, ",")
				}
			default:
				err = fmt.Errorf("%s: no such key", x)
			}
			errs = append(errs, err)
		}
		if errors.Join(errs...) == nil {
			h.edit(to)
		}
	})
	return errors.Join(append(errs, err)...)
}

// filter loses or repeats packets.
type filter struct {
	kind     packet.Kind
	from, to int // -1: any
	left     int
	delay    time.Duration // zero: lose
}

func (s *script) dropIf(from, to int, k packet.Kind, b []byte) bool {
	for i, f := range s.filters {
		if f.kind != k || f.from >= 0 && f.from != from || f.to >= 0 && f.to != to {
			continue
		}
		if f.left--; f.left == 0 {
			s.filters = slices.Delete(s.filters, i, i+1)
		}
		if f.delay == 0 {
			return true
		}
		d := s.w.net.get()
		d.buf, d.refs, d.from = append(d.buf[:0], b...), 1, int32(from)
		s.w.events.Push(s.w.now+f.delay, event{kind: evDatagram, a: int32(to), dgram: d})
		return false
	}
	return false
}

// filter does drop KIND FROM TO N and replay KIND FROM TO N D.
func (s *script) filter(f []string) error {
	if len(f) < 5 {
		return fmt.Errorf("want %s KIND FROM TO N", f[0])
	}
	x := &filter{from: -1, to: -1}
	var err error
	if x.kind, err = packetKind(f[1]); err != nil {
		return err
	}
	for i, at := range []*int{&x.from, &x.to} {
		if f[2+i] != "*" {
			h, err := s.host(f[2+i])
			if err != nil {
				return err
			}
			*at = h.i
		}
	}
	if x.left, err = strconv.Atoi(f[4]); err != nil {
		return err
	}
	if f[0] == "replay" {
		if len(f) < 6 {
			return fmt.Errorf("want replay KIND FROM TO N DELAY")
		}
		if x.delay, err = time.ParseDuration(f[5]); err != nil {
			return err
		}
	}
	s.filters = append(s.filters, x)
	return nil
}

// trap does on KIND FROM [in STATE] [skip N] do COMMAND.
func (s *script) trap(f []string) error {
	t := &trap{until: 1 << 62}
	var err error
	if len(f) < 4 {
		return fmt.Errorf("want on KIND FROM [in STATE] [skip N] do COMMAND")
	}
	if t.kind, err = packetKind(f[0]); err != nil {
		return err
	}
	if f[1] != "*" {
		if t.from, err = s.host(f[1]); err != nil {
			return err
		}
	}
	for i := 2; i < len(f)-1; i += 2 {
		switch f[i] {
		case "in":
			if t.state, err = byName(f[i+1], "state", membership.StateStarting, membership.StateLeft); err != nil {
				return err
			}
		case "skip":
			if t.skip, err = strconv.Atoi(f[i+1]); err != nil {
				return err
			}
		case "do":
			command := slices.Clone(f[i+1:])
			t.then = func(sender *host) {
				c := slices.Clone(command)
				for k := range c {
					if c[k] == "sender" {
						c[k] = sender.name
					}
				}
				fmt.Fprintf(s.log, "  %-12v (%s: %s)\n", s.w.now.Round(time.Microsecond), strings.Join(f[:i], " "), strings.Join(c, " "))
				if err := s.do(c); err != nil {
					s.w.fail("SCRIPT", "%s: %v", strings.Join(c, " "), err)
				}
			}
			s.w.traps = append(s.w.traps, t)
			return nil
		default:
			return fmt.Errorf("%q: want in, skip or do", f[i])
		}
	}
	return fmt.Errorf("no command")
}

// clientCommand runs the command: join CLIENT GROUP, or send CLIENT GROUP SERVICE [N [BYTES]].
func (s *script) clientCommand(f []string) error {
	c, err := s.client(wordAt(f, 1))
	if err != nil {
		return err
	}
	g := s.w.group(wordAt(f, 2))
	if g < 0 {
		return fmt.Errorf("no group is called %q", wordAt(f, 2))
	}
	if f[0] == "join" {
		c.wanted[g] = true
		c.join(g)
		return nil
	}
	if len(f) < 4 {
		return fmt.Errorf("want send CLIENT GROUP SERVICE [N [BYTES]]")
	}
	service, err := byName(f[3], "service", evs.Unreliable, evs.Safe)
	if err != nil {
		return err
	}
	n, err := s.number(f, 4, 1)
	if err != nil {
		return err
	}
	size, err := s.number(f, 5, 100)
	if err != nil {
		return err
	}
	for range n {
		if c.multicast([]string{f[2]}, service, size, false) == 0 {
			return fmt.Errorf("%s is not connected", f[1])
		}
	}
	return nil
}
