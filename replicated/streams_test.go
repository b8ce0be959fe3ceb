// SPDX-License-Identifier: Apache-2.0

package replicated

import "testing"

func TestListenTCP(t *testing.T) {
	_, err := ListenTCP("127.0.0.1:0", "db1")
	wantText(t, err, "HOST:PORT")
	_, err = ListenTCP("127.0.0.1:0", "0.0.0.0:1")
	wantText(t, err, "cannot dial")
	named, err := ListenTCP("127.0.0.1:0", "db1.test:4900")
	must(t, err)
	defer named.Close()
	plain, err := ListenTCP("127.0.0.1:0", "")
	must(t, err)
	defer plain.Close()
	_, err = ListenTCP(plain.Addr().String(), "")
	wantText(t, err, plain.Addr().String())
	conn, err := named.Dial(t.Context(), plain.Addr().String())
	must(t, err)
	must(t, conn.Close())
	if named.Addr().String() != "db1.test:4900" || named.Addr().Network() != "tcp" {
		t.Errorf("the address is %v", named.Addr())
	}
}
