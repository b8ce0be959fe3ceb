// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// A reload revokes a token. A wrong file leaves the old tokens in force, and both the reload and the check say so.
func TestReloadTokens(t *testing.T) {
	const alice, bob = "2f9c51d0e8b74a36", "7b1e0c94a5d2f863"
	o := newIdleOperator(t)
	d, address := o.daemons[0], fmt.Sprint("127.0.0.1:", testport.Reserve(t))
	write := func(text string) {
		testtext.WriteFile(t, d.path(".tokens"), text)
	}
	admits := func(token string) bool {
		r, _ := http.NewRequestWithContext(o.ctx, http.MethodGet, "http://"+address+"/v1/status", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		return answer.StatusCode == http.StatusOK
	}
	write("alice " + alice + "\nbob " + bob + "\n")
	d.file("", d)
	d.env = []string{"EVENSONG_ADMIN_LISTEN=" + address, "EVENSONG_ADMIN_TOKEN_FILE=" + d.path(".tokens")}
	d.start()
	o.until(d, "nothing changed", "monitor reload")

	write("bob " + bob + "\n")
	o.until(d, "has changed", "monitor reload")
	if admits(alice) || !admits(bob) {
		t.Errorf("after the reload, the daemon admits alice: %t, bob: %t", admits(alice), admits(bob))
	}

	write("bob short\n")
	o.until(d, "the old tokens stay", "monitor reload")
	out, _ := exec.Command(setup.binary, "config", "check", d.conf, "--admin-token-file", d.path(".tokens")).CombinedOutput()
	if !admits(bob) || !strings.Contains(string(out), "a token needs") {
		t.Errorf("with a wrong file, the daemon admits bob: %t. The check says:\n%s", admits(bob), out)
	}
}
