// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
)

// Paths are the paths from one daemon to all others.
type Paths struct {
	Paths []ping.Path `json:"paths"` // in the order of the file
}

// paths measures the paths, which takes about two seconds.
func (s *Server) paths(ctx context.Context) (Paths, error) {
	if s.cfg.Measure == nil {
		return Paths{}, &api.Error{Code: api.CodeNotFound, Text: "this daemon does not measure paths"}
	}
	p, err := s.cfg.Measure(ctx)
	return Paths{append([]ping.Path{}, p...)}, err
}
