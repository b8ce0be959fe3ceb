// SPDX-License-Identifier: Apache-2.0

package kubestorage

import (
	"testing"

	"evensong/internal/testing/testetcd/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }
