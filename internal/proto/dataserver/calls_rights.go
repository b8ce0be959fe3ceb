// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
)

// Need is a right that a read needs, beside the rights to its keys.
type Need uint8

// The needs. A read without keys and without a need is a probe, which every client may make.
const (
	// NeedAccess requires that the client passes the guard, and that its login has not lapsed.
	NeedAccess Need = iota + 1
	// NeedLogin also requires a login, if authentication is enabled.
	NeedLogin
	// NeedAdmin also requires the role root, if authentication is enabled.
	NeedAdmin
)

// isProbe reports whether a read tells only whether the store works.
func (c *Call) isProbe() bool {
	t := &c.Update.Txn
	return c.Do == CallRead && c.Need == 0 && len(t.If)+len(t.Then)+len(t.Else) == 0
}

// judgeStale returns why a read that needs no majority is refused; nil: it is not.
func (g *Gateway) judgeStale(c *Call) error {
	if g.isAside && c.Do != CallDump { // such data is not a past state of the cluster, so allow only a dump
		return fmt.Errorf("%w: %s", ErrNoMajority, g.status.Text)
	}
	if !g.knowsRights() && !c.isProbe() {
		return fmt.Errorf("%w: %s", ErrNoMajority, rightsUnknown)
	}
	return c.refusal(g.state)
}

// refusal returns why the guard or the roles refuse a read; nil: they do not. Only a CallRights needs no store.
func (c *Call) refusal(s *data.State) error {
	st := s.Store()
	if c.Pass.IsStopped(access.Read, st.IsGuarded()) && !c.isProbe() {
		return ErrGuarded
	}
	if !st.Auth().Enabled {
		return nil
	}
	rights := c.Pass.rights(st)
	err := rights.Valid()
	switch {
	case c.Need == NeedAdmin:
		err = rights.Admin()
	case c.Need == NeedLogin || c.Do == CallLease || c.Do == CallLeases:
		err = rights.Login()
	}
	switch {
	case err != nil:
		return err
	case c.Do == CallLease && c.WithKeys:
		return st.CheckLease(rights, c.Update.Lease, false)
	case c.Do == CallLeases:
		return checkLeases(s, rights)
	}
	return st.CheckTxn(rights, &c.Update.Txn)
}

// checkLeases checks the right to read the keys of all leases.
func checkLeases(s *data.State, rights data.Rights) error {
	if rights.Read(data.AllKeys) == nil {
		return nil
	}
	for _, id := range s.Leases() {
		err := s.Store().CheckLease(rights, id, false)
		if err != nil {
			return err
		}
	}
	return nil
}
