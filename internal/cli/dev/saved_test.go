// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

func TestSavedSteps(t *testing.T) {
	for name, form := range testtext.Forms("kill c\n") {
		lines := make(chan string, 4)
		read(t.Context(), strings.NewReader(form), lines, &printer{})
		if len(lines) != 1 || <-lines != "kill c" {
			t.Errorf("%s: the step is not read", name)
		}
	}
}
