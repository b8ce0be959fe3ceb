// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/server/host"
)

// An operator's request about the replicated data is a message that all daemons read. So its outcome shows in the
// replica, not in an answer.
const (
	agreeTime     = 3 * time.Second // to wait for the outcome, in addition to the delay that the replica expects
	mostAgreeTime = 9 * time.Second // with that delay; a request ends after 10 s
	agreePause    = 10 * time.Millisecond
	rosterTime    = 8 * time.Second // that a request waits for the rosters
	// hearTime after its start, a daemon has heard distant peers that are too old, and refuses a recovery.
	hearTime = time.Second
)

var errNotAgreed = api.Advise(api.CodeUnavailable, nil,
	advice.Plain("the daemons have not agreed on the new voters yet"),
	advice.Textf("run: %s", advice.ListVoters))

// ChangeVoters implements admin.Daemon.
func (c *Control) ChangeVoters(ctx context.Context, v api.VoterChange) (api.Done, error) {
	short, _, err := c.findDaemon(ctx, cmp.Or(v.Add, v.Remove))
	if err != nil {
		return api.Done{}, err
	}
	r := &removal{Control: c, short: short, isForced: v.Force}
	err = c.changeVoters(ctx, v, r)
	if v.Add != "" {
		return api.Done{Text: v.Add + " is a voter"}, err
	}
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	done, err := r.finish(ctx, v.Remove, err)
	if _, isPending := errors.AsType[disklog.Pending](err); isPending {
		return done, &api.Error{Code: api.CodeUnavailable, Reason: api.ReasonWaiting, Text: withoutTimeout(err)}
	}
	if e, ok := errors.AsType[*api.Error](err); ok && errors.Is(err, replica.ErrNoVoter) {
		e.Reason = api.ReasonNoVoter
	}
	if errors.Is(err, disklog.ErrLastCopy) {
		err = refusal(v.Remove, err)
	}
	return done, err
}

// withoutTimeout returns the reason of a wait.
func withoutTimeout(err error) string {
	return strings.Replace(err.Error(), context.DeadlineExceeded.Error()+": ", "", 1)
}

// changeVoters proposes a change, and waits a few seconds for it. r has the daemon's short name, also for an addition.
func (c *Control) changeVoters(ctx context.Context, v api.VoterChange, r *removal) error {
	name, short := cmp.Or(v.Add, v.Remove), r.short
	var blocked advice.Text
	over, err := c.agree(ctx, name, func(m *node.Machine, now time.Duration, fx *host.Effects) error {
		if len(m.Replica().VoterStates()) == 0 {
			return advice.Errorf("%s", m.WhyWaiting()) // it names the setting for the first voters
		}
		if v.Add != "" {
			return m.AddVoter(now, short, fx)
		}
		isLeaving := func(s replica.VoterState) bool { return s.Name == short }
		voters, isStarted := m.Replica().VoterStates(), m.Replica().State() == replica.StateStarted
		if isStarted && len(voters) > 1 && slices.ContainsFunc(voters, isLeaving) { // otherwise the replica refuses
			err := r.check(clusterOf(m))
			if err != nil {
				return err
			}
		}
		return m.RemoveVoter(now, short, fx)
	}, func(m *node.Machine) bool {
		r := m.Replica()
		blocked = advice.Text{}
		if r.Blocked() {
			blocked = r.WhyBlocked()
		}
		votes := slices.ContainsFunc(r.VoterStates(), func(s replica.VoterState) bool { return s.Name == short })
		return votes == (v.Add != "") && r.Agreed()
	})
	switch {
	case err != nil || over:
	case blocked.IsZero():
		err = errNotAgreed
	default:
		err = api.Advise(api.CodeUnavailable, errNotAgreed,
			advice.Textf("the change of the voters is pending, because %s", blocked), advice.Text{})
	}
	return err
}

// RecoverData implements admin.Daemon.
func (c *Control) RecoverData(ctx context.Context, r api.Recovery) (api.Done, error) {
	from, _, err := c.findDaemon(ctx, r.From)
	if err == nil {
		err = c.checkOlderElsewhere(ctx)
	}
	if err != nil {
		return api.Done{}, err
	}
	over, err := c.agree(ctx, r.From, func(m *node.Machine, now time.Duration, fx *host.Effects) error {
		if now < hearTime && len(m.SilentPeers()) > 0 {
			return replica.ErrComparing
		}
		return m.RecoverData(now, from, fx)
	}, func(m *node.Machine) bool { return m.Replica().State() == replica.StateStarted })
	done := "recovered: the daemons accept updates again, and the data is empty"
	if r.From != "" {
		done = "recovered: the daemons accept updates again, with the data of " + r.From
	}
	if !over {
		done = c.host.Config().Reader.Sprintf(
			"the daemons are still copying the data; %q shows when they accept updates again", advice.Status)
	}
	return api.Done{Text: done}, err
}

// UpgradeData implements admin.Daemon.
func (c *Control) UpgradeData(ctx context.Context) (api.Done, error) {
	upgraded := func(m *node.Machine) bool { return m.DataRules() >= data.Rules }
	over, err := c.agree(ctx, "", (*node.Machine).UpgradeData, upgraded)
	if err == nil && !over {
		err = api.Advise(api.CodeUnavailable, nil,
			advice.Plain("the daemons have not agreed on the new version yet"),
			advice.Textf("run: %s", advice.Status))
	}
	if err != nil {
		return api.Done{}, err
	}
	return api.Done{Text: fmt.Sprintf("the data has format version %d", data.Rules)}, nil
}

// AcknowledgeData implements admin.Daemon.
func (c *Control) AcknowledgeData(ctx context.Context) (api.Done, error) {
	notices, err := c.host.AcknowledgeData()
	if err != nil {
		return api.Done{}, err
	}
	var lines, others []string
	for _, n := range notices {
		lines = append(lines, "acknowledged: "+n.Text+". The files stay in "+n.Path)
	}
	err = c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
		m.HandleDataNotice(now, len(c.host.DataNotices()) > 0, fx)
		others = m.Replica().Noticed()
	})
	switch {
	case len(notices) > 0:
		return api.Done{Text: strings.Join(lines, "\n")}, nil
	case len(others) > 0:
		return api.Done{}, api.Advise(api.CodeConflict, nil,
			advice.Plain("this daemon has nothing to acknowledge"),
			advice.Textf("%s %s%s", advice.RunAt, strings.Join(others, ", "), advice.OrAdmin))
	}
	return api.Done{Text: "there is nothing to acknowledge"}, err
}

// agree requests a change for a daemon. It waits until the change has taken effect, or for agreeTime. If the replica
// refuses only because the daemons are agreeing on another change, agree tries again.
func (c *Control) agree(ctx context.Context, daemon string, wish func(*node.Machine, time.Duration, *host.Effects) error,
	done func(*node.Machine) bool) (over bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, mostAgreeTime)
	defer cancel()
	begin := time.Now()
	var delay time.Duration
	made := false
	var refused error
	for {
		err := c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
			delay = max(delay, m.Replica().CommitDelay(now))
			if !made {
				refused = wish(m, now, fx)
				made = refused == nil
				return
			}
			over = done(m)
		})
		if err == nil && time.Since(begin) >= agreeTime+delay {
			cancel()
		}
		again := errors.Is(refused, replica.ErrChanging) || errors.Is(refused, replica.ErrComparing)
		switch {
		case over:
			return true, nil
		case refused != nil && (!again || ctx.Err() != nil):
			return false, refusal(daemon, refused)
		case err != nil && (!made || ctx.Err() == nil):
			return false, err
		}
		select {
		case <-ctx.Done():
			if refused != nil {
				return false, refusal(daemon, refused)
			}
			return false, nil
		case <-time.After(agreePause):
		}
	}
}

// refusal returns the error for an operator when the replica refuses a request about a daemon.
func refusal(daemon string, err error) error {
	text := advice.Textf("%v", err)
	aboutDaemon := []error{
		replica.ErrAway, replica.ErrNoCopy, replica.ErrVotes, replica.ErrNoVoter, replica.ErrAbstains,
	}
	if slices.Contains(aboutDaemon, err) {
		text = advice.Textf("%s: %v", daemon, err)
	}
	return api.Advise(api.CodeConflict, err, text, advice.Text{})
}
