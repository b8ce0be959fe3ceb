// SPDX-License-Identifier: Apache-2.0

package user

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// A command that prints events asks whether its daemon is primary.
func TestWatchAsksForPrimary(t *testing.T) {
	ln := testport.Listen(t)
	hellos := make(chan string, 1)
	go func() {
		defer close(hellos)
		const reason = "quota"
		c, err := ln.Accept()
		if err != nil {
			return
		}
		_ = c.SetDeadline(testwait.Deadline())
		head := make([]byte, 8)
		if _, err := io.ReadFull(c, head); err != nil {
			return
		}
		body := make([]byte, binary.LittleEndian.Uint32(head[4:]))
		if _, err := io.ReadFull(c, body); err != nil {
			return
		}
		hellos <- string(body)
		said := "\xf9\x00" + string(rune(len(reason))) + reason + "no" // CLOSE, evensong-protocol 2.5
		_, _ = c.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(said))), "\x42\x00\x00\x00"+said...))
		c.Close()
	}()
	_, err := watch(t.Context(), &cli.Options{Address: "evensong://" + ln.Addr().String()})
	if err == nil || !strings.Contains(err.Error(), "no") {
		t.Errorf("error %v", err)
	}
	if hello := <-hellos; !strings.Contains(hello, "\x07primary") || !strings.Contains(hello, "\x07receipt") {
		t.Errorf("hello %q", hello)
	}
}
