// SPDX-License-Identifier: Apache-2.0

package advice

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestNamesStayUnchanged(t *testing.T) {
	for _, name := range []string{"row--spaced", "%s", "%!", "evensong data import", "--replace"} {
		cause := Errorf("%w: %s, %s; add %s", io.EOF, name, Plain(name), Replace)
		err := Join(nil, Errorf("import %s: %w", Textf("%q", name), cause), io.ErrNoProgress)
		for r, remedy := range map[Reader]string{Operator: "--replace", Methods: "the option Replace"} {
			want := fmt.Sprintf("import %q: EOF: %[1]s, %[1]s; add %s\n%v", name, remedy, io.ErrNoProgress)
			if r.Say(err) != want {
				t.Errorf("got %q, want %q", r.Say(err), want)
			}
		}
		if err.Error() != Operator.Say(err) || !errors.Is(err, io.EOF) || !errors.Is(err, io.ErrNoProgress) {
			t.Errorf("as a plain error: %v", err)
		}
	}
}

// A wording for Go names no flag. It names a command only together with the setting that the command needs.
func TestWordingsForGo(t *testing.T) {
	for _, p := range append(table, Command("evensong explain")) {
		text := p.For(Fields | Methods | NoSocket)
		hasCommand := strings.Contains(text, "evensong ") && !strings.Contains(text, "Config.AdminSocket")
		if hasCommand || strings.Contains(text, "--") || text == p.For(Operator) {
			t.Errorf("%q is %q in Go", p, text)
		}
	}
}
