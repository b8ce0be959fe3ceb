// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
)

// PanicError is a panic in the code of a user. Its text names the place and the value.
type PanicError struct {
	text  string
	Stack string // of the goroutine that panicked
}

func (e *PanicError) Error() string { return e.text }

// Panicked describes a panic as a [PanicError]. A deferred function calls it.
func Panicked(v any) error {
	pcs := make([]uintptr, 32)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	for {
		f, more := frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") || !more {
			text := fmt.Sprintf("panic at %s:%d: %v", filepath.Base(f.File), f.Line, v)
			return &PanicError{text: text, Stack: string(debug.Stack())}
		}
	}
}
