// SPDX-License-Identifier: Apache-2.0

package password

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"evensong/internal/server/password/descrypt"
)

const (
	// Cost is the bcrypt cost of new hashes, as in etcd.
	Cost = 10
	// MaxCost is the highest cost that a Checker accepts. Each step doubles the time, and bcrypt cannot be interrupted.
	MaxCost = 14
	// MaxBytes is the length of the longest password that bcrypt reads whole.
	MaxBytes = 72
)

// The errors for hashes and passwords that this package does not accept.
var (
	ErrCost    = errors.New("the cost of the bcrypt hash is too high")
	ErrTooLong = bcrypt.ErrPasswordTooLong
)

var bcryptForm = regexp.MustCompile(`^\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}$`)

// Validate returns an error unless a Checker can match passwords with hash.
func Validate(hash string) error {
	if !strings.HasPrefix(hash, "$") {
		return descrypt.Check(hash)
	}
	if !bcryptForm.MatchString(hash) {
		return errors.New("not a bcrypt hash, which has 60 characters and begins with $2a$, $2b$ or $2y$")
	}
	cost, err := bcrypt.Cost([]byte(hash))
	if err != nil {
		return err
	}
	if cost > MaxCost {
		return fmt.Errorf("%w: %d; use at most %d", ErrCost, cost, MaxCost)
	}
	return nil
}

// IsWeak reports whether hash comes from the traditional crypt(3), which reads only 8 bytes of a password.
func IsWeak(hash string) bool { return descrypt.Check(hash) == nil }

// New returns a new hash of a password. A daemon calls Checker.Hash instead.
func New(password string) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), Cost)
	return string(hash), err
}

// match reports whether hash belongs to password. An invalid hash matches nothing. A failure takes at least the time of
// Cost, so it does not reveal whether the user exists.
func match(hash, password string) bool {
	if Validate(hash) != nil {
		spend(Cost)
		return false
	}
	if IsWeak(hash) {
		ok := descrypt.Match(hash, []byte(password))
		if !ok {
			spend(Cost)
		}
		return ok
	}
	if bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil {
		return true
	}
	// The times of the costs from this hash's to Cost-1 add up to the missing time.
	for cost, _ := bcrypt.Cost([]byte(hash)); cost < Cost; cost++ {
		spend(cost)
	}
	return false
}

// spend takes as long as a check with this cost.
func spend(cost int) { _, _ = bcrypt.GenerateFromPassword(nil, cost) }
