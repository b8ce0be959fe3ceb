// SPDX-License-Identifier: Apache-2.0

package host

import (
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
)

// Submit gives the machine a call of the port for etcd's clients, without waiting. Calls keep their order. The loop
// runs ended when the call has ended, so ended must not block. It never runs if the host ends first, or its data fails.
func (h *Host) Submit(call *dataserver.Call, ended func()) {
	call.Owner = ended
	c := h.core
	h.mail.post(func() {
		c.m.(*node.Machine).HandleCall(c.now, call, &c.fx)
		c.perform()
	})
}
