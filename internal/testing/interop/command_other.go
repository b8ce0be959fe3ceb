// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package interop

import "os/exec"

func confine(*exec.Cmd) {}
