// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// leadScript finds another leader, and waits for its turn. It leads until its standard input ends.
const leadScript = `
import evensong, sys
with evensong.Space(sys.argv[1], "together") as space:
    try:
        with space.lead("mailer", timeout=0):
            print("two programs lead", flush=True)
    except TimeoutError:
        leader = space.leader("mailer")
        print(leader.name, leader.term, flush=True)
    with space.lead("mailer", holder="python") as lead:
        print(lead.token, flush=True)
        sys.stdin.read()
`

func nothing(context.Context, replicated.Token) error { return nil }

// dialogue returns the command for a script, its input, and a function that reads the next line of its output.
func dialogue(t *testing.T, script, address string) (cmd *exec.Cmd, in io.WriteCloser, line func() string) {
	cmd = python(t, "-c", script, address)
	cmd.Stderr = os.Stderr
	in, out := interop.Pipes(t, cmd)
	lines := bufio.NewScanner(out)
	return cmd, in, func() string {
		lines.Scan()
		return lines.Text()
	}
}

// TestLeadTogether: Go and Python programs exclude each other in an election, and name the same leader and term.
func TestLeadTogether(t *testing.T) {
	testlong.Test(t, "many Python processes")
	_, addrs := interop.Cluster(t, 1)
	s, err := replicated.Open(t.Context(), addrs[0], "together", replicated.WithName("go"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	cmd, in, line := dialogue(t, leadScript, addrs[0])

	var first replicated.Token
	if err := s.Lead(t.Context(), "mailer", func(_ context.Context, term replicated.Token) error {
		first = term
		if err := cmd.Start(); err != nil {
			return err
		}
		got := line()
		if got != fmt.Sprint("go ", term) {
			t.Errorf("while Go leads in term %d, Python says %q", term, got)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	second := line()
	leader, err := s.Leader(t.Context(), "mailer")
	if err != nil || leader.Name != "python" || fmt.Sprint(leader.Term) != second || leader.Term <= first {
		t.Errorf("Python leads in term %s after term %d, and Go finds %v, %v", second, first, leader, err)
	}
	if err := s.TryLead(t.Context(), "mailer", nothing); !errors.Is(err, replicated.ErrHeld) {
		t.Errorf("while Python leads, Go gets %v", err)
	}
	if err := errors.Join(in.Close(), cmd.Wait(), s.Lead(t.Context(), "mailer", nothing)); err != nil {
		t.Error(err)
	}
}
