// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"net/rpc"
	"os"
	"slices"
	"sync/atomic"

	"evensong/internal/server/setup"
	"evensong/replicated"
)

// This is the program of TestLargeMachine. The test starts its own binary as a member, and calls it through pipes.

const (
	memberVariable = "EVENSONG_TEST_MEMBER"
	blockBytes     = 64 << 10
)

// blockOf returns the operation with an ID.
func blockOf(id uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, id), blockBytes/8)
}

// shelf is a state machine with the IDs of all its operations, and the whole bytes of the last ones.
type shelf struct {
	member   *ShelfMember
	ids      []uint64
	blocks   [][]byte // a ring
	restored int      // length of ids in the snapshot
}

// Apply returns the index of the operation.
func (s *shelf) Apply(_ replicated.Moment, block []byte) []byte {
	index := len(s.ids)
	s.ids = append(s.ids, binary.BigEndian.Uint64(block))
	s.blocks[index%len(s.blocks)] = bytes.Clone(block)
	return binary.BigEndian.AppendUint64(nil, uint64(index))
}

func (s *shelf) Freeze() func(io.Writer) error {
	ids := s.ids
	blocks := slices.Clone(s.blocks)
	isFull := len(ids) >= len(blocks)
	return func(w io.Writer) error {
		e := gob.NewEncoder(w)
		err := e.Encode(ids)
		for i := 0; i < len(blocks) && err == nil; i++ {
			if i == len(blocks)/2 && isFull {
				s.member.maybeHang()
			}
			err = e.Encode(blocks[i])
		}
		if isFull && err == nil {
			s.member.snapshots.Add(1)
		}
		return err
	}
}

func (s *shelf) Restore(r io.Reader) error {
	d := gob.NewDecoder(r)
	err := d.Decode(&s.ids)
	s.restored = len(s.ids)
	for i := 0; i < len(s.blocks) && err == nil; i++ {
		err = d.Decode(&s.blocks[i])
	}
	return err
}

// ShelfSettings describe a member. Package rpc needs exported types.
type ShelfSettings struct {
	Name, StateDir string
	Bind           netip.AddrPort
	Peers          []netip.AddrPort
	Blocks         int
	IsNew          bool   // the cluster has no data
	HangFile       string // the first writer of a snapshot of the full state creates it, and hangs halfway
}

// ShelfMember has a daemon, and a copy of the shelf.
type ShelfMember struct {
	settings  ShelfSettings
	daemon    *Daemon
	snapshots atomic.Int64
	space     *replicated.Space
	copy      atomic.Pointer[replicated.Object[*shelf, []byte, []byte]]
}

// pipes connect the test and a member.
type pipes struct {
	io.Reader
	io.WriteCloser
}

func serveMember() {
	server := rpc.NewServer()
	check(server.Register(&ShelfMember{}))
	server.ServeConn(pipes{os.Stdin, os.Stdout})
}

func (m *ShelfMember) maybeHang() {
	file, err := os.OpenFile(m.settings.HangFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		must(file.WriteString(m.settings.Name))
		select {}
	}
}

// Start starts the daemon, and returns its address for clients.
func (m *ShelfMember) Start(s ShelfSettings, address *string) (err error) {
	m.settings = s
	ctx := setup.WithEdit(context.Background(), func(c *setup.Config) { c.NewCluster = s.IsNew })
	states := int64(6) // an exact import needs capacity for two machines
	if s.IsNew {
		states = 4
	}
	m.daemon, err = Start(ctx, Config{
		Name: s.Name, Voters: []string{"a", "b", "c"}, StateDir: s.StateDir, Bind: s.Bind, Peers: s.Peers,
		Listen: []netip.AddrPort{loopback}, Logger: slog.Default(),
		DataLimit: states*int64(s.Blocks)*blockBytes + 48<<20,
	})
	if err == nil {
		*address = m.daemon.ListenAddrs()[0].String()
	}
	return err
}

// Open opens the machine, through the socket with an address, or without one in memory.
func (m *ShelfMember) Open(address string, _ *bool) (err error) {
	ctx := context.Background()
	raw := replicated.WithCodec(replicated.Raw{})
	switch {
	case m.space != nil:
	case address != "":
		m.space, err = replicated.Open(ctx, address, "main", raw)
	default:
		m.space, err = m.daemon.Open(ctx, "main", raw)
	}
	if err != nil {
		return err
	}
	m.copy.Store(nil)
	o, err := replicated.OpenMachine(ctx, m.space, "shelf", func() *shelf {
		return &shelf{member: m, blocks: make([][]byte, m.settings.Blocks)}
	})
	m.copy.Store(o)
	return err
}

// Do applies the operation with an ID.
func (m *ShelfMember) Do(id uint64, index *int) error {
	result, err := m.copy.Load().Do(context.Background(), blockOf(id))
	if err == nil {
		*index = int(binary.BigEndian.Uint64(result))
	}
	return err
}

// Read checks all blocks, and returns the IDs.
func (m *ShelfMember) Read(_ bool, ids *[]uint64) error {
	var damage error
	err := m.copy.Load().Read(context.Background(), func(s *shelf) {
		*ids = s.ids
		for i := max(len(s.ids)-len(s.blocks), 0); i < len(s.ids); i++ {
			if !bytes.Equal(s.blocks[i%len(s.blocks)], blockOf(s.ids[i])) {
				damage = fmt.Errorf("the block of operation %d is damaged", i)
			}
		}
	})
	return errors.Join(err, damage)
}

// Status returns the daemon's status.
func (m *ShelfMember) Status(_ bool, s *Status) (err error) {
	*s, err = m.daemon.Status(context.Background())
	return err
}

// Restored returns how many operations the copy has got from a snapshot.
func (m *ShelfMember) Restored(_ bool, operations *int) error {
	m.copy.Load().Peek(func(s *shelf) { *operations = s.restored })
	return nil
}

// Snapshots returns how many snapshots of the full state this member has written.
func (m *ShelfMember) Snapshots(_ bool, count *int64) error {
	*count = m.snapshots.Load()
	return nil
}

// Export writes a backup.
func (m *ShelfMember) Export(path string, _ *bool) error {
	file := must(os.Create(path))
	return errors.Join(m.daemon.Export(context.Background(), file, ExportOptions{}), file.Close())
}

// ShelfImport is the argument of Import.
type ShelfImport struct {
	Path    string
	Options ImportOptions
}

// Import restores a backup.
func (m *ShelfMember) Import(i ShelfImport, _ *bool) error {
	file := must(os.Open(i.Path))
	return errors.Join(m.daemon.Import(context.Background(), file, i.Options), file.Close())
}
