// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"evensong/internal/backup"
	"evensong/internal/cli"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
	"evensong/internal/shared/termsafe"
)

// droppedChange is one change of a dropped update. A value has the same three forms as in an export.
type droppedChange struct {
	Began       time.Time       `json:"began"` // when the data began
	Position    uint64          `json:"position"`
	Operation   string          `json:"operation"`
	Space       string          `json:"space,omitempty"`
	Object      string          `json:"object,omitempty"`
	Key         string          `json:"key,omitempty"`
	End         string          `json:"end,omitempty"`
	KeyBytes    []byte          `json:"key_bytes,omitempty"` // in place of Key and End, if they are binary
	EndBytes    []byte          `json:"end_bytes,omitempty"`
	TTL         float64         `json:"ttl,omitempty"` // seconds
	Value       json.RawMessage `json:"value,omitempty"`
	Text        *string         `json:"text,omitempty"`
	Bytes       []byte          `json:"bytes,omitzero"`
	Conditional bool            `json:"conditional,omitempty"`
	Incomplete  bool            `json:"incomplete,omitempty"` // the change is from a record without a valid checksum
}

// opTail is the operation of the bytes of an incomplete record.
const opTail = "tail"

var operations = map[update.WriteVerb]string{
	update.WritePut: "put", update.WriteDelete: "delete", update.WriteEphemeral: "put-ephemeral",
	update.WriteAdd:    "add",
	update.WriteAppend: "append", update.WriteTrim: "trim", update.WriteExpiring: "put",
	update.WriteDeleteRange: "delete-range", update.WriteBreak: "break", update.WriteRestore: "restore",
}

// Dropped lists the updates that a daemon has dropped from its log, as a table or in JSON. If the list itself is
// damaged, the error follows its intact part. path is as for backup.OpenDirectory.
func Dropped(path string, asJSON bool, w io.Writer) error {
	items, err := wal.ReadDropped(wal.Folder(backup.DataFiles(path)))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fail(cli.ExitFailure, "there is no directory %s", path)
	case err != nil && !errors.Is(err, wal.ErrDamaged):
		return fail(cli.ExitFailure, "%s: %w", path, err)
	}
	owner, _ := wal.Owner(wal.Folder(backup.DataFiles(path)))
	if owner == 0 && len(items) == 0 && err == nil {
		return fail(cli.ExitFailure, "%s has no replicated data", path)
	}
	changes := []droppedChange{}
	listed := map[logEntry]bool{}
	for _, item := range items {
		changes = append(changes, changesOf(item, listed)...)
	}
	if err != nil {
		err = fail(cli.ExitFailure, "%s: %w", path, err)
	}
	if asJSON {
		return errors.Join(err, json.NewEncoder(w).Encode(changes))
	}
	return errors.Join(err, droppedTable(changes, w))
}

// logEntry identifies an update in a log. Several records can hold it, for example after a restart or a new view.
type logEntry struct {
	epoch    update.Epoch
	position update.Position
	content  string
}

// changesOf returns the changes of the item's updates that are not yet listed, and adds those updates to listed.
func changesOf(item wal.Dropped, listed map[logEntry]bool) (list []droppedChange) {
	began := time.UnixMicro(int64(item.Epoch)).UTC()
	if item.Tail {
		list = append(list, droppedChange{Began: began, Position: uint64(item.Position), Operation: opTail, Bytes: item.Bytes, Incomplete: true})
	}
	for _, u := range item.Updates() {
		entry := logEntry{u.Epoch, u.Position, string(u.Update)}
		if listed[entry] {
			continue
		}
		listed[entry] = true
		for _, i := range store.Describe(u.Update) {
			c := changeOf(&i)
			c.Began, c.Position, c.Incomplete = began, uint64(u.Position), item.Tail
			list = append(list, c)
		}
	}
	return list
}

func changeOf(i *store.Intent) droppedChange {
	c := droppedChange{
		Operation: operations[i.Do], Space: i.Space, Object: i.Object, TTL: i.TTL.Seconds(), Conditional: i.Conditional,
	}
	c.Key, c.KeyBytes = datajson.SplitKey(i.Key)
	c.End, c.EndBytes = datajson.SplitKey(i.End)
	if i.Kind != update.Log || !strings.HasPrefix(i.Key, disklog.StoreKey) { // the entry of a store has a secret
		c.setValue(i)
	}
	return c
}

func (c *droppedChange) setValue(i *store.Intent) {
	compact, err := json.Marshal(json.RawMessage(i.Value))
	switch {
	case i.Do == update.WriteAdd:
		c.Value = strconv.AppendInt(nil, i.Delta, 10)
	case i.Do == update.WriteDelete, i.Do == update.WriteTrim, i.Do == update.WriteDeleteRange,
		i.Do == update.WriteBreak:
	case !utf8.Valid(i.Value):
		c.Bytes = i.Value
	case err == nil && string(compact) == string(i.Value): // the encoder keeps its bytes
		c.Value = i.Value
	default:
		c.Text = new(string(i.Value))
	}
}

// shownBytes bounds a value in the table.
const shownBytes = 200

// cell returns the value for the table.
func (c *droppedChange) cell() string {
	text := string(c.Value)
	if c.Text != nil {
		text = *c.Text
	}
	if c.Bytes != nil || len(text) > shownBytes {
		return fmt.Sprintf("(%d bytes; see -o json)", len(c.Bytes)+len(text))
	}
	if c.Value != nil {
		return termsafe.Escape(text)
	}
	return optional(text)
}

// keys returns the key or the range of keys for the table.
func (c *droppedChange) keys() string {
	key, end := c.Key+string(c.KeyBytes), c.End+string(c.EndBytes)
	switch {
	case c.Operation != operations[update.WriteDeleteRange]:
		return optional(key)
	case key+end == "":
		return "(all)"
	case end == update.PrefixEnd(key):
		return fmt.Sprintf("(prefix %q)", key)
	case end == "":
		return fmt.Sprintf("(from %q on)", key)
	}
	return fmt.Sprintf("(from %q to %q)", key, end)
}

func optional(name string) string {
	if name == "" {
		return "-"
	}
	return termsafe.Name(name)
}

func droppedTable(changes []droppedChange, w io.Writer) error {
	if len(changes) == 0 {
		_, err := fmt.Fprintln(w, "this directory lists no dropped updates of programs. "+
			"The state directory and each copy of old data in it have their own list")
		return err
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "POSITION\tOPERATION\tSPACE\tOBJECT\tKEY\tVALUE")
	for i := range changes {
		c := &changes[i]
		operation := c.Operation
		if c.TTL > 0 {
			operation += fmt.Sprintf(" (ttl %gs)", c.TTL)
		}
		if c.Conditional {
			operation += " (conditional)"
		}
		if c.Incomplete && c.Operation != opTail {
			operation += " (in the tail)"
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%s\t%s\n", c.Position, operation, optional(c.Space), optional(c.Object), c.keys(), c.cell())
	}
	return tw.Flush()
}
