// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"os"
	"strings"
	"time"

	"evensong/client"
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

	machines machineOptions
	lease    *time.Duration // see WithLease
	onExit   bool           // see WithReleaseOnExit
}

// machineOptions apply to all state machines of a space.
type machineOptions struct {
	holdsVersions bool     // see WithHeldVersion
	batches       bool     // see WithBatchedOperations
	sharesStore   bool     // see WithSharedStore
	dropped       []string // see WithDroppedFields
}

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
