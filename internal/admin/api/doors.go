// SPDX-License-Identifier: Apache-2.0

package api

// A Door is a way by which clients without credentials reach etcd's keys, although a port demands credentials.
type Door struct {
	Text string `json:"text"`
	Next string `json:"next"` // how to close the door
	// PassesRoles says that the door stays open while etcd's authentication is enabled.
	PassesRoles bool `json:"passes_roles,omitempty"`
	// SparesKeys says that it leads only to groups and other spaces.
	SparesKeys bool `json:"spares_keys,omitempty"`
}
