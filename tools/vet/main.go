// SPDX-License-Identifier: Apache-2.0

// Vet runs the analyzers of go vet, but reads all dependencies as source. For another system than the present one that
// is much faster: go vet first compiles them. GOOS and GOARCH choose the system.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
