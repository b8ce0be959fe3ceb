// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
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
	"evensong/internal/proto/replica"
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
	changes := changesOf(items)
	if err != nil {
		err = fail(cli.ExitFailure, "%s: %w", path, err)
	}
	if asJSON {
		return errors.Join(err, json.NewEncoder(w).Encode(changes))
	}
	return errors.Join(err, droppedTable(changes, w))
}

// operationID identifies an operation as the daemons do. Its retransmissions have other positions and other bytes.
type operationID struct {
	epoch  update.Epoch
	client update.Registration
	number uint64
}

// An occurrence identifies an operation in the list, by its ID and its changes.
type occurrence struct {
	operationID
	changes string // logs that have diverged, or a damaged tail, can have different operations with one ID
}

// changesOf returns the changes of the items, with each operation once.
//
// Daemons ignore an operation that arrives before its predecessor, and apply its retransmission. The list does the
// same, so that an operator reapplies the operations of a client in their order.
func changesOf(items []wal.Dropped) []droppedChange {
	rows := [][]droppedChange{nil} // no operation has the index zero
	listed := map[occurrence]int{} // index in rows
	latest := map[operationID]int{}
	for _, item := range items {
		began := time.UnixMicro(int64(item.Epoch)).UTC()
		if item.Tail {
			tail := droppedChange{Began: began, Position: uint64(item.Position), Operation: opTail, Incomplete: true}
			tail.Bytes = item.Bytes
			rows = append(rows, []droppedChange{tail})
		}
		for _, u := range item.Updates() {
			o, changes := describe(u)
			predecessor := operationID{o.epoch, o.client, o.number - 1}
			earlier := listed[o]
			if earlier > latest[predecessor] {
				continue
			}
			rows[earlier] = nil
			for i := range changes {
				changes[i].Began = began
				changes[i].Position = uint64(u.Position)
				changes[i].Incomplete = item.Tail
			}
			listed[o], latest[o.operationID] = len(rows), len(rows)
			rows = append(rows, changes)
		}
	}
	return append([]droppedChange{}, slices.Concat(rows...)...) // not nil, because JSON needs a list
}

// describe returns the identity of an update, and its changes without their time and position.
func describe(u replica.Dropped) (o occurrence, changes []droppedChange) {
	intents := store.Describe(u.Update)
	if len(intents) == 0 {
		return occurrence{}, nil
	}
	for i := range intents {
		changes = append(changes, changeOf(&intents[i]))
	}
	parsed, _ := update.Parse(u.Update) // Describe has parsed it
	encoded, _ := json.Marshal(changes) // setValue has checked the values
	return occurrence{operationID{u.Epoch, parsed.Client, parsed.Number}, string(encoded)}, changes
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
