// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// An export has the same meaning and checksum in each encoding.
func TestSavedExports(t *testing.T) {
	testlong.Test(t, "large data")
	from := filled(t)
	for name, form := range testtext.Forms(from.file("main")) {
		to := newCluster(t)
		err := Import(t.Context(), to, strings.NewReader(form), ImportOptions{File: "FILE"}, io.Discard)
		if err != nil || to.export("main") != from.export("main") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBlankLinesInExport(t *testing.T) {
	file := `{"format":"evensong data 1","space":"main"}` + "\n" + `{"map":"m","key":"k","value":1}` + "\n"
	file += fmt.Sprintf(`{"entries":1,"sha256":"%x"}`+"\n", sha256.Sum256([]byte(file)))
	file = "\n" + strings.Replace(file, "\n", "\n \r\n", 1)
	for rest, isValid := range map[string]bool{"\n": true, "\r\n \n\t": true, "\n{}\n": false} {
		_, err := read(t, strings.NewReader(file+rest), false)
		if (err == nil) != isValid {
			t.Errorf("%q: %v", rest, err)
		}
	}
}
