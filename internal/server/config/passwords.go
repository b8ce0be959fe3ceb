// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"evensong/internal/proto/frame"
	"evensong/internal/server/password"
	"evensong/internal/shared/textfile"
)

// passwords are the users of the method PWORD and their hashes.
type passwords map[string]string

const passwordHint = `write user:hash; "evensong config password USER" prints such a line`

// PasswordLine returns the line of the password file for a user, with a new hash.
func PasswordLine(user, secret string) (string, error) {
	isSyntax := func(c rune) bool { return c == ':' || c == '#' || unicode.IsSpace(c) || unicode.IsControl(c) }
	if user == "" || len(user) > frame.LongUserBytes || strings.ContainsFunc(user, isSyntax) {
		return "", fmt.Errorf("user %q: use 1 to %d bytes without blanks, colons and #", user, frame.LongUserBytes)
	}
	if secret == "" || len(secret) > password.MaxBytes || strings.ContainsAny(secret, "\x00\n") {
		return "", fmt.Errorf("the password must be one line of 1 to %d bytes", password.MaxBytes)
	}
	hash, err := password.New(secret)
	return user + ":" + hash, err
}

// passwordsReader collects the users and the problems of a password file.
type passwordsReader struct {
	accessReader
	users passwords
	lines map[string]int // by user
	weak  []string       // users with a hash of the traditional crypt(3)
}

// parsePasswords reads a file for the method PWORD: user:hash on each line.
func parsePasswords(file string, data []byte) (passwords, Problems) {
	r := &passwordsReader{accessReader: accessReader{file: file}, users: passwords{}, lines: map[string]int{}}
	r.each(data, r.entry)
	if len(r.users) == 0 && r.problems.Errors() == 0 {
		r.line = max(r.line, 1)
		r.report(Warning, 1, passwordHint, "the file lists no user, so the method PWORD refuses every client")
	}
	if len(r.weak) > 0 {
		r.line = r.lines[r.weak[0]]
		r.report(Warning, 1, `replace the line with the output of "evensong config password USER"`,
			"user %s has an old crypt hash, so only 8 characters of the password count%s",
			shown(r.weak[0]), alsoIn(len(r.weak)-1))
	}
	return r.users, r.problems.sorted()
}

// entry reads one line.
func (r *passwordsReader) entry(text string, col int) {
	user, hash, ok := strings.Cut(text, ":")
	switch {
	case !ok:
		r.report(Error, col, passwordHint, "the line has no colon between user and hash")
		return
	case user == "" || len(user) > frame.LongUserBytes:
		r.report(Error, col, "shorten the name; clients cannot send a longer one",
			"the user name has %d bytes; use 1 to %d", len(user), frame.LongUserBytes)
		return
	case r.lines[user] > 0:
		r.report(Error, col, "remove one of the two lines", "user %s is already on line %d", shown(user), r.lines[user])
		return
	}
	r.lines[user] = r.line
	err := password.Validate(hash)
	if err != nil {
		hint := passwordHint
		switch {
		case errors.Is(err, password.ErrCost):
			hint = "each login would take seconds; " + hint
		case strings.Trim(hash, "*!x") == "":
			hint = "remove the line to refuse this user"
		}
		r.report(Error, col+utf8.RuneCountInString(user)+1, hint, "user %s: %v", shown(user), err)
		return
	}
	r.users[user] = hash
	if textfile.IsForeignComment(user) {
		severity := Error
		if password.IsWeak(hash) { // the file may be Spread's, which accepts the line
			severity = Warning
		}
		r.report(severity, col, commentHint, "%s, so the line admits the user %s", textfile.OnlyHash, shown(user))
	}
	if !utf8.ValidString(user) {
		r.report(Warning, col, textfile.SaveAsUTF8, "user %s is not UTF-8", shown(user))
	}
	if password.IsWeak(hash) {
		r.weak = append(r.weak, user)
	}
}
