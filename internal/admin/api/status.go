// SPDX-License-Identifier: Apache-2.0

package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/evs"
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
	// AtOnce is the number of daemons that get a request at the same time, in a cluster of up to 64.
	AtOnce = 16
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
	// Embedded says that the daemon runs inside a program, and has no configuration file.
	Embedded bool `json:"embedded,omitempty"`
	// MachineProblems is nil unless the daemon runs inside a program.
	MachineProblems *MachineProblems `json:"machine_problems,omitempty"`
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
	// Features are the levels of the protocol between daemons that any member offers. The members use those that
	// all offer. If one is not used, an upgrade is not complete.
	Features []Feature `json:"features"`
	Members  []Member  `json:"members"`
	Missing  []Member  `json:"missing"` // in the file or, without a file, a voter, but not a member
	// Flapping are the daemons that stay out because they stall again and again, this one included.
	Flapping []string `json:"flapping,omitempty"`
	// Lossy are the daemons that stay out because most of their links lose packets, this one included.
	Lossy []string `json:"lossy,omitempty"`
	// Late are the daemons that stay out because they answer late, this one included.
	Late []string `json:"late,omitempty"`
	// RoundTrips are the measured round trips to other daemons, by name.
	RoundTrips map[string]Duration `json:"round_trips_seconds,omitempty"`
	// FarNonVoters are the other members without a vote that are clearly farther away than the voters are from each
	// other. They set the latency of all writes.
	FarNonVoters []string `json:"far_non_voters,omitempty"`
	// RingByName says that no file lists the daemons, so the ring follows their names.
	RingByName bool `json:"ring_by_name,omitempty"`
	// Strangers are daemons of other clusters that send to this one, which ignores them.
	Strangers []Stranger `json:"strangers,omitempty"`
	// Unlisted are the daemons that no member lists. This daemon refuses them, because it has neither a file nor a key.
	Unlisted []Stranger `json:"unlisted,omitempty"`
	// RefusedBy are the daemons that do not list this one, which has neither a file nor a key.
	RefusedBy []Stranger `json:"refused_by,omitempty"`
	// TooOld are the running daemons that this one refuses, because their release is before 0.8.0.
	TooOld []TooOld `json:"too_old,omitempty"`
	// CutLinks carry no packets, although the daemons at both ends run.
	CutLinks []evs.Link `json:"cut_links,omitempty"`
	// FastExclusion are the members that a roll call may exclude now, if they hang.
	FastExclusion []string `json:"fast_exclusion,omitempty"`
	Others        []Member `json:"others"`  // neither in the file nor a member; usually kept out
	Changes       []Change `json:"changes"` // the last membership changes, newest first
	// LastEvent is the ID of the newest event in the daemon's history. Zero: none.
	LastEvent uint64    `json:"last_event"`
	Order     Order     `json:"order"`
	Packets   Packets   `json:"packets"`
	Windows   Windows   `json:"windows"`
	Data      DataState `json:"data"`
	// GroupAddress is the multicast or broadcast address of the daemon's segment. Nil if it has none to use.
	GroupAddress *GroupAddress `json:"group_address,omitempty"`

	// Transport is udp, tcp or both.
	Transport string `json:"transport,omitempty"`
	// Streams is nil while the daemon has no TCP port for other daemons.
	Streams *Streams `json:"streams,omitempty"`
	// PeerTLS is the mutual TLS between daemons. Nil: there is none.
	PeerTLS *TLSState `json:"peer_tls,omitempty"`
	// RefusedFiles are the certificates whose files differ from the ones in use.
	RefusedFiles []RefusedFiles `json:"refused_files,omitempty"`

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

// Feature is a level of the protocol between daemons.
type Feature struct {
	Name    string   `json:"name"`
	Text    string   `json:"text,omitempty"` // its effect; may be empty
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

// Stranger is a daemon that does not belong to this cluster, but has the same cluster name and key.
type Stranger struct {
	Name    string `json:"name"`
	Address string `json:"address"`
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
	// Running is true for a missing daemon that is heard, directly or through other daemons.
	Running bool `json:"running,omitempty"`
	// ExcludesMe is true for a missing daemon that keeps this one out, because its file does not list this one.
	ExcludesMe bool `json:"excludes_me,omitempty"`
}

// IsRunningApart reports whether a daemon is missing, although it runs.
func (s *Status) IsRunningApart(name string) bool {
	return slices.ContainsFunc(s.Missing, func(m Member) bool { return m.Name == name && m.Running })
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
	// NonVoters names the members and missing daemons that do not vote on the replicated data. It is empty while this
	// daemon cannot know the voters.
	NonVoters []string `json:"non_voters,omitempty"`
	// Departed has the daemons that have ended without notice, and count for no quorum. It is empty with a file.
	Departed []Member `json:"departed,omitempty"`
	TooOld   []TooOld `json:"too_old,omitempty"` // as in Status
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
	FastExclusions    uint64 `json:"fast_exclusions"`    // daemons that did not answer a roll call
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
	// Bottleneck is why messages wait: link, cpu, setting or distance. It is empty if they do not.
	Bottleneck string `json:"bottleneck,omitempty"`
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

// TLSState is the TLS configuration for clients over TCP, or between daemons.
type TLSState struct {
	Required bool `json:"required"` // clients without TLS are refused
	// ClientCertificates is required, optional or none.
	ClientCertificates string `json:"client_certificates"`
	// Certificate is the name in the daemon's certificate, and Expires its end. Both are zero if a program chooses a
	// certificate for each client.
	Certificate string    `json:"certificate,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	// ExpiringAuthority describes an intermediate or client authority that ends earlier. Expires is its end then.
	ExpiringAuthority string `json:"expiring_authority,omitempty"`
	// Warning is the first warning about an end.
	Warning ExpiryWarning `json:"warning,omitzero"`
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
	// MeasuredTimers is true if the timers follow the round trips. TimersRoundTrip is the round trip that they allow
	// for; zero on a local network.
	MeasuredTimers  bool     `json:"measured_timers,omitempty"`
	TimersRoundTrip Duration `json:"timers_round_trip_seconds,omitempty"`
	// TimerSettings are the names of the settings with which an operator has chosen timers.
	TimerSettings []string `json:"timer_settings,omitempty"`
	// NeededTimeout is the token timeout that the round trips need, if the timers are too short for them.
	NeededTimeout Duration `json:"needed_token_timeout_seconds,omitempty"`

	MaxSessions   int      `json:"max_sessions"`   // limit
	ReceiveBuffer int64    `json:"receive_buffer"` // bytes granted by the system, half for bookkeeping; 0 if unknown
	ReceiveWanted int64    `json:"receive_wanted"` // bytes requested
	ReceiveDrops  uint64   `json:"receive_drops"`  // datagrams dropped because this buffer was full
	SendBuffer    int64    `json:"send_buffer"`    // as receive_buffer
	SendWanted    int64    `json:"send_wanted"`    // as receive_wanted; 0 if unknown
	System        string   `json:"system"`         // the operating system, such as linux; empty if unknown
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
	DatagramPath string   `json:"datagram_path"` // segment, batch or single; empty without UDP
	Datagrams    string   `json:"datagrams"`     // address for packets from daemons
	// EtcdURL is the announced URL of the port for etcd's clients. Empty: there is no such port.
	EtcdURL string `json:"etcd_url,omitempty"`
	// EtcdDoors are the doors that this daemon leaves open while etcd's keys need credentials.
	EtcdDoors []Door `json:"etcd_doors,omitempty"`
	// AddressProblems are about the addresses that this daemon announces to clients.
	AddressProblems []AddressProblem `json:"address_problems,omitempty"`
	// ClusterKeys are the IDs of the cluster keys. The first one encrypts, and all decrypt. Empty: no encryption.
	ClusterKeys  []string `json:"cluster_keys,omitempty"`
	AdminSockets []string `json:"admin_endpoints"` // addresses of this API
}

// An AddressProblem says why clients cannot use an address that a daemon announces.
type AddressProblem struct {
	Text string `json:"text"`
	Next string `json:"next"` // the remedy
}
