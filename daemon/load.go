// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"

	"evensong/internal/server/config"
	"evensong/internal/server/setup"
)

// file is a configuration file that Load has read.
type file struct {
	config config.Config
	reread func() (config.Config, error)
}

// Load reads a configuration file for "evensong serve". [Start] then runs the daemon that the file describes. It has
// the same listeners for clients and the same socket for operators as with "evensong serve".
//
// In the result, you may set the fields for which the file has no settings: Name, Bind, Listen, Unix, MaxSessions,
// SessionBytes, StateDir, MaxProcs, Logger and Streams. Set Name if this machine has several daemons of the file. By
// default, Start finds the daemon by the host name and the addresses of the machine. If that depends on DNS, Start
// waits for an answer that fits.
//
// The settings of the file for the log and for the user of the process have no effect. Environment variables have none
// either.
//
// The error is [ErrConfig], and lists all mistakes in the file. If the file does not exist, it is also fs.ErrNotExist.
func Load(path string) (Config, error) {
	if path == "" {
		return Config{}, fmt.Errorf("%w: the path of the file is empty", ErrConfig)
	}
	noVariables := func(string) (string, bool) { return "", false }
	c, err := config.Read(path, nil, noVariables, os.Hostname)
	if err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return Config{file: &file{c, c.Rereader(nil, noVariables, os.Hostname)}}, nil
}

// located returns the configuration of the file with the settings of cfg, and the index of this daemon.
func (cfg *Config) located(ctx context.Context) (*config.Config, int, error) {
	rest := *cfg
	rest.Name, rest.Bind, rest.Listen, rest.Unix, rest.StateDir = "", Config{}.Bind, nil, nil, ""
	rest.MaxSessions, rest.SessionBytes, rest.MaxProcs, rest.Logger, rest.file = 0, 0, 0, nil, nil
	rest.Streams = nil
	if !reflect.DeepEqual(rest, Config{}) {
		return nil, 0, errors.New("a field is set that belongs in the configuration file; see Load")
	}
	c := cfg.file.config
	cfg.local(&c)
	if err := cfg.peering(&c); err != nil {
		return nil, 0, err
	}
	c, self, err := setup.Locate(ctx, c, cfg.logger())
	return &c, self.Index, err
}

// reread reads the file again.
func (cfg *Config) reread() (config.Config, error) {
	c, err := cfg.file.reread()
	cfg.local(&c)
	return c, errors.Join(err, cfg.peering(&c))
}
