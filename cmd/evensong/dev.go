// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/dev"
	"evensong/internal/server/host"
)

// pauseVariable sets the time between two lines of the demo's conversation. Only tests need it, so it is not a flag.
const pauseVariable = "EVENSONG_DEV_PAUSE"

// newDevCommand is "evensong dev".
func newDevCommand() *cobra.Command {
	var o dev.Options
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run three daemons in one process, to try Evensong",
		Long: `Run three daemons in one process, on loopback, with replicated data and a group chat that you can join.

On a terminal, keys kill, pause, start and isolate daemons, and the demo shows what each side then sees. In a pipe,
lines such as "kill c" do the same. Each step waits for the one before.

The daemons serve clients on ports 4803, 4804 and 4805, and on sockets such as /tmp/4803. For etcd's clients, they
have the ports 2379, 2380 and 2381. If another program uses a port, the daemon takes a free one, and prints it. The data
is in a temporary directory, and is deleted when the demo exits.`,
		Example: "  evensong dev\n  evensong dev --for 10s\n  evensong join -u dan -s 4803,4804,4805 demo    # in another terminal\n" +
			"  (sleep 5; echo kill c; sleep 5; echo start c) | evensong dev --for 20s",
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("port") && (o.Port < 1 || o.Port > 65535) {
				return usage(fmt.Errorf("--port %d: use 1 to 65535", o.Port))
			}
			if text := os.Getenv(pauseVariable); text != "" {
				var err error
				if o.Pause, err = time.ParseDuration(text); err != nil || o.Pause <= 0 {
					return usage(fmt.Errorf("%s=%s: use a positive duration, such as 2s", pauseVariable, text))
				}
			}
			ctx, stop := interruptible(cmd)
			defer stop()
			surviveClosedPipes()                    // "evensong dev | head" ends in order, too, and removes its sockets
			o.RuntimeDir = os.Getenv(envRuntimeDir) // the directory of the commands
			o.Color = colorful(cmd.OutOrStdout())
			if exe, err := os.Executable(); err == nil {
				o.Program = calledAs(exe, os.Args[0])
			}
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			s := openSteps(cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr(), cancel)
			if o.In = s.in; s.console != nil {
				defer s.console.Close()
				o.Screen = s.console
				closed, stop := hangups() // a closed terminal is an orderly end
				defer stop()
				go func() {
					select {
					case <-closed:
						cancel()
					case <-ctx.Done():
					}
				}()
			}
			o.Log = slog.New(slog.NewTextHandler(s.errOut, &slog.HandlerOptions{Level: slog.LevelWarn}))
			err := dev.Run(ctx, o, s.out)
			switch {
			case errors.Is(err, host.ErrBind) && o.Port != 0:
				return cli.Exit(cli.ExitBind, fmt.Errorf("%w\nchoose another port with --port; without --port, the daemon takes a free one", err))
			case errors.Is(err, host.ErrBind):
				return cli.Exit(cli.ExitBind, err)
			}
			return err
		},
	}
	cmd.Flags().DurationVar(&o.For, "for", 0, "stop after this `DURATION` (default: run until Ctrl-C)")
	cmd.Flags().IntVar(&o.Port, "port", 0, "TCP `PORT` of the first daemon (default: 4803, or a free port if 4803 is taken)")
	useCustomBounds(cmd, "port")
	return cmd
}

// calledAs returns the user's way to call other commands of this executable, which was called as typed. "go run" puts
// it where the user cannot call it again.
func calledAs(exe, typed string) string {
	switch {
	case strings.Contains(filepath.ToSlash(exe), "/go-build"):
		return "go run ./cmd/evensong"
	case strings.Contains(filepath.ToSlash(typed), "/"): // such as ./evensong, which is not in PATH
		return typed
	}
	return "evensong"
}
