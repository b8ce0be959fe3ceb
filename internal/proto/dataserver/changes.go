// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
)

// target is a CHANGE for one audience.
type target struct {
	change *data.Change
	cost   int // see fanout.go
	*audience
	last []ConnID // connections that get no further change of this update
}

// sendChanges sends the changes of an update to all clients with copies. A client shows them together, so the last
// change that it gets is marked. For the same reason, all changes are barriers if one of them is in a roster.
func (m *Machine) sendChanges(list []data.Change, fx *Effects) {
	isPassable := !changesRoster(list)
	if a := m.soleAudience(list); a != nil {
		for i := range list {
			fx.change(a.conns.list(), &list[i], a, i < len(list)-1, isPassable)
		}
		return
	}
	m.endWrongKinds(list)
	for !m.findTargets(list) {
		m.shedCopies()
	}
	m.moveBlockers(list)
	targets := m.targets
	m.markLast(targets)
	for i := range targets {
		t := &targets[i]
		all := t.conns.list()
		if len(t.last) < len(all) {
			rest := all
			if len(t.last) > 0 {
				rest = slices.DeleteFunc(slices.Clone(all), func(id ConnID) bool {
					_, last := slices.BinarySearch(t.last, id)
					return last
				})
			}
			fx.change(rest, t.change, t.audience, true, isPassable)
		}
		fx.change(t.last, t.change, t.audience, false, isPassable)
	}
	clear(targets)
	m.targets = targets[:0]
}

// endWrongKinds ends the copies that clients have opened as another kind, before their objects existed.
func (m *Machine) endWrongKinds(list []data.Change) {
	for i := range list {
		c := &list[i]
		w := m.watchOf(c)
		if w == nil || w.kind == c.Kind {
			continue
		}
		for _, a := range w.audiences.root.all(nil) {
			for _, id := range slices.Clone(a.conns.ids) {
				m.endWrong(m.conns[id], object{c.Space, c.Object}, c.Kind)
			}
		}
	}
}

// watchOf returns the watch of a changed object; nil: it has no copies.
func (m *Machine) watchOf(c *data.Change) *watch {
	if o := &m.lastObject; o.name != c.Object || o.space != c.Space { // most changes are in the object of the one before
		*o = object{c.Space, c.Object}
		m.lastWatch = m.watches[*o]
	}
	return m.lastWatch
}

// soleAudience returns the audience of an update in the usual case, and otherwise nil. In that case the update has
// changed one object, and all its copies are whole and alike.
func (m *Machine) soleAudience(list []data.Change) *audience {
	if len(list) == 0 {
		return nil
	}
	w := m.watchOf(&list[0])
	if w == nil || w.kind != list[0].Kind {
		return nil
	}
	for i := 1; i < len(list); i++ {
		if c := &list[i]; c.Kind != w.kind || m.watchOf(c) != w {
			return nil
		}
	}
	return w.audiences.sole()
}

// markLast fills target.last. Usually all changes are for the same connections, and only the last target has some.
func (m *Machine) markLast(targets []target) {
	var seen map[ConnID]bool
	m.updates++
	for i := len(targets) - 1; i >= 0; i-- {
		t := &targets[i]
		if t.conns.update == m.updates {
			continue // a later target is for them, too
		}
		t.conns.update = m.updates
		if i == len(targets)-1 {
			t.last = t.conns.list()
			continue
		}
		if seen == nil {
			seen = map[ConnID]bool{}
			for _, id := range targets[len(targets)-1].last {
				seen[id] = true
			}
		}
		for _, id := range t.conns.ids {
			if !seen[id] {
				seen[id] = true
				t.last = append(t.last, id)
			}
		}
		if len(t.last) == len(t.conns.ids) {
			t.last = t.conns.list()
		}
	}
}

// changeFrameBytes bounds a frame with several changes, because programs read with small buffers.
const changeFrameBytes = 8 << 10

// lastChange is the last CHANGE frame. Further changes of the same copy join it, also from later updates.
type lastChange struct {
	frame    int // index in Effects.Frames, counted from 1
	from, to int // range in its bytes
	copy     uint32
}

// change appends a change to the last CHANGE frame, or begins another one.
func (fx *Effects) change(conns []ConnID, c *data.Change, a *audience, more, isPassable bool) {
	if len(conns) == 0 {
		return
	}
	var i frame.NativeChanged
	i.Deleted, i.Position, i.Key, i.Value = c.Value == nil, c.Version, c.Key, c.Value
	i.Ephemeral = c.Ephemeral && a.marks
	i.Permanent = a.permanence && !c.Mortal && !i.Deleted
	id := a.copy
	if c.End != nil {
		i.Value = c.End
	}
	j := &fx.lastChange
	if f := fx.last(conns, i.Size()); f != nil && j.frame == len(fx.Frames) && j.to == len(f.Bytes) && j.copy == id && j.to-j.from+i.Size() <= changeFrameBytes {
		f.Bytes = frame.JoinNativeChange(f.Bytes, j.from, more, &i)
		j.to, f.IsPassable = len(f.Bytes), f.IsPassable && isPassable
		return
	}
	fx.build(conns, frame.NativeChangeSize(&i), isPassable, func(b []byte) []byte {
		j.from = len(b)
		b = frame.AppendNativeChange(b, stream, id, more, &i)
		j.to = len(b)
		return b
	})
	j.frame, j.copy = len(fx.Frames), id
}
