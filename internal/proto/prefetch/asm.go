// SPDX-License-Identifier: Apache-2.0

//go:build amd64 || arm64

package prefetch

// Read asks for b, which will be read.
func Read(b []byte) {
	if len(b) > 0 {
		read(&b[0], len(b))
	}
}

// read prefetches the cache lines that begin at p, and 64 bytes further, up to n bytes after p.
//
//go:noescape
func read(p *byte, n int)
