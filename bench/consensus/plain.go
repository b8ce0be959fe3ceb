// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"io"
	"maps"

	"evensong/replicated"
)

// plain is the state machine of Raft's members, as a user would bring it to Evensong. An operation is a proposal.
type plain[Op ~[]byte] struct{ values map[string][]byte }

// Apply implements [replicated.Machine].
func (m *plain[Op]) Apply(_ replicated.Moment, puts Op) string {
	for len(puts) > 0 {
		puts = applyPut(m.values, puts)
	}
	return ""
}

// Freeze copies the map, as Raft's Snapshot does. The snapshot is a proposal with all values.
func (m *plain[Op]) Freeze() func(io.Writer) error {
	values := maps.Clone(m.values)
	return func(w io.Writer) error {
		out := bufio.NewWriterSize(w, 64<<10)
		for k, v := range values {
			_ = out.WriteByte(byte(len(k))) // Flush has the error
			_, _ = out.WriteString(k)
			_, _ = out.Write(v)
		}
		return out.Flush()
	}
}

// Restore replaces the state.
func (m *plain[Op]) Restore(r io.Reader) error {
	puts, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	clear(m.values)
	m.Apply(replicated.Moment{}, puts)
	return nil
}

// keyedPuts is a proposal that names its keys.
type keyedPuts []byte

// EvensongKeys implements replicated.Keyed.
func (puts keyedPuts) EvensongKeys() (keys []string) {
	for len(puts) > 0 {
		n := 1 + int(puts[0])
		keys, puts = append(keys, string(puts[1:n])), puts[n+valueBytes:]
	}
	return keys
}

// keyedCodec is the raw codec, and also takes keyedPuts.
type keyedCodec struct{}

// Marshal implements [replicated.Codec].
func (keyedCodec) Marshal(v any) ([]byte, error) {
	if puts, ok := v.(keyedPuts); ok {
		v = []byte(puts)
	}
	return rawCodec.Marshal(v)
}

// Unmarshal implements [replicated.Codec].
func (keyedCodec) Unmarshal(data []byte, v any) error {
	if puts, ok := v.(*keyedPuts); ok {
		v = (*[]byte)(puts)
	}
	return rawCodec.Unmarshal(data, v)
}

// plainStore is a program with a copy of plain.
type plainStore[Op ~[]byte] struct {
	library // nil: a deployment calls only withClocks
	machine *replicated.Object[*plain[Op], Op, string]
	isKeyed bool            // Op is keyedPuts
	leased  *plainStore[Op] // another machine, in a space with WithLatest
}

func openPlain[Op ~[]byte](ctx context.Context, open opener, codec replicated.Codec) (store, error) {
	s, err := openPlainIn[Op](ctx, open, "plain", replicated.WithCodec(codec))
	if err != nil {
		return nil, err
	}
	s.leased, err = openPlainIn[Op](ctx, open, "leased", replicated.WithCodec(codec), replicated.WithLatest())
	return s, err
}

func openPlainIn[Op ~[]byte](ctx context.Context, open opener, name string, opts ...replicated.Option) (
	*plainStore[Op], error) {
	space, err := open(ctx, name, append(opts, batchOptions...)...)
	if err != nil {
		return nil, err
	}
	s := &plainStore[Op]{}
	s.machine, err = replicated.OpenMachine(ctx, space, "machine", func() *plain[Op] {
		return &plain[Op]{map[string][]byte{}}
	})
	_, s.isKeyed = any(Op{}).(keyedPuts)
	return s, err
}

func (s *plainStore[Op]) put(ctx context.Context, keys []string, value string) error {
	_, err := s.machine.Do(ctx, encode(keys, value))
	return err
}

func (s *plainStore[Op]) get(ctx context.Context, key string) (int, error) {
	var size int
	read := func(m *plain[Op]) { size = len(m.values[key]) }
	if s.isKeyed {
		err := s.machine.ReadKey(ctx, key, read)
		return size, err
	}
	err := s.machine.Read(ctx, read)
	return size, err
}

func (s *plainStore[Op]) leads(ctx context.Context) bool {
	return s.put(ctx, []string{"key"}, value) == nil
}

func (s *plainStore[Op]) withClocks() store { return s.leased }
