// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"fmt"
	"time"

	"evensong/client"
	"evensong/internal/proto/flush"
)

const (
	// ProtocolVersion is the version of Spread's flush library whose protocol this package speaks.
	ProtocolVersion = "2.0.0"
	// MinMessageType is the smallest message type for programs. The flush protocol uses the smaller ones.
	MinMessageType = flush.MinType
)

const (
	// defaultFlushTimeout is long for programs and short for human users. A program that takes longer to finish a view
	// should set a longer timeout at all members.
	defaultFlushTimeout = 30 * time.Second
	// defaultReceiveQueue comes on top of the client's own queue, which does the real buffering.
	defaultReceiveQueue = 1 << 20
	// evictTimeout bounds how long one request to evict may take to hand over.
	evictTimeout = 5 * time.Second
)

type options struct {
	client       []client.Option
	autoFlush    bool
	flushTimeout time.Duration
	receiveQueue int
}

// Option configures [Dial] and [Wrap].
type Option func(*options)

// WithClient sets options of the underlying session. The session always receives views.
func WithClient(opts ...client.Option) Option {
	return func(o *options) { o.client = append(o.client, opts...) }
}

// WithAutoFlush answers flush requests as soon as they arrive. The program does not see them. Multicast waits while the
// view changes. The message may then be sent in a newer view than the one that the program has received. [Message.View]
// is the view in which the message was sent.
func WithAutoFlush() Option { return func(o *options) { o.autoFlush = true } }

// WithFlushTimeout sets how long other members may take to answer a flush request. The time begins when this session
// has answered. When it is over, the program receives a [Stuck] event. In the Evensong protocol the daemon also removes
// these members. The default is 30 s. Zero means no limit.
func WithFlushTimeout(d time.Duration) Option { return func(o *options) { o.flushTimeout = d } }

// WithReceiveQueue sets how many bytes of events wait for Next, in addition to the queue of the underlying session.
// The default is 1 MiB. When the queue is full, the session stops reading. For a [Replica], the larger of this size and
// its MaxBacklog applies.
func WithReceiveQueue(bytes int) Option { return func(o *options) { o.receiveQueue = bytes } }

func newOptions(opts []Option) (options, error) {
	o := options{flushTimeout: defaultFlushTimeout, receiveQueue: defaultReceiveQueue}
	for _, opt := range opts {
		opt(&o)
	}
	if o.flushTimeout < 0 {
		return o, &client.Error{Code: ErrIllegalParam, Detail: fmt.Sprintf("WithFlushTimeout(%v): use zero or more; zero means no limit", o.flushTimeout)}
	}
	if o.receiveQueue < 0 {
		return o, &client.Error{Code: ErrIllegalParam, Detail: fmt.Sprintf("WithReceiveQueue(%d): a size cannot be negative", o.receiveQueue)}
	}
	o.receiveQueue = max(o.receiveQueue, 1)
	return o, nil
}
