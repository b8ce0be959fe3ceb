// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/packet"
	"evensong/internal/shared/version"
)

// versionInfo is the output of "evensong version".
type versionInfo struct {
	Version        string `json:"version"`
	Revision       string `json:"revision,omitempty"`
	Modified       bool   `json:"modified,omitempty"`
	Go             string `json:"go"`
	System         string `json:"system"`
	ClientProtocol string `json:"client_protocol"`
	DaemonProtocol int    `json:"daemon_protocol"`
}

func thisVersion() versionInfo {
	b := version.This()
	return versionInfo{
		Version: b.Version, Revision: b.Revision, Modified: b.Modified,
		Go: runtime.Version(), System: runtime.GOOS + "/" + runtime.GOARCH,
		ClientProtocol: frame.Ours.String(), DaemonProtocol: packet.Version,
	}
}

// newVersionCommand is "evensong version".
func newVersionCommand() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Show the version of the program and of its protocols",
		Example: "  evensong version\n  evensong version -o json",
		Args:    arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := thisVersion()
			if output == "json" {
				return cli.WriteJSON(cmd.OutOrStdout(), v)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "evensong %s", v.Version)
			if v.Revision != "" {
				fmt.Fprintf(cmd.OutOrStdout(), " (%s)", v.Revision)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "\n%s, %s; client protocol %s, daemon protocol %d\n", v.Go, v.System, v.ClientProtocol, v.DaemonProtocol)
			return nil
		},
	}
	bindOutput(cmd, &output)
	return cmd
}
