// SPDX-License-Identifier: Apache-2.0

package config

// Etcd has the settings of the port for etcd's clients.
type Etcd struct {
	Listen    string // empty: there is no port
	Advertise string // URL
	Reads     string // empty means EtcdByMajority
}

// Values of Etcd.Reads.
const (
	EtcdByMajority = "majority"
	EtcdByLease    = "lease"
)

func checkEtcdAddress(string) error { return nil }
