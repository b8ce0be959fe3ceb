// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"

	"evensong/daemon"
	"evensong/replicated"
)

// Till is the smallest store: a sum and its mark, in a file. A real store uses the transactions of its database.
type Till struct {
	path      string
	open      int // the sum with the open transaction
	committed atomic.Pointer[Takings]
}

// Takings are the content of a Till.
type Takings struct {
	Mark string
	Sum  int
}

// OpenTill reads the file, unless the store is new.
func OpenTill(path string) (*Till, error) {
	t := &Till{path: path}
	t.committed.Store(&Takings{})
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	if err != nil {
		return nil, err
	}
	return t, cmp.Or(t.Restore(f), f.Close())
}

func (t *Till) Resume() (string, error) {
	last := t.committed.Load()
	t.open = last.Sum
	return last.Mark, nil
}

func (t *Till) Apply(_ replicated.Moment, amount int) (int, error) {
	t.open += amount
	return t.open, nil
}

func (t *Till) Commit(mark string) error {
	t.committed.Store(&Takings{mark, t.open})
	return nil
}

func (t *Till) Sync() error {
	f, err := os.Create(t.path + ".next")
	if err != nil {
		return err
	}
	err = cmp.Or(t.Freeze()(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), t.path) // examples/diskmap also syncs the directory
	}
	return err
}

func (t *Till) Freeze() func(io.Writer) error {
	last := t.committed.Load()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(last) }
}

func (t *Till) Restore(r io.Reader) error {
	var next Takings
	text, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(text, &next)
	}
	if err == nil {
		t.committed.Store(&next)
	}
	return err
}

// This cluster has one member. In a real one, each member runs this code with its own name and address.
func ExampleOpenDiskMachine() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	name, members := "a", []string{"a"}
	ctx, address := context.Background(), "127.0.0.1:0"
	dir, err := os.MkdirTemp("", "till")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	d, err := daemon.Start(ctx, daemon.Config{Cluster: "till", Name: name, Voters: members,
		Bind: netip.MustParseAddrPort(address), StateDir: filepath.Join(dir, "daemon"),
		Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer d.Close()
	s, err := d.Open(ctx, "shop", replicated.WithLatest())
	check(err)
	store, err := OpenTill(filepath.Join(dir, "till.json"))
	check(err)

	config, err := d.DiskConfig("db", dir) // its members follow the voters
	check(err)
	db, err := replicated.OpenDiskMachine(ctx, s, "db", store, config)
	check(err)
	defer db.Close()
	total, err := db.Do(ctx, 5) // at any member
	check(err)
	check(db.Latest(ctx)) // then query the store directly
	fmt.Println(total, store.committed.Load().Sum)

	var backup bytes.Buffer // or a file, or an HTTP body
	check(db.Backup(ctx, &backup))
	check(db.Restore(ctx, &backup))
	// Output: 5 5
}
