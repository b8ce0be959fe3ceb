// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package secret

import "io/fs"

func checkMode(string, fs.FileInfo) error { return nil }

func howToOpen(string) string { return "" }
