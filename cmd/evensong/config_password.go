// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/shared/textfile"
)

// newConfigPasswordCommand prints a line for the password file.
func newConfigPasswordCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "password USER",
		Short: "Print a line for the password file",
		Long: `Print a line for AccessPasswordFile: USER and a bcrypt hash of the password.

At a terminal, the command asks for the password twice. Otherwise it reads one line from standard input.

Exit status: 0 success, 2 wrong usage, or a user or password that clients cannot send.`,
		Example:           `  evensong config password alice >> /etc/spread.access_pword`,
		Args:              arguments(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			secret, err := readPassword(cmd.InOrStdin(), cmd.ErrOrStderr())
			if err != nil {
				return cli.Exit(cli.ExitUsage, err)
			}
			line, err := config.PasswordLine(args[0], secret)
			if err != nil {
				return cli.Exit(cli.ExitUsage, err)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), line)
			return err
		},
	}
}

// readPassword reads a password from a terminal without echo, or from another input up to its end.
func readPassword(in io.Reader, prompts io.Writer) (string, error) {
	file, isFile := in.(*os.File)
	if !isFile || !term.IsTerminal(int(file.Fd())) {
		text, err := io.ReadAll(io.LimitReader(textfile.NewReader(in), 4096))
		if err == nil && !utf8.Valid(text) {
			fmt.Fprintf(prompts, "warning: the password is not UTF-8, so clients must send the same bytes; "+
				"otherwise %s\n", textfile.SaveAsUTF8)
		}
		password := strings.TrimRight(string(text), "\r\n")
		if strings.TrimSpace(password) != password { // as after the echo of Windows
			fmt.Fprintln(prompts, "warning: the password begins or ends with a space, which clients must send, too")
		}
		return password, err
	}
	var typed [2]string
	for i, prompt := range []string{"Password: ", "Repeat it: "} {
		fmt.Fprint(prompts, prompt)
		text, err := term.ReadPassword(int(file.Fd()))
		fmt.Fprintln(prompts)
		if err != nil {
			return "", err
		}
		typed[i] = string(text)
	}
	if typed[0] != typed[1] {
		return "", errors.New("the two passwords differ")
	}
	return typed[0], nil
}
