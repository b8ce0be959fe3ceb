// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"

	"evensong/internal/server/host"
	"evensong/internal/testing/testwait"
)

// The admin plane says of a daemon that is alone of two why its configuration is not primary.
func TestPrimaryReasonIsServed(t *testing.T) {
	s := serve(t, host.LoopPortable, "Spread_Segment unicast { b 127.0.0.2 }\nPrimaryRule = majority\n")
	const want = "1 of 2 configured daemons is connected; a majority needs 2"
	testwait.Until(t, func() bool {
		st, err := s.operator.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		m, err := s.operator.Members(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return st.Primary == "no" && st.PrimaryReason == want && m.Primary == "no" && m.PrimaryReason == want
	}, want)
}
