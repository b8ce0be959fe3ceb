// SPDX-License-Identifier: Apache-2.0

package access

// Without rules, all clients can use groups, because Spread's programs have no credentials. But replicated data is only
// for clients that the daemon has reason to trust.

// IsTrusted reports whether a client may use replicated data while there are no rules.
func (p *Principal) IsTrusted() bool {
	isLocal := !p.Addr.IsValid() || p.Addr.Unmap().IsLoopback()
	return isLocal || p.IsOnDaemonHost || p.HasPassedCheck
}

// Distrusted returns the judge for a client that is not trusted. It permits everything in groups, and refuses all
// spaces but the given ones. why explains these refusals.
func Distrusted(why string, spaces ...Pattern) *Judge {
	j := &Judge{rules: &Rules{}}
	if len(spaces) > 0 {
		j = (&Rules{List: []Rule{{Allow: true, Points: SpacePoints, Space: spaces}}}).For(&Principal{})
	}
	j.distrust = why
	return j
}

// Distrust returns why a judge of Distrusted refuses spaces. It is empty for other judges.
func (j *Judge) Distrust() string {
	if j == nil {
		return ""
	}
	return j.distrust
}
