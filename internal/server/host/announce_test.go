// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"fmt"
	"testing"

	"evensong/internal/server/setup"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testwait"
)

// The daemon checks its announced address at the start, at a reload and at a renewal.
func TestAnnouncedAddressFollowsCertificate(t *testing.T) {
	t.Parallel()
	ports, err := setup.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	ca := testcert.New(t)
	dir := t.TempDir()
	cert, key := ca.Named("other").Files(t, dir, "d")
	const file = "Spread_Segment unicast:%d {\na 127.0.0.1\nb 127.0.0.2\n}\nTLSCertificate = %s\nTLSKey = %s\n"
	f := startFiled(t, "a", fmt.Sprintf(file, ports[0], cert, key))
	isReported := func() bool {
		s, err := f.host.Control().Status(t.Context())
		return err == nil && len(s.Host.AddressProblems) > 0
	}
	f.awaitLog("announces (127.0.0.1)")
	ca.Sign(nil).Files(t, dir, "d")
	_, err = f.host.Reload(t.Context())
	if err != nil || isReported() {
		t.Fatalf("the right certificate has a problem: %v", err)
	}
	ca.Named("other").Files(t, dir, "d")
	testwait.Until(t, isReported, "a problem of the renewed certificate")
}
