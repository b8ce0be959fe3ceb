// SPDX-License-Identifier: Apache-2.0

package update

import (
	"encoding/binary"
	"math"

	"evensong/internal/proto/binfmt"
)

// AppendExact appends a step, with arguments from data.ExactStep.Append. Only daemons may send it.
func (o *Operation) AppendExact(b, arguments []byte) []byte {
	return append(o.append(b, VerbExact), arguments...)
}

// A Port is the port of one daemon for etcd's clients.
type Port struct {
	Name    string // of the daemon
	URL     string // at most MaxName bytes; empty: the daemon has no port
	Guarded bool   // its clients need credentials; this outlasts the port
}

// Append appends the update that announces the port, or withdraws it.
func (p Port) Append(b []byte) []byte { return p.Encode(append(b, byte(VerbPort))) }

// Encode appends the port without a verb, as a snapshot has it.
func (p Port) Encode(b []byte) []byte {
	return append(binfmt.AppendName(binfmt.AppendName(b, p.Name), p.URL), flag(p.Guarded))
}

// ReadPort reads the result of Encode.
func ReadPort(r *binfmt.Reader) Port {
	return Port{Name: string(r.Name()), URL: string(r.Name()), Guarded: r.Byte() != 0}
}

// A Caller is the sender of a request. The zero value is anonymous.
type Caller struct {
	User   string // the name that the client has proved
	Since  uint64 // see data.User.Login; zero: a certificate or the password file has proved the name
	IsRoot bool   // the daemon itself, or its operator
}

var (
	// Root has all rights.
	Root = Caller{IsRoot: true}
	// Lapsed is a client with an invalid token.
	Lapsed = Caller{Since: math.MaxUint64}
)

// Append appends the head of an operation by this caller. Only daemons may send it.
func (c Caller) Append(b []byte) []byte {
	b = append(b, byte(VerbAs), flag(c.IsRoot))
	b = binary.AppendUvarint(b, c.Since)
	return append(binary.AppendUvarint(b, uint64(len(c.User))), c.User...)
}

// SplitCaller returns the caller of an update, and the update without it. A malformed update becomes empty.
func SplitCaller(update []byte) (Caller, []byte) {
	if len(update) == 0 || Verb(update[0]) != VerbAs {
		return Caller{}, update
	}
	r := binfmt.Reader{Rest: update[1:]}
	c := Caller{IsRoot: r.Byte() != 0, Since: r.Uvarint()}
	c.User = string(r.Take(int(min(r.Uvarint(), uint64(len(update))))))
	if r.Short {
		return Caller{}, nil
	}
	return c, r.Rest
}

// AppendStore appends an update of the store, with arguments from data.StoreUpdate.Append. Only daemons may send it.
func (o *Operation) AppendStore(b, arguments []byte) []byte {
	return append(o.append(b, VerbStore), arguments...)
}

func flag(isSet bool) byte {
	if isSet {
		return 1
	}
	return 0
}
