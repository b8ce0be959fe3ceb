// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
)

var shells = []string{"bash", "zsh", "fish", "powershell"}

// newCompletionCommand is "evensong completion".
func newCompletionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Print the completion script for a shell",
		Long: `Print the completion script for bash, zsh, fish or powershell. It completes commands, flags, and names of running daemons
and groups.

To use it:
  bash  source <(evensong completion bash)
  zsh   evensong completion zsh > "${fpath[1]}/_evensong"
  fish  evensong completion fish > ~/.config/fish/completions/evensong.fish
  pwsh  evensong completion powershell | Out-String | Invoke-Expression`,
		Example:   "  evensong completion bash",
		Args:      arguments(1, 1),
		ValidArgs: shells,
		RunE: func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return usage(fmt.Errorf("unknown shell %q; use bash, zsh, fish or powershell", args[0]))
		},
	}
}

// harmless returns the names that a shell and a terminal show as text. Every client can choose names, and shells insert
// the common beginning of several names without quotes.
func harmless(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return strings.ContainsFunc(name, func(r rune) bool {
			return !unicode.IsPrint(r) || strings.ContainsRune("$`\\;&|<>()", r)
		})
	})
}

// completeNoFiles keeps shells from offering file names as the values of flags.
func completeNoFiles(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.NoFileCompletions) // fails only for a flag that does not exist
	}
}

// completeWords lets shells offer only some words as the values of a flag.
func completeWords(cmd *cobra.Command, flag string, words ...string) {
	_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
}
