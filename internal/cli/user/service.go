// SPDX-License-Identifier: Apache-2.0

package user

import (
	"fmt"
	"slices"
	"strings"

	"evensong/client"
)

// ServiceNames are the levels that ParseService knows, from the weakest to the strongest.
var ServiceNames = []string{"unreliable", "reliable", "fifo", "causal", "agreed", "safe"}

var services = []client.Service{client.Unreliable, client.Reliable, client.FIFO, client.Causal, client.Agreed, client.Safe}

// ParseService returns the level with a name, in upper or lower case. A prefix is enough, because all names begin with
// different letters.
func ParseService(name string) (client.Service, error) {
	i := slices.IndexFunc(ServiceNames, func(n string) bool { return strings.HasPrefix(n, strings.ToLower(name)) })
	if i < 0 || name == "" {
		return 0, fmt.Errorf("unknown service %q; use %s", name, strings.Join(ServiceNames, ", "))
	}
	return services[i], nil
}
