// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"time"

	"evensong/internal/proto/health"
	"evensong/internal/proto/peers"
)

// A daemon measures the loss from each other one by the gaps in the versions of its Joins and probes. Its own packets
// name the poor links, so each daemon also knows its outgoing loss. Loss on most links is the fault of a host, which
// package health judges. A single failed link gets a veto: the receiver's row says that it does not hear the sender.

// outageMisses in a row are an outage, which says nothing about the link.
const outageMisses = 12

// loss has the links between another daemon and this one.
type loss struct {
	health.Link      // from that daemon
	isPoorThere bool // that daemon reports that the link from this one is poor
	vetoed      bool
	oneRow      bool // the last packet had one row, and so perhaps an older version (membership/brief.go)
}

// noteVersion measures the loss by the version of a packet that came from r itself, with a number of rows. A packet
// with one or two rows shows no loss. Either it is an introduction, which skips versions (membership/addresses.go), or
// only two daemons are left, and they need each other.
func (l *loss) noteVersion(r *peers.Row, version uint64, rows int) {
	afterOneRow := l.oneRow
	l.oneRow = rows == 1
	switch {
	case r.DirectVersion == 0:
	case version > r.DirectVersion && (rows <= 2 || afterOneRow):
		l.Note(0)
	case version < r.DirectVersion:
		l.Note(-1)
	case version > r.DirectVersion && version-r.DirectVersion <= outageMisses:
		l.Note(int(version - r.DirectVersion - 1))
	}
}

// ObserveVersion measures the loss by the version of a packet from r, with a number of rows. Call it before
// r.DirectVersion changes.
func (d *Detector) ObserveVersion(now time.Duration, r *peers.Row, version uint64, rows int) {
	if d.LacksCPU(now) && version != r.DirectVersion+1 {
		return // its own socket may drop the packets of a starved daemon
	}
	d.losses.Of(r).noteVersion(r, version, rows)
}

// ObservePoorLinks takes the daemons whose packets r loses, by its own report.
func (d *Detector) ObservePoorLinks(r *peers.Row, poor peers.Set) {
	d.losses.Of(r).isPoorThere = poor.Has(0)
}

// HasPoorLink reports whether packets between r and this daemon get lost, in either direction.
func (d *Detector) HasPoorLink(r *peers.Row) bool {
	return d.losses.Of(r).IsPoor() || d.losses.Of(r).isPoorThere
}

// AvoidsProbes reports whether additional probes would add to the overload of the host or of a link.
func (d *Detector) AvoidsProbes(now time.Duration) bool {
	return d.IsStarved(now) || !d.sites.distant.Empty()
}

// A Survey is the state of the links to the living daemons, from SurveyLinks.
type Survey struct{ others, failed peers.Set }

// SurveyLinks judges all links after a packet. It reports whether their loss makes this daemon unsound. Unless the
// daemon then stays out, pass the survey to VetoLinks.
func (d *Detector) SurveyLinks(now time.Duration) (survey Survey, isUnsound bool) {
	poor := 0
	hasFailed := false
	for _, s := range d.table.Order {
		r := d.table.Rows[s]
		if s == 0 || !d.table.IsLiving(now, r) {
			continue
		}
		survey.others.Add(s)
		if d.HasPoorLink(r) {
			poor++
		}
		link := d.losses.Of(r)
		if link.HasFailed() {
			survey.failed.Add(s)
		}
		hasFailed = hasFailed || link.HasFailed() || (link.isPoorThere && !r.Heard.Has(0))
	}
	return survey, d.health.Links(survey.others.Len(), poor, hasFailed)
}

// VetoLinks vetoes the failed links, and ends all other vetoes for loss. It returns the newly vetoed daemons. It vetoes
// no link if most links are poor, or if the best ring needs the failed ones. A slow ring is better than none.
func (d *Detector) VetoLinks(survey Survey) (vetoed peers.Set) {
	failed := survey.failed
	if !failed.Empty() && (d.health.IsLossy() || !d.table.KeepsBestRing(survey.others, failed)) {
		failed = peers.Set{}
	}
	for _, s := range d.table.Order {
		link := d.losses.At(s)
		if failed.Has(s) && !link.vetoed {
			vetoed.Add(s)
		}
		link.vetoed = failed.Has(s)
	}
	return vetoed
}

// poorLinks returns the daemons whose packets this one loses.
func (d *Detector) poorLinks() (poor peers.Set) {
	for _, s := range d.table.Order {
		if d.losses.At(s).IsPoor() {
			poor.Add(s)
		}
	}
	return poor
}

// forgetLoss resets the estimates and vetoes of all links, because updates may need the daemons behind them.
func (d *Detector) forgetLoss() {
	for _, s := range d.table.Order {
		*d.losses.At(s) = loss{}
	}
}
