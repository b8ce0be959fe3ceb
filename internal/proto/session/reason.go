// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strconv"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// Reason is the reason why a session ended. Zero means that it has not.
type Reason uint8

// The reasons.
const (
	Running Reason = iota

	// Before the session was accepted.
	ReasonSilent        // no complete connect message in time
	ReasonVersion       // client too old
	ReasonIllegalName   // private name
	ReasonNotUnique     // private name
	ReasonNoMethod      // no authentication method is allowed
	ReasonAuth          // the chosen method is unknown or not allowed, there is none, or a method refused the client
	ReasonRules         // the access rules do not admit the client
	ReasonAuthTimeout   // authentication not complete in time
	ReasonQuota         // too many sessions
	ReasonNativeVersion // Evensong protocol: unsupported version
	ReasonCapability    // Evensong protocol: the daemon does not offer a capability that the client needs
	ReasonTLS           // begins with a TLS hello, and the daemon has no certificate
	ReasonTLSFailed     // the TLS handshake failed
	ReasonPlain         // without TLS, which the daemon requires
	ReasonGoneEarly     // client closed during the handshake

	// Caused by the client.
	ReasonKill          // disconnect request
	ReasonGone          // closed between two messages
	ReasonGoneInMessage // closed inside a message, which is discarded

	// A header that breaks a rule of client-protocol 4.5 or 4.6.
	ReasonMark
	ReasonService
	ReasonDaemonOnly
	ReasonNameForm
	ReasonNameOther
	ReasonGroups
	ReasonHint
	ReasonLength

	// In the Evensong protocol.
	ReasonMalformed    // bytes that violate the protocol
	ReasonUnresponsive // no byte for several intervals of pings
	ReasonUnfinished   // unfinished messages of all clients take too much memory, and this client's are the oldest

	// Caused by the node, through Close.
	ReasonSlowBytes    // reads too slowly: hard limit in bytes
	ReasonSlowMessages // reads too slowly: MaxSessionMessages
	ReasonStalled      // does not read: over its budget, and no progress in time
	ReasonWaited       // reads too slowly: PolicyBlock, and its time limit is over
	ReasonCrowded      // reads too slowly: the bytes for all clients exceed their limit, and this client has the most
	ReasonEvicted      // an operator closed the session
	ReasonShutdown     // the daemon stops
	ReasonStorage      // the daemon cannot write its state, so it joins no ring
	ReasonName         // another daemon has the same name, so this one joins no ring
	ReasonWriteFailed  // the shell could not write to the connection
	ReasonLoginLater   // the daemon cannot decide about a password at this moment
	ReasonUserRemoved  // the session's user has left the password file
)

var reasonTexts = [...]struct {
	name, text string
	code       frame.Code // the code for a client in the handshake; 0: none
}{
	Running:             {"running", "the session is open", 0},
	ReasonSilent:        {"silent", "the client did not complete its connect message in time", 0},
	ReasonVersion:       {"version", "the client's protocol version is older than 3.1", frame.ErrRejectVersion},
	ReasonIllegalName:   {"illegal-name", "the private name is longer than 10 bytes, incomplete, or has invalid characters", frame.ErrRejectIllegalName},
	ReasonNotUnique:     {"not-unique", "the private name is in use at this daemon", frame.ErrRejectNotUnique},
	ReasonNoMethod:      {"no-auth-method", "this daemon allows no authentication method that the client could use", frame.ErrRejectAuth},
	ReasonAuth:          {"auth", "the client chose no allowed authentication method, or failed authentication", frame.ErrRejectAuth},
	ReasonRules:         {"rules", "the access rules refuse this client", frame.ErrRejectAuth},
	ReasonAuthTimeout:   {"auth-timeout", "the client did not complete authentication in time", frame.ErrRejectAuth},
	ReasonQuota:         {"quota", "the daemon has reached its client limit", frame.ErrRejectQuota},
	ReasonNativeVersion: {"own-version", "the client uses an unsupported version of the Evensong protocol", frame.ErrRejectVersion},
	ReasonCapability:    {"capability", "the client needs a capability that this daemon does not offer", frame.ErrRejectVersion},
	ReasonTLS:           {"tls", "the client uses TLS, which this daemon does not offer", 0},
	ReasonTLSFailed:     {"tls-failed", "the TLS handshake with the client failed", 0},
	ReasonPlain:         {"plain", "the client does not use TLS, and this daemon requires it over TCP", frame.ErrRejectAuth},
	ReasonGoneEarly:     {"gone-early", "the client closed the connection during the handshake", 0},
	ReasonKill:          {"kill", "the client asked to be disconnected", 0},
	ReasonGone:          {"gone", "the client closed the connection", 0},
	ReasonGoneInMessage: {"gone-in-message", "the client closed the connection in the middle of a message, which the daemon discarded", 0},
	ReasonMark:          {"header-mark", "malformed header: the byte-order mark in the type field is invalid", 0},
	ReasonService:       {"header-service", "malformed header: the type field must have exactly one service or command", 0},
	ReasonDaemonOnly:    {"header-daemon-only", "malformed header: the type field has bits that only daemons can set", 0},
	ReasonNameForm:      {"header-name-form", "malformed header: the name field does not have the form #user#daemon", 0},
	ReasonNameOther:     {"header-name-other", "malformed header: the name field is not this session's private name", 0},
	ReasonGroups:        {"header-groups", "malformed header: the number of groups is not between 0 and 100", 0},
	ReasonHint:          {"header-hint", "malformed header: the hint field has bits outside the message type", 0},
	ReasonLength:        {"header-length", "malformed header: the length of data and group names is not between 0 and 143952 bytes", 0},
	ReasonMalformed:     {"malformed", "the client violated the Evensong protocol", frame.ErrIllegalMessage},
	ReasonUnresponsive:  {"unresponsive", "the client stopped responding", 0},
	ReasonUnfinished:    {"unfinished", "incomplete messages reached their memory limit, and this client had been idle the longest", 0},
	ReasonSlowBytes:     {"slow-bytes", "the client read too slowly: its queue reached the hard limit%s", 0},
	ReasonSlowMessages:  {"slow-messages", "the client read too slowly: its queue reached its message limit (MaxSessionMessages)", 0},
	ReasonStalled:       {"stalled", "the client stopped reading, and its queue was over its limit%s", 0},
	ReasonWaited:        {"waited", "the client read too slowly: the other clients waited for it too long%s", 0},
	ReasonCrowded:       {"crowded", "the client read too slowly: all queues together reached their limit%s, and its queue was among the longest", 0},
	ReasonEvicted:       {"evicted", "an operator closed the session", 0},
	ReasonShutdown:      {"shutdown", "the daemon is stopping", 0},
	ReasonStorage:       {"storage", "the daemon cannot write to its state directory and has left the membership; connect to another daemon", frame.ErrRejectQuota},
	ReasonName:          {"name-taken", "another daemon uses this daemon's name, so this daemon is excluded from the membership; connect to another daemon", frame.ErrRejectQuota},
	ReasonWriteFailed:   {"write-failed", "the daemon could not write to the client", 0},

	ReasonLoginLater: {
		"login-later",
		"the daemon cannot check the password now, usually for lack of a quorum; try again, or use another daemon",
		frame.ErrRejectQuota,
	},
	ReasonUserRemoved: {"user-removed", "an operator removed the session's user from the password file", 0},
}

// reasonLimits has the setting for each text of reasonTexts that names one.
var reasonLimits = map[Reason]advice.Phrase{
	ReasonSlowBytes: advice.HardLimit,
	ReasonStalled:   advice.StallLimit,
	ReasonWaited:    advice.WaitLimit,
	ReasonCrowded:   advice.SharedLimit,
}

// String returns a short name for logs and metrics, such as "not-unique".
func (r Reason) String() string {
	if int(r) < len(reasonTexts) {
		return reasonTexts[r].name
	}
	return "Reason(" + strconv.Itoa(int(r)) + ")"
}

// Sentence returns the reason for people, without a full stop.
func (r Reason) Sentence(reader advice.Reader) string {
	limit, hasLimit := reasonLimits[r]
	if hasLimit {
		return reader.Sprintf(reasonTexts[r].text, limit)
	}
	return reasonTexts[r].text
}

// Code returns the code for a client in the handshake, or zero if the connection closes without an answer.
func (r Reason) Code() frame.Code { return reasonTexts[r].code }

// Wanted reports whether to write the waiting bytes before the connection closes. A client that has requested the end
// does not want them (client-protocol 4.3). A client that does not read would not receive them.
func (r Reason) Wanted() bool {
	switch r {
	case ReasonKill, ReasonWriteFailed:
		return false
	}
	switch r.Cause() {
	case evs.DetailSlow, evs.DetailSilent:
		return false
	}
	return true
}

// Cause returns the reason that the members of a group receive about this disconnect.
func (r Reason) Cause() evs.Detail {
	switch r {
	case ReasonKill:
		return evs.DetailAsked
	case ReasonGone, ReasonGoneEarly, ReasonGoneInMessage, ReasonWriteFailed:
		return evs.DetailLost
	case ReasonSlowBytes, ReasonSlowMessages, ReasonStalled, ReasonWaited, ReasonCrowded:
		return evs.DetailSlow
	case ReasonUnresponsive:
		return evs.DetailSilent
	case ReasonEvicted, ReasonUserRemoved:
		return evs.DetailEvicted
	case ReasonShutdown, ReasonStorage, ReasonName:
		return evs.DetailShutdown
	case ReasonMark, ReasonService, ReasonDaemonOnly, ReasonNameForm, ReasonNameOther, ReasonGroups, ReasonHint, ReasonLength,
		ReasonMalformed:
		return evs.DetailProtocol
	}
	return evs.DetailNone
}

// faultReasons maps each fault of a header to the reason why its session ends.
var faultReasons = [...]Reason{
	frame.FaultNone:       Running,
	frame.FaultMark:       ReasonMark,
	frame.FaultService:    ReasonService,
	frame.FaultDaemonOnly: ReasonDaemonOnly,
	frame.FaultNameForm:   ReasonNameForm,
	frame.FaultNameOther:  ReasonNameOther,
	frame.FaultGroups:     ReasonGroups,
	frame.FaultHint:       ReasonHint,
	frame.FaultLength:     ReasonLength,
}

// reasonOf maps the codes of handshake refusals to reasons. Any other code is a bug of the caller.
func reasonOf(code frame.Code) Reason {
	switch code {
	case frame.ErrRejectNotUnique:
		return ReasonNotUnique
	case frame.ErrRejectIllegalName, frame.ErrRejectNoName:
		return ReasonIllegalName
	case frame.ErrRejectQuota:
		return ReasonQuota
	case frame.ErrRejectVersion:
		return ReasonVersion
	case frame.ErrRejectAuth:
		return ReasonAuth
	}
	panic("session: no refusal of a handshake: " + code.String())
}
