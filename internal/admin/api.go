// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Bounds of the API.
const (
	// MaxPage is the most entries of one page of a list; DefaultPage applies without a limit in the request.
	MaxPage     = 1000
	DefaultPage = 100
	// MaxGroupMembers of a group are listed; its size is always whole.
	MaxGroupMembers = 10_000
	// MaxComponents bounds the daemons that a partition names.
	MaxComponents = 1024
	// DefaultLease is how long a partition lasts that is not renewed, MaxLease how long it may.
	DefaultLease = time.Minute
	MaxLease     = time.Hour
	// MaxDelay is how long the beginning of a partition may be delayed.
	MaxDelay = 10 * time.Second
	// DefaultDrain is how long a drain waits for clients to go, MaxDrain how long it may.
	DefaultDrain = 30 * time.Second
	MaxDrain     = 24 * time.Hour
)

// Duration is a time.Duration that is a number of seconds in JSON. It also reads text such as "1m30s".
type Duration time.Duration

// String rounds the duration to three or four digits.
func (d Duration) String() string {
	t := time.Duration(d)
	switch {
	case t >= time.Minute:
		t = t.Round(time.Second)
	case t >= time.Second:
		t = t.Round(10 * time.Millisecond)
	case t >= time.Millisecond:
		t = t.Round(time.Millisecond)
	}
	return t.String()
}

// MarshalJSON writes seconds, to the microsecond.
func (d Duration) MarshalJSON() ([]byte, error) {
	return json.Marshal(time.Duration(d).Round(time.Microsecond).Seconds())
}

// UnmarshalJSON reads seconds or the text of a duration.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) == nil {
		t, err := time.ParseDuration(text)
		*d = Duration(t)
		return err
	}
	var s float64
	if err := json.Unmarshal(b, &s); err != nil {
		return err
	}
	if s < -1e9 || s > 1e9 {
		return fmt.Errorf("%v seconds is out of range", s)
	}
	*d = Duration(s * float64(time.Second))
	return nil
}

// Status is the state of a daemon. Counters start at zero with the daemon.
type Status struct {
	Name    string   `json:"name"`
	ID      string   `json:"id"` // name/incarnation; changes at each start
	Cluster string   `json:"cluster"`
	Version string   `json:"version"`
	Uptime  Duration `json:"uptime_seconds"`
	Ready   bool     `json:"ready"`
	// NotReady is the reason if Ready is false.
	NotReady string `json:"not_ready,omitempty"`

	// State is the state of the membership protocol: starting, gather, commit, recover, operational, leaving or left.
	// GroupState is that of the group layer: fresh, stable, transitional, exchange, aborted or learning.
	State      string `json:"state"`
	GroupState string `json:"group_state"`

	Daemons  int    `json:"daemons"`  // number of members
	Segments int    `json:"segments"` // number of segments with members
	Leader   string `json:"leader"`
	Ring     string `json:"ring"`     // identity of the membership
	Protocol string `json:"protocol"` // accelerated or regular
	Primary  string `json:"primary"`  // yes, no, or unclaimed without a rule
	// PrimaryReason explains Primary. Empty without a rule.
	PrimaryReason string `json:"primary_reason,omitempty"`
	// Features are the extensions of the protocol between daemons that any member offers. The members use those that
	// all offer. If one is not used, an upgrade is not complete.
	Features []Feature `json:"features"`
	Members  []Member  `json:"members"`
	Missing  []Member  `json:"missing"` // in the file or, without a file, a voter, but not a member
	Others   []Member  `json:"others"`  // neither in the file nor a member; usually kept out
	Changes  []Change  `json:"changes"` // the last membership changes, newest first
	// LastEvent is the ID of the newest event in the daemon's history. Zero: none.
	LastEvent uint64    `json:"last_event"`
	Order     Order     `json:"order"`
	Packets   Packets   `json:"packets"`
	Windows   Windows   `json:"windows"`
	Data      DataState `json:"data"`
	// GroupAddress is the multicast or broadcast address of the daemon's segment. Nil if it has none to use.
	GroupAddress *GroupAddress `json:"group_address,omitempty"`

	// TLS is about clients over TCP. Nil: the daemon has no certificate, and refuses clients that use TLS.
	TLS      *TLSState `json:"tls,omitempty"`
	Clients  Clients   `json:"clients"`
	Slow     Slow      `json:"slow"`
	Host     HostState `json:"host"`
	LogLevel string    `json:"log_level,omitempty"`

	DangerousMonitor bool            `json:"dangerous_monitor"`
	Partition        *PartitionState `json:"partition,omitempty"`
	Draining         *DrainState     `json:"draining,omitempty"`
}

// DataState is about replicated data.
type DataState struct {
	Commits    bool   `json:"commits"`          // updates take effect
	Reason     string `json:"reason,omitempty"` // why they do not, and what to do
	Durability string `json:"durability"`       // disk or memory: where a majority must have an update
	Updates    uint64 `json:"updates"`          // that have taken effect, with changes of the voters
	// Voters are the daemons that count for the majority. Complete ones have all updates.
	Voters []DataVoter `json:"voters"`
	// Choices are the copies of the connected daemons, while too few voters have the data. An operator can choose one.
	Choices []DataCopy `json:"choices,omitempty"`
	// Transfers are the copies that connected daemons make at present. Releases up to 0.2.0 omit them.
	Transfers []DataTransfer `json:"transfers,omitempty"`
	// Unready says why /readyz?data=true fails. Empty: the copy of this daemon is complete, or this is the first start.
	Unready string `json:"unready,omitempty"`
	// Disk says why this daemon cannot write the data. Empty: it can.
	Disk string `json:"disk,omitempty"`
	// DiskFull says that the disk of this daemon lacks room for a snapshot, or for the last write.
	DiskFull bool `json:"disk_full,omitempty"`

	// Damage says what is wrong with the files of this daemon. Empty: nothing, or the daemon has a whole copy again.
	Damage string `json:"damage,omitempty"`
	// Repairs counts how often this daemon has replaced damaged files.
	Repairs uint64 `json:"repairs"`
	// Notices are the losses at this daemon that no operator has acknowledged.
	Notices []DataNotice `json:"notices,omitempty"`
	// Unacknowledged names the connected daemons that have notices.
	Unacknowledged []string `json:"unacknowledged,omitempty"`
	// Checks says that the daemons compare their logs, and distrust damaged disks. All members must support that.
	Checks bool `json:"checks"`
	// Rules is the version of the rules that the data follows; zero: there is no data. The first release with
	// replicated data knows only version 1.
	Rules uint64 `json:"rules"`
	// KnownRules is the newest version that all connected daemons know. Releases up to 0.2.0 omit it.
	KnownRules uint64 `json:"known_rules,omitempty"`

	Bytes     int      `json:"bytes"`      // of all data, with 64 for each entry and more for names
	Limit     int      `json:"limit"`      // of Bytes; further updates are refused
	Copies    int      `json:"copies"`     // of maps and counters, at clients of this daemon
	LogBytes  int      `json:"log_bytes"`  // updates in this daemon's memory, besides the data
	DiskBytes int64    `json:"disk_bytes"` // files of this daemon
	Writes    uint64   `json:"writes"`     // to disk; a write can have many updates
	WriteTime Duration `json:"write_time"` // that they took together

	HistoryBytes int `json:"history_bytes,omitempty"` // of etcd's keys, besides Bytes
	Watchers     int `json:"watchers,omitempty"`      // of etcd's clients at this daemon

	Locks       int `json:"locks"`        // locks that programs hold, in the whole cluster
	LockWaiters int `json:"lock_waiters"` // requests that wait for one of them
	// Lease is how long a lock outlasts the connection of its holder. Zero: unknown, or there is no data.
	Lease Duration `json:"lease,omitempty"`
	// CommitTimes is about the updates that this daemon has submitted. Only the metrics show it.
	CommitTimes Histogram `json:"-"`
}

// Histogram counts durations.
type Histogram struct {
	Count   uint64
	Seconds float64            // sum of all durations
	UpTo    map[float64]uint64 // by a bound in seconds: the durations that do not exceed it
}

// DataNotice reports that a daemon has given up updates that may have been acknowledged.
type DataNotice struct {
	Time time.Time `json:"time"`
	Path string    `json:"path"` // where the daemon keeps these updates
	Text string    `json:"text"`
}

// NoticeAdvice says what to do about a notice with this path.
func NoticeAdvice(path string) string {
	return "on that host, list the lost updates: evensong data dropped --dir " + filepath.Dir(path) +
		". Save what you need (evensong help keep-data). Then run: evensong data acknowledge"
}

// IsFull reports whether the data has nearly reached its limit.
func (d *DataState) IsFull() bool { return d.Bytes > d.Limit/10*9 }

// CompleteVoters returns the number of voters that have all updates.
func (d *DataState) CompleteVoters() (n int) {
	for _, v := range d.Voters {
		if v.Complete {
			n++
		}
	}
	return n
}

// DataVoter is a daemon that votes on replicated data.
type DataVoter struct {
	Name     string `json:"name"`
	Complete bool   `json:"complete"`
	// Disk is the problem of its disk: is full, fails or is slow. Empty: none.
	Disk string `json:"disk,omitempty"`
	// Outdated says that its release cannot apply the rules of the data. It is never complete then.
	Outdated bool `json:"outdated,omitempty"`
}

// DataTransfer is the progress of a daemon that copies the replicated data.
type DataTransfer struct {
	Name     string `json:"name"`
	Donor    string `json:"donor"`
	Bytes    int    `json:"bytes"`    // of the snapshot that it has received
	Size     int    `json:"size"`     // of the whole snapshot; zero: it needs none
	Updates  uint64 `json:"updates"`  // that it asks for; zero while it gets the snapshot
	Restarts int    `json:"restarts"` // how often the snapshot has begun again
	// Trouble is "stalled" while the copy makes no progress. It is "outpaced" or "no room" if this daemon has released
	// its snapshot for lack of memory or disk space.
	Trouble string `json:"trouble,omitempty"`
}

// Advice says what an operator can do about the trouble of the copy.
func (t DataTransfer) Advice() string {
	switch t.Trouble {
	case "outpaced":
		return "updates came faster than the copy: write less for a while, or give the daemons more memory"
	case "no room":
		return "this daemon's disk had no room for the updates meanwhile: free space on it"
	}
	return "it has stalled: check both daemons and the network"
}

// DataCopy describes a daemon's copy of the replicated data.
type DataCopy struct {
	Name    string    `json:"name"`
	Began   time.Time `json:"began,omitzero"` // when the data began; zero: the daemon has none
	Updates uint64    `json:"updates"`        // with changes of the voters
	Newest  bool      `json:"newest"`         // no connected daemon has a newer copy
	// Health is "doubtful" if the log has lost its end, and "damaged" after other damage. Empty: it is sound.
	Health string `json:"health,omitempty"`
	// Empty says that no user has changed the data.
	Empty bool `json:"empty,omitempty"`
	// Unrelated says that this copy and one of other data each have updates that the other lacks.
	Unrelated bool `json:"unrelated,omitempty"`
}

// VoterChange adds or removes a voter. Exactly one field is set.
type VoterChange struct {
	Add    string `json:"add,omitempty"`
	Remove string `json:"remove,omitempty"`
}

// Recovery lets new data begin, because a majority of the voters is lost. Exactly one field is set.
type Recovery struct {
	From  string `json:"from,omitempty"`  // the daemon whose copy it begins with
	Empty bool   `json:"empty,omitempty"` // it begins without updates
}

// Feature is an extension of the protocol between daemons.
type Feature struct {
	Name    string   `json:"name"`
	Text    string   `json:"text,omitempty"` // its effect; empty if only later releases know it
	Used    bool     `json:"used"`
	Lacking []string `json:"lacking"` // members without it: they run an older release
}

// OlderMembers returns the members that lack a feature of another member, sorted by name.
func OlderMembers(features []Feature) []string {
	var older []string
	for _, f := range features {
		older = append(older, f.Lacking...)
	}
	slices.Sort(older)
	return slices.Compact(older)
}

// Member describes a daemon.
type Member struct {
	Name string `json:"name"`
	// LongName is the name that an operator gave the daemon, if Name is its short form.
	LongName string `json:"long_name,omitempty"`
	ID       string `json:"id"`
	Me       bool   `json:"me,omitempty"`
	Leader   bool   `json:"leader,omitempty"`
	Address  string `json:"address,omitempty"` // for datagrams, if known
	Segment  int    `json:"segment,omitempty"` // number of its segment in the file, from 1; 0 if unknown
	// Foreign is true for this daemon if its machine does not have Address.
	Foreign bool `json:"foreign_address,omitempty"`
	// Differs lists differences between its file and the file of this daemon. KeptOut is true if no other daemon's file
	// lists it.
	Differs []string `json:"differs,omitempty"`
	KeptOut bool     `json:"kept_out,omitempty"`
	Admin   string   `json:"admin,omitempty"` // address of its admin API, if known
	// Overloaded is true for a missing daemon that is heard, and whose timers overload has stretched.
	Overloaded bool `json:"overloaded,omitempty"`
}

// Members is the membership, with the missing daemons.
type Members struct {
	Ring    string `json:"ring"`
	Leader  string `json:"leader"`
	Primary string `json:"primary"` // yes, no, or unclaimed
	// PrimaryReason explains Primary.
	PrimaryReason string   `json:"primary_reason,omitempty"`
	Members       []Member `json:"members"`
	Missing       []Member `json:"missing"` // as in Status
	Others        []Member `json:"others"`  // neither in the file nor a member
}

// Change is a membership change.
type Change struct {
	Age     Duration `json:"age_seconds"`
	Ring    string   `json:"ring"`
	Members []string `json:"members"`
	Joined  []string `json:"joined"`
	Gone    []string `json:"gone"`
	Reason  string   `json:"reason"` // all Causes as text
	Causes  []Cause  `json:"causes"`
}

// Cause is a reason for a membership change, with the daemons that left or joined for it.
type Cause struct {
	Reason  string   `json:"reason"`
	Daemons []string `json:"daemons"`
}

// Order is the progress of the ring. Positions count packets since the last membership change.
type Order struct {
	MyARU             uint64 `json:"my_aru"`  // all packets up to here are received
	ARU               uint64 `json:"aru"`     // all daemons have received up to here, as the token says
	Highest           uint64 `json:"highest"` // highest position known
	Stable            uint64 `json:"stable"`  // this daemon knows that all have received up to here
	Rounds            uint64 `json:"rounds"`  // rotations of the token
	TokenRepeats      uint64 `json:"token_repeats"`
	MembershipChanges uint64 `json:"membership_changes"` // since the daemon's start
	Attempts          uint64 `json:"attempts"`           // recoveries started, also unfinished ones
	Recovered         uint64 `json:"recovered_packets"`  // packets received only through recovery
	Withheld          uint64 `json:"withheld_messages"`  // not delivered, because an earlier message is lost
	DeliveredMessages uint64 `json:"delivered_messages"`
	DeliveredPackets  uint64 `json:"delivered_packets"`
}

// Packets counts data packets between daemons, and datagrams of all kinds. A retransmission goes to one daemon, to a
// segment or to all. Retransmitted is the sum of the three. A run is a batch of datagrams that passes the system as one
// (segmentation offload).
type Packets struct {
	Sent                   uint64 `json:"sent"`     // without retransmissions
	Received               uint64 `json:"received"` // without duplicates
	Retransmitted          uint64 `json:"retransmitted"`
	RetransmittedToOne     uint64 `json:"retransmitted_to_one"`
	RetransmittedToSegment uint64 `json:"retransmitted_to_segment"`
	RetransmittedToAll     uint64 `json:"retransmitted_to_all"`

	DatagramsSent     uint64            `json:"datagrams_sent"`
	DatagramsReceived uint64            `json:"datagrams_received"`
	BytesSent         uint64            `json:"bytes_sent"`
	BytesReceived     uint64            `json:"bytes_received"`
	SendCalls         uint64            `json:"send_calls"` // system calls
	ReceiveCalls      uint64            `json:"receive_calls"`
	RunsSent          uint64            `json:"runs_sent"`    // batches
	InRunsSent        uint64            `json:"in_runs_sent"` // datagrams in these batches
	RunsReceived      uint64            `json:"runs_received"`
	InRunsReceived    uint64            `json:"in_runs_received"`
	RunsRefused       uint64            `json:"runs_refused"`       // refused by the system; sent as single datagrams
	DatagramsToGroup  uint64            `json:"datagrams_to_group"` // sent by multicast or broadcast
	LossInjected      uint64            `json:"loss_injected"`      // received datagrams dropped for a test
	Ignored           map[string]uint64 `json:"ignored"`            // by reason
}

// Windows are the flow control windows: the maximum of packets per token rotation, in packets of normal size.
type Windows struct {
	Global      int `json:"global"`      // of all daemons together
	Personal    int `json:"personal"`    // of one daemon
	Accelerated int `json:"accelerated"` // of one daemon, after it has passed the token
	// Reason is what set the windows last.
	Reason string `json:"reason"`
	// PacketBytes is the maximum size of this daemon's packets, and PacketReason the reason. A large packet counts as
	// several.
	PacketBytes  int    `json:"packet_bytes"`
	PacketReason string `json:"packet_reason"`
	// PacketLimits are the daemons that larger packets do not reach.
	PacketLimits []string `json:"packet_limits,omitempty"`
}

// GroupAddress is the state of a multicast or broadcast address.
type GroupAddress struct {
	Address string   `json:"address"`
	Used    bool     `json:"used"`    // false: each daemon gets a copy
	Missing []string `json:"missing"` // daemons that have not confirmed it
	Reason  string   `json:"reason"`  // explains Used
}

// TLSState is the TLS configuration for clients over TCP.
type TLSState struct {
	Required bool `json:"required"` // clients without TLS are refused
	// ClientCertificates is required, optional or none.
	ClientCertificates string `json:"client_certificates"`
	// Certificate is the name in the daemon's certificate, and Expires its end. Both are zero if a program chooses a
	// certificate for each client.
	Certificate string    `json:"certificate,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
}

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
	// read, change.
	RefusedRequests map[string]uint64 `json:"refused_requests"`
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

// HostState describes the process and the system.
type HostState struct {
	Stalls       int64    `json:"stalls"` // times without processor time for half a token timeout
	LongestStall Duration `json:"longest_stall_seconds"`
	SendErrors   uint64   `json:"send_errors"`    // datagrams that the system refused, except probes for larger packets
	SendsDropped uint64   `json:"sends_dropped"`  // datagrams dropped because the send buffer was full
	LogLines     uint64   `json:"log_lines_lost"` // dropped by the rate limit, or because the log was blocked
	StoreErrors  uint64   `json:"store_errors"`   // failed writes to the state directory
	// Storage is the error of the state directory that keeps this daemon out of the membership. Unserved is true while
	// the daemon refuses clients because of it.
	Storage  string `json:"storage,omitempty"`
	Unserved bool   `json:"unserved,omitempty"`

	// Starved is true while the daemon gets too little processor time: its timers run late again and again.
	Starved bool `json:"starved"`
	// Slowdown is the factor by which the daemon stretches its timers, because it or other daemons answer late.
	Slowdown int `json:"slowdown"`
	// TokenTimeout is the one in force. FixedTimers is true if the file sets a timer, so that none stretches.
	TokenTimeout Duration `json:"token_timeout_seconds"`
	FixedTimers  bool     `json:"fixed_timers"`

	MaxSessions   int      `json:"max_sessions"`   // limit
	ReceiveBuffer int64    `json:"receive_buffer"` // bytes granted by the system, half for bookkeeping; 0 if unknown
	ReceiveWanted int64    `json:"receive_wanted"` // bytes requested
	ReceiveDrops  uint64   `json:"receive_drops"`  // datagrams dropped because this buffer was full
	SendBuffer    int64    `json:"send_buffer"`    // as receive_buffer
	Wakeups       uint64   `json:"wakeups"`        // of the event loop
	PID           int      `json:"pid"`            // several daemons can share a process
	CPU           Duration `json:"cpu_seconds"`    // user and system time of the process
	Goroutines    int      `json:"goroutines"`     // of the process
	HeapBytes     uint64   `json:"heap_bytes"`     // in use
	// MemoryLimit is the memory that the process may use, in bytes, and MemoryLimitBy the source of the limit. Below 2
	// GiB the budgets for clients shrink with it.
	MemoryLimit   int64  `json:"memory_limit,omitempty"`
	MemoryLimitBy string `json:"memory_limit_by,omitempty"`

	Listen       []string `json:"listen"`        // where clients connect
	DatagramPath string   `json:"datagram_path"` // segment, batch or single
	Datagrams    string   `json:"datagrams"`     // address for packets from daemons
	// EtcdURL is the announced URL of the port for etcd's clients. Empty: there is no such port.
	EtcdURL string `json:"etcd_url,omitempty"`
	// ClusterKeys are the IDs of the cluster keys. The first one encrypts, and all decrypt. Empty: no encryption.
	ClusterKeys  []string `json:"cluster_keys,omitempty"`
	AdminSockets []string `json:"admin_endpoints"` // addresses of this API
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
	State string `json:"state"`          // connect, name, auth, credentials, open
	Peer  string `json:"peer,omitempty"` // address; empty for a Unix socket
	// Dialect is the client's protocol and version: "original 4.4.0" for the Spread protocol, "own 1" for the Evensong
	// protocol. Empty until the client has sent it.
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
}

// Settings are values that can change while the daemon runs. In a request, nil and empty values change nothing. The
// answer has all current values. A restart returns to the values of the file.
type Settings struct {
	Window            *int   `json:"window,omitempty"`
	PersonalWindow    *int   `json:"personal_window,omitempty"`
	AcceleratedWindow *int   `json:"accelerated_window,omitempty"`
	LogLevel          string `json:"log_level,omitempty"` // debug, info, warn, error
}

// Windows reports whether the request changes a window.
func (s *Settings) Windows() bool {
	return s.Window != nil || s.PersonalWindow != nil || s.AcceleratedWindow != nil
}

// Partition is the request to ignore packets from daemons of other components. Send the same request to all daemons.
type Partition struct {
	// Components has the component of each daemon by name. Other daemons are in component 0.
	Components map[string]int `json:"components"`
	// Lease is the duration of the partition. The same request renews it. Zero means DefaultLease.
	Lease Duration `json:"lease_seconds,omitempty"`
	// Delay is when the partition begins. A daemon needs the time to answer another daemon that it will be separated
	// from.
	Delay Duration `json:"delay_seconds,omitempty"`
}

// PartitionState describes a current partition.
type PartitionState struct {
	Component  int            `json:"component"` // this daemon's
	Components map[string]int `json:"components"`
	Remaining  Duration       `json:"remaining_seconds"` // of the lease
}

// releasedNoWait is the deadline that "evensong drain --deadline 0s" of the first release sends.
const releasedNoWait = -time.Second

// Drain is the request to accept no new clients, wait until the connected ones have left, and then stop.
type Drain struct {
	// Deadline is the maximum wait for clients. Then the daemon closes their sessions. Zero means DefaultDrain. To wait
	// for no client, use a microsecond.
	Deadline Duration `json:"deadline_seconds,omitempty"`
}

// DrainState is the progress of a drain.
type DrainState struct {
	Elapsed   Duration `json:"elapsed_seconds"`
	Remaining Duration `json:"remaining_seconds"`
	Sessions  int      `json:"sessions"` // still connected
}

// DrainEnd is the result of a drain.
type DrainEnd struct {
	Over   bool     `json:"over"`    // false: the drain continues, and the other fields are empty
	CutOff int      `json:"cut_off"` // sessions closed at the deadline
	Names  []string `json:"names"`   // the first of these sessions: private names, or addresses of clients without one
}

// Text is the end in words.
func (d *DrainEnd) Text() string {
	switch {
	case !d.Over:
		return "the drain continues"
	case d.CutOff == 0:
		return "all clients have disconnected"
	}
	names := strings.Join(d.Names, " ")
	if n := d.CutOff - len(d.Names); n > 0 {
		names += fmt.Sprintf(" and %d more", n)
	}
	return fmt.Sprintf("deadline reached; disconnected clients: %d (%s)", d.CutOff, strings.TrimSpace(names))
}

// Reloaded lists the changes of a reload.
type Reloaded struct {
	Changed []string `json:"changed"` // in sentences; empty if nothing changed
	Ignored []string `json:"ignored"` // settings that need a restart
	// Earlier are the settings in Ignored that the previous reload has reported, too.
	Earlier []string `json:"earlier,omitempty"`
}

// Done reports the result of a command.
type Done struct {
	Text string `json:"text"`
}

// Codes of errors.
const (
	CodeInvalid     = "invalid"     // the request is wrong; status 400
	CodeAuth        = "auth"        // missing or unknown token; status 401
	CodeRefused     = "refused"     // not permitted here; status 403
	CodeNotFound    = "not-found"   // no such group, session or path; status 404
	CodeMethod      = "method"      // the path wants another method; status 405
	CodeConflict    = "conflict"    // the data does not match the condition in the request; status 409
	CodeTooLarge    = "too-large"   // the request is too large; status 413
	CodeUnavailable = "unavailable" // the daemon is stopping, or too busy to answer in time; status 503
	CodeFailed      = "failed"      // the request failed; status 500
	CodeUnknown     = "unknown"     // perhaps the data were changed; status 504
	CodeFull        = "full"        // there is no space for the data; status 507
)

// Error is the answer to a request that failed.
type Error struct {
	Code string `json:"code"`           // one of the constants, for programs
	Text string `json:"error"`          // a sentence for operators
	Next string `json:"next,omitempty"` // advice
	// Reason tells errors with the same code apart, for programs. It is ReasonUnknownPath or empty.
	Reason string `json:"reason,omitempty"`
}

// ReasonUnknownPath comes with CodeNotFound if this release does not have the path. Daemons up to 0.2.0 send no reason.
const ReasonUnknownPath = "unknown path"

// Error returns the sentence and the advice.
func (e *Error) Error() string {
	if e.Next == "" {
		return e.Text
	}
	return e.Text + "; " + e.Next
}

// Refused reports whether the daemon refused the request, rather than failed.
func (e *Error) Refused() bool { return e.Code == CodeRefused || e.Code == CodeAuth }

// status returns the HTTP status of the code.
func (e *Error) status() int {
	switch e.Code {
	case CodeInvalid:
		return 400
	case CodeAuth:
		return 401
	case CodeRefused:
		return 403
	case CodeNotFound:
		return 404
	case CodeMethod:
		return 405
	case CodeConflict:
		return 409
	case CodeTooLarge:
		return 413
	case CodeUnavailable:
		return 503
	case CodeUnknown:
		return 504
	case CodeFull:
		return 507
	}
	return 500
}

// Invalid is an error about a request.
func Invalid(next, format string, a ...any) *Error {
	return &Error{Code: CodeInvalid, Text: fmt.Sprintf(format, a...), Next: next}
}

// knownRules is KnownRules, also for the status of an older daemon.
func (d *DataState) knownRules() uint64 {
	switch {
	case d.KnownRules > 0:
		return d.KnownRules
	case d.Checks:
		return 2
	}
	return 1
}

// CanUpgrade reports whether all connected daemons know newer rules than the data follows.
func (d *DataState) CanUpgrade() bool { return d.Rules > 0 && d.Rules < d.knownRules() }

// HasUnknownRules reports whether a connected daemon does not know the rules of the data.
func (d *DataState) HasUnknownRules() bool { return d.Rules > d.knownRules() }
