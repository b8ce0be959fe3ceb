// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/hex"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// TestExamplesOfThePage reads the messages that docs/wire/client-protocol.md shows as bytes: hexadecimal digits,
// "text", 00×N.
func TestExamplesOfThePage(t *testing.T) {
	page := testtext.ReadFile(t, "../../../docs/wire/client-protocol.md")
	token := regexp.MustCompile(`"([^"]*)"|00×(\d+)|([0-9a-f]+)`)
	views, messages := 0, 0
	for _, m := range regexp.MustCompile("(?s)```text\n([0-9a-f]{8} .*?)```").FindAllSubmatch(page, -1) {
		var b []byte
		for line := range strings.Lines(string(m[1])) {
			bytes, _, _ := strings.Cut(line, "   ") // a comment follows
			for _, x := range token.FindAllStringSubmatch(bytes, -1) {
				n, _ := strconv.Atoi(x[2])
				digits, err := hex.DecodeString(x[3])
				if err != nil {
					t.Fatalf("%s: %v", line, err)
				}
				b = append(append(append(b, x[1]...), make([]byte, n)...), digits...)
			}
		}
		r, n, fault := ParseReceived(b)
		if fault != FaultNone || n != len(b) {
			t.Errorf("%s%d of %d bytes are a message: %v", m[1], n, len(b), fault)
			continue
		}
		messages++
		if r.Type.Kind() == KindView {
			views++
			if v, mine, err := ParseView(&r); err != nil || mine != 1 || len(v.Members) != 2 {
				t.Errorf("%sview %+v, own set %d, %v", m[1], v, mine, err)
			}
		}
	}
	if messages != 3 || views != 1 {
		t.Errorf("the page has %d messages, %d of them views; want 3 and 1", messages, views)
	}
}
