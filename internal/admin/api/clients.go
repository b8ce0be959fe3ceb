// SPDX-License-Identifier: Apache-2.0

package api

// Clients describes the clients of this daemon.
type Clients struct {
	Sessions        int               `json:"sessions"` // connected now
	Groups          int               `json:"groups"`   // in the whole cluster
	Accepted        uint64            `json:"accepted"`
	Closed          map[string]uint64 `json:"closed"`          // by reason
	Deliveries      uint64            `json:"deliveries"`      // messages and views, counted for each client
	WaitingBytes    int               `json:"waiting_bytes"`   // input that waits for the token
	WaitingClients  int               `json:"waiting_clients"` // whose input waits for the token
	BlockedClients  int64             `json:"blocked_clients"` // that do not read
	InputStalls     uint64            `json:"input_stalls"`    // times that input had to wait for the token
	QueuedBytes     int               `json:"queued_bytes"`    // for clients; bytes for several clients count once
	SlowClients     int               `json:"slow_clients"`    // over their budgets
	SlowTimes       uint64            `json:"slow_times"`      // times that a client exceeded its budget
	Dropped         uint64            `json:"dropped"`         // Unreliable messages dropped for slow clients
	Blocked         bool              `json:"blocked"`         // all clients wait for a slow one
	Blocks          uint64            `json:"blocks"`          // times that all clients had to wait
	BlockedTime     Duration          `json:"blocked_seconds"` // total duration of finished waits
	BytesReceived   uint64            `json:"bytes_received"`
	BytesSent       uint64            `json:"bytes_sent"`
	ReadCalls       uint64            `json:"read_calls"` // system calls
	WriteCalls      uint64            `json:"write_calls"`
	RefusedSessions uint64            `json:"refused_sessions"` // at the limit, or without file descriptors
	TLSConnections  int64             `json:"tls_connections"`  // at present
	TLSHandshakes   uint64            `json:"tls_handshakes"`   // started
	TLSFailures     uint64            `json:"tls_failures"`     // failed handshakes
	// RefusedRequests counts requests refused by the access rules: open, join, leave, send, multicast, see, evict,
	// read, change. "etcd" counts those of etcd's port.
	RefusedRequests map[string]uint64 `json:"refused_requests"`
	// Etcd has the clients of etcd's port, which the other counts omit. Nil: there is no such port.
	Etcd *EtcdClients `json:"etcd,omitempty"`
}

// Slow names the daemon and the clients that delay others.
type Slow struct {
	// Daemon is the member whose acknowledgment the ring has been waiting for, for Rounds token rotations. Empty if
	// none.
	Daemon string `json:"daemon,omitempty"`
	Rounds int    `json:"rounds,omitempty"`
	// Sessions are the clients with the most queued bytes, the slowest first.
	Sessions []Session `json:"sessions"`
}

// GroupPage is a page of the groups, in the order of their names.
type GroupPage struct {
	Total  int            `json:"total"`
	Groups []GroupSummary `json:"groups"`
	// Next is the value of after for the next page; empty if this is the last.
	Next string `json:"next,omitempty"`
}

// GroupSummary is a group in a list.
type GroupSummary struct {
	Name    string `json:"name"`
	Members int    `json:"members"`
	Here    int    `json:"here"` // connected to this daemon
}

// Group is one group.
type Group struct {
	Name  string   `json:"name"`
	View  string   `json:"view"`  // identity of the current view
	Size  int      `json:"size"`  // members
	Here  int      `json:"here"`  // members connected to this daemon
	Names []string `json:"names"` // private names in view order, at most MaxGroupMembers
}

// SessionPage is a page of the sessions, sorted by ID.
type SessionPage struct {
	Total    int       `json:"total"`
	Sessions []Session `json:"sessions"`
	// Next is the value of after for the next page; zero if this is the last.
	Next uint64 `json:"next,omitempty"`
}

// Session describes a client.
type Session struct {
	ID    uint64 `json:"id"`
	Name  string `json:"name,omitempty"` // private name; empty during the handshake
	State string `json:"state"`          // connect, name, auth, credentials, login, open
	Peer  string `json:"peer,omitempty"` // address; empty for a Unix socket
	// Dialect is the client's protocol and version: "original 4.4.0" for the Spread protocol, "own 1" for the Evensong
	// protocol, "etcd gRPC" or "etcd JSON". Empty until the client has sent it.
	Dialect     string   `json:"dialect,omitempty"`
	TLS         bool     `json:"tls,omitempty"`         // the connection uses TLS
	Certificate string   `json:"certificate,omitempty"` // the name in its verified certificate
	Age         Duration `json:"age_seconds"`

	// The queue for the client. Stalled is the time since it last took a byte of it. Slow is true above its budget.
	QueuedBytes  int      `json:"queued_bytes"`
	Queued       int      `json:"queued_messages"`
	HighBytes    int      `json:"high_bytes"` // maximum of QueuedBytes
	Stalled      Duration `json:"stalled_seconds"`
	Slow         bool     `json:"slow,omitempty"`
	Dropped      uint64   `json:"dropped_messages"` // Unreliable messages dropped for it
	BytesWritten uint64   `json:"bytes_written"`

	// The client's input.
	WaitingBytes int  `json:"waiting_bytes"`   // waiting for the token
	Waits        bool `json:"waits,omitempty"` // the daemon does not read the client until the token comes

	Groups   []string `json:"groups"` // the first of them
	InGroups int      `json:"in_groups"`

	Etcd *EtcdSession `json:"etcd,omitempty"` // nil unless it is a client of etcd's port
}

// EtcdClients describes the clients of a daemon's port for etcd's API. A connection counts from its first call.
type EtcdClients struct {
	Connected    int    `json:"connected"`
	Streams      int    `json:"streams"` // open ones, and calls that wait for a lock
	Accepted     uint64 `json:"accepted"`
	Refused      uint64 `json:"refused"` // requests that lacked a right or a login
	FailedLogins uint64 `json:"failed_logins"`
}

// EtcdSession has the counts of one such client.
type EtcdSession struct {
	Calls   uint64 `json:"calls"` // with streams
	Streams int    `json:"streams"`
	Refused uint64 `json:"refused"`
}

// All returns the number of connected clients of all protocols.
func (c *Clients) All() int {
	if c.Etcd == nil {
		return c.Sessions
	}
	return c.Sessions + c.Etcd.Connected
}
