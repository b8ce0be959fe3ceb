// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"errors"
	"fmt"

	"evensong/internal/proto/data"
	"evensong/internal/proto/shares"
	"evensong/internal/server/config"
	"evensong/internal/server/goruntime"
)

const (
	// EtcdRequestFactor counts the copies of a gRPC request in memory: as received, decoded, and as an update.
	EtcdRequestFactor = 3
	// EtcdOpBytes is the memory for a comparison or an operation: decoded, converted, and with its result.
	EtcdOpBytes = 768
)

// EtcdLimits are the limits for the requests at one port. They do not affect how daemons apply an update.
type EtcdLimits struct {
	WriteBytes int // of a request that writes
	Ops        int // in each list of a transaction. The longest list of a parent counts against a nested one
}

// DefaultEtcdLimits are the limits without settings.
var DefaultEtcdLimits = EtcdLimits{WriteBytes: config.DefaultEtcdRequestBytes, Ops: config.DefaultEtcdTxnOps}

func etcdLimits(c *config.Config) EtcdLimits {
	return EtcdLimits{
		WriteBytes: cmp.Or(int(c.Etcd.RequestBytes), DefaultEtcdLimits.WriteBytes),
		Ops:        cmp.Or(c.Etcd.TxnOps, DefaultEtcdLimits.Ops),
	}
}

// MessageBytes bounds any message in gRPC. It exceeds WriteBytes, so that a large write gets etcd's error.
func (l EtcdLimits) MessageBytes() int { return l.WriteBytes + 512<<10 }

// BodyBytes bounds the body of a request or stream in JSON. It has room for the longest write in base64.
func (l EtcdLimits) BodyBytes() int { return l.MessageBytes() / 2 * 3 }

// AllOps bounds all lists of a request together.
func (l EtcdLimits) AllOps() int { return max(3*l.Ops, data.UsualTxnItems) }

// Limits returns the limits that are in force.
func (p *EtcdPort) Limits() EtcdLimits { return *p.limits.Load() }

// checkEtcdLimits returns an error if the largest request does not fit into the share of the memory for requests. The
// defaults always fit.
func checkEtcdLimits(c *config.Config, memory goruntime.Memory) error {
	if c.Etcd.Listen == "" || !shares.IsKnown(memory.Bytes) {
		return nil
	}
	l := etcdLimits(c)
	var problems []error
	for _, x := range []struct {
		setting      string
		value, bytes int
	}{
		{"EtcdMaxRequestBytes", l.WriteBytes, EtcdRequestFactor * l.MessageBytes()},
		{"EtcdMaxTxnOps", l.Ops, EtcdOpBytes * l.AllOps()},
	} {
		if x.bytes > shares.Requests.Int(memory.Bytes) {
			needs := shares.Requests.Needs(int64(x.bytes))
			problems = append(problems, fmt.Errorf("%s = %d needs %d MiB of memory, but %s is %d MiB; "+
				"lower the setting, or give the daemon more memory",
				x.setting, x.value, (needs-1)>>20+1, memory.By, memory.Bytes>>20))
		}
	}
	return errors.Join(problems...)
}
