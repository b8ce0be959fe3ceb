// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"os"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/machines"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/statecodec"
)

// Option configures [Open].
type Option func(*options)

type options struct {
	codec  Codec
	client []client.Option
	leased bool // see WithLatest
	name   string
	daemon *inproc.Daemon // nil: the space dials addresses

	machines machines.Config
	lease    *time.Duration // see WithLease
	onExit   bool           // see WithReleaseOnExit
}

// EditMachines lets the tests of package machines change its settings. They cannot name this type.
func (o *options) EditMachines(edit func(*machines.Config)) { edit(&o.machines) }

// Codec converts values to bytes and back. All programs of a space need the same codec. Its methods may be called
// concurrently.
type Codec interface {
	Marshal(v any) ([]byte, error)
	// Unmarshal stores the value in the variable that v points to. It must not keep data.
	Unmarshal(data []byte, v any) error
}

// WithCodec replaces the codec. The default is JSON, which the command "evensong kv" can show. With JSON a program
// skips fields that its type does not have. [Raw] stores strings and bytes unchanged.
func WithCodec(c Codec) Option { return func(o *options) { o.codec = c } }

// WithClient passes options to the session with the daemon, for example [client.WithTLS] or [client.WithAuth].
func WithClient(opts ...client.Option) Option {
	return func(o *options) { o.client = append(o.client, opts...) }
}

// WithName names the program for others: [Space.Leader] returns the name, and "evensong kv list --space SPACE
// lock:NAME" shows it. The default has the host and the process. Another good name is the address at which the program
// serves others.
func WithName(name string) Option { return func(o *options) { o.name = name } }

// connectTimeout bounds an attempt to connect, so that a daemon that hangs does not delay the next attempt for long.
const connectTimeout = 5 * time.Second

func newOptions(opts []Option) options {
	o := options{codec: statecodec.JSON{}, client: []client.Option{
		client.WithMembership(false), client.WithConnectTimeout(connectTimeout),
	}}
	for _, opt := range opts {
		opt(&o)
	}
	if o.name == "" {
		host, _ := os.Hostname()
		o.name = strings.TrimSpace(fmt.Sprintf("%s process %d", host, os.Getpid()))
	}
	return o
}

// WithHeldVersion holds new versions of the program's state machines back until a program calls [Object.Upgrade].
// Until then, older programs can start again. Without this option, the version rises as soon as the last older program
// has stopped. See [Machine].
//
// The hold lasts while a program with this option has a copy, so give it to all programs. During the hold, snapshots
// must keep a format that the older programs read. A new state machine begins with the version of its first program.
func WithHeldVersion() Option { return func(o *options) { o.machines.HoldsVersions = true } }

// WithBatchedOperations lets concurrent calls of [Object.Do] share an entry of the log, which raises their throughput.
// Each operation keeps its own result, [Moment] and refusal. A lone caller does not wait for others.
//
// The option is in force only while all programs with a copy have it. A program does not count if it may only read, or
// has been unreachable for a lease.
func WithBatchedOperations() Option { return func(o *options) { o.machines.Batches = true } }

// WithSharedStore has no effect.
//
// Deprecated: The states of every [Machine] with a method Restore may share one store.
func WithSharedStore() Option { return func(*options) {} }

// WithAcceptedDifferences lets [OpenMachine] open a state machine although the operations up to a position have other
// results in this program than the log records. Take the position from the error. Later differences are still refused.
//
// The state can then contradict the results that callers have received: a declined payment may be made. The program
// soon writes a snapshot of that state, so you can remove the option in the next release. Running copies still take
// precedence.
func WithAcceptedDifferences(machine string, position uint64) Option {
	return func(o *options) {
		if o.machines.Accepted == nil {
			o.machines.Accepted = map[string]uint64{}
		}
		o.machines.Accepted[machine] = position
	}
}

// WithDroppedFields lets the program's state machines drop the stored values of fields that their types lack. Otherwise
// [OpenMachine] refuses such a type. Give each field as the error names it: the struct in this program, a dot, and the
// stored name of the field, as in "Bank.Fees". The values remain until the next snapshot, so keep the option. See "New
// releases" at [Machine].
func WithDroppedFields(fields ...string) Option {
	return func(o *options) { o.machines.Dropped = append(o.machines.Dropped, fields...) }
}
