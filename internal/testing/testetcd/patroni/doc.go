// SPDX-License-Identifier: Apache-2.0

// Package patroni tests Patroni and PostgreSQL on daemons.
package patroni
