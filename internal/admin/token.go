// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"evensong/internal/shared/secret"
	"evensong/internal/shared/textfile"
)

// Bounds of a token file.
const (
	minToken  = 16 // characters: generated tokens are longer, and shorter invented ones can be guessed
	maxToken  = 512
	maxTokens = 100
)

// Tokens are the secrets that admit clients over TCP, each with the name of its holder. Do not modify them after
// ReadTokens.
type Tokens struct {
	names  []string
	hashes [][sha256.Size]byte
	rights []rights
}

// rights are the rights of a token.
type rights struct {
	operate      bool     // all except replicated data
	read, change []string // patterns for the spaces of replicated data
}

// everything are the rights of the daemon's user and root.
var everything = rights{operate: true, read: []string{"*"}, change: []string{"*"}}

// parseRights reads the words after a token: operate, read=SPACE,... and change=SPACE,... A token without them has only
// the right to operate the daemon.
func parseRights(words []string) (r rights, ok bool) {
	r.operate = len(words) == 0
	for _, w := range words {
		key, list, _ := strings.Cut(w, "=")
		spaces := strings.Split(list, ",")
		for _, s := range spaces {
			if _, err := path.Match(s, ""); err != nil || s == "" && key != "operate" {
				return r, false
			}
		}
		switch {
		case w == "operate":
			r.operate = true
		case key == "read":
			r.read = append(r.read, spaces...)
		case key == "change":
			r.change = append(r.change, spaces...)
		default:
			return r, false
		}
	}
	return r, true
}

// fits reports whether one of the patterns fits a space.
func fits(patterns []string, space string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, _ := path.Match(p, space)
		return ok
	})
}

// Forms of the words in a token file.
var (
	spaceRight = regexp.MustCompile(`(?i)^(read|change)=`)
	likeRight  = regexp.MustCompile(`^(operate$|[A-Za-z]+[=:][^=])`) // also a misspelled one, but no padding of base64
	hexDigits  = regexp.MustCompile(`^[0-9A-Fa-f]+$`)
)

// fieldsOf splits a line of a token file: a token, or a name, a token and its rights. # begins a comment. It refuses
// words in the wrong places: a text that is easy to guess would become a token, and the log would show the real one.
func fieldsOf(line string) (name, token string, rights []string, err error) {
	line, _, _ = strings.Cut(line, "#")
	f := strings.Fields(line)
	isComment := func(word string) bool { return textfile.IsForeignComment(word+" ") || strings.Contains(word, ";") }
	if slices.ContainsFunc(f, isComment) {
		return "", "", nil, ErrCommentedToken
	}
	switch len(f) {
	case 0:
		return "", "", nil, nil
	case 1:
		name, token = "admin", f[0]
	default:
		name, token, rights = f[0], f[1], f[2:]
	}
	tokenFirst := len(name) >= minToken &&
		(likeRight.MatchString(token) || hexDigits.MatchString(name) && !hexDigits.MatchString(token))
	if tokenFirst || spaceRight.MatchString(name) || spaceRight.MatchString(token) {
		return "", "", nil, errors.New("write the name first, then the token, then its rights: shop TOKEN read=orders")
	}
	if strings.ContainsFunc(token, isNotInToken) {
		return "", "", nil, errors.New("a token has only printable ASCII. Create one with: openssl rand -hex 32")
	}
	return name, token, rights, nil
}

func isNotInToken(r rune) bool { return r <= ' ' || r > '~' || r == '#' }

// oneToken returns a set of one token, which has all rights.
func oneToken(token string) (*Tokens, error) {
	if len(token) < minToken || len(token) > maxToken || strings.ContainsFunc(token, isNotInToken) {
		return nil, fmt.Errorf("a token needs %d to %d characters of printable ASCII, without spaces, line ends and #. "+
			"Create one with: openssl rand -hex 32", minToken, maxToken)
	}
	hash := sha256.Sum256([]byte(token))
	return &Tokens{names: []string{"admin"}, hashes: [][sha256.Size]byte{hash}, rights: []rights{everything}}, nil
}

// ReadTokens reads a token file. Each line has a token. Before it may stand its holder's name ("admin" if missing), and
// after it its rights (operate if missing). # begins a comment. Package secret says which modes the file may have.
func ReadTokens(path string) (*Tokens, error) {
	lines, err := readLines(path)
	if err != nil {
		return nil, err
	}
	t := &Tokens{}
	for i, line := range lines {
		err = t.add(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
	}
	if len(t.names) == 0 {
		return nil, fmt.Errorf("%s: the file has no token; create one with: openssl rand -hex 32", path)
	}
	return t, nil
}

// ErrCommentedToken refuses a token file whose author has probably meant to revoke a token.
var ErrCommentedToken = errors.New(textfile.OnlyHash + "; no word may have a ; or begin like a comment, as with //")

// readLines returns the lines of a token file.
func readLines(path string) ([]string, error) {
	data, err := secret.Read(path)
	if err != nil {
		return nil, err
	}
	text, line, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s:%d: %w", path, line, err)
	}
	return strings.Split(string(text), "\n"), nil
}

// add adds the token of a line, if it has one.
func (t *Tokens) add(line string) error {
	name, token, words, err := fieldsOf(line)
	if err != nil || token == "" {
		return err
	}
	rights, ok := parseRights(words)
	switch {
	case !ok:
		return errors.New("expected a token, or a name, a token, " +
			"and rights such as operate, read=SPACE or change=SPACE")
	case len(token) < minToken || len(token) > maxToken || len(name) > 64:
		return fmt.Errorf("a token needs %d to %d characters, and its name can have at most 64. "+
			"Create one with: openssl rand -hex 32", minToken, maxToken)
	case len(t.names) == maxTokens:
		return fmt.Errorf("more than %d tokens", maxTokens)
	}
	t.names = append(t.names, name)
	t.hashes = append(t.hashes, sha256.Sum256([]byte(token)))
	t.rights = append(t.rights, rights)
	return nil
}

// FirstToken returns the first token of a token file, for a client.
func FirstToken(path string) (string, error) {
	lines, err := readLines(path)
	if err != nil {
		return "", err
	}
	for i, line := range lines {
		_, token, _, err := fieldsOf(line)
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		if token != "" {
			return token, nil
		}
	}
	return "", fmt.Errorf("%s: the file has no token", path)
}

// holder returns the name and the rights of the token's holder; empty: the token is unknown. It takes the same time for
// all wrong tokens.
func (t *Tokens) holder(token string) (name string, r rights) {
	if t == nil || len(token) > maxToken {
		return "", r
	}
	hash := sha256.Sum256([]byte(token))
	for i := range t.hashes {
		if subtle.ConstantTimeCompare(hash[:], t.hashes[i][:]) == 1 {
			name, r = t.names[i], t.rights[i]
		}
	}
	return name, r
}
