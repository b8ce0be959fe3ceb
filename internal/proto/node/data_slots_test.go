// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
)

// secretOf returns the last secret that a client has got since the previous call.
func (c *cluster) secretOf(k *nativeConn) (secret slots.Secret) {
	c.t.Helper()
	fault := frame.NativeFaultType
	for _, b := range c.bodies(k) {
		if b.t == frame.NativeSecret {
			secret, fault = frame.ParseNativeSecret(b.b)
		}
	}
	if fault != frame.NativeFine {
		c.t.Fatal("the client has got no SECRET")
	}
	return secret
}

func (c *cluster) askSecret(k *nativeConn, space string) slots.Secret {
	c.t.Helper()
	c.send(k.testConn, frame.AppendNativeSlots(nil, space))
	return c.secretOf(k)
}

// Only the readers of a space know its secret, also after a change of the rules.
func TestSecretNeedsRight(t *testing.T) {
	c := dataCluster(t, "a")
	x, y := c.dialData(0, "x"), c.dialData(0, "y")
	shop, mail := c.askSecret(x, "shop"), c.askSecret(y, "mail")
	if shop == (slots.Secret{}) || mail == (slots.Secret{}) {
		t.Fatalf("the secrets are %v and %v", shop, mail)
	}
	c.setAccess(0, &access.Rules{List: []access.Rule{
		{Allow: true, Points: access.PointsOf(access.Read), Space: []access.Pattern{"mail"}},
	}})
	if got := c.secretOf(x); got != (slots.Secret{}) || c.askSecret(x, "shop") != got {
		t.Error("a client without the right has a secret")
	}
	if got := c.secretOf(y); got == mail || got == (slots.Secret{}) {
		t.Errorf("the other client must get a new secret, and has %v", got)
	}
	c.send(y.testConn, frame.AppendNativeSlots(nil, "shop"))
	if !y.closed {
		t.Error("a session can ask for a second space")
	}
}

// A daemon keeps the slots only while it has a reader and a lease, and while no operation can evict another client.
func TestSlotsInUse(t *testing.T) {
	c := dataCluster(t, "a", "b")
	n := c.nodes[0]
	x, y := c.dialData(0, "x"), c.dialData(0, "y")
	want := func(when string, isInUse bool) {
		t.Helper()
		c.send(y.testConn, frame.AppendNativeLatest(nil, 1, false))
		c.Pass(10 * time.Millisecond)
		if got := n.fx.Slots.Floor != 0; got != isInUse {
			t.Errorf("DATA-10: %s, the slots are in use: %t", when, got)
		}
	}
	want("without a reader", false)
	c.askSecret(x, "shop")
	want("with a reader", true)

	c.Pass(time.Second)
	c.send(x.testConn, frame.AppendNativeMore(nil, 1))
	if n.fx.Slots.Floor != 0 {
		t.Error("the slots are in use without a lease")
	}

	c.update(update.AppendRegister(nil, 77))
	o := update.Operation{Client: c.registration(77), Number: 1, Space: "shop", Object: "m"}
	c.update(o.AppendPut(nil, "k", nil))
	want("with one open answer", true)
	c.lags = true
	n.m.data.progress.Answers += data.MaxAnswers - 1
	want("with a full table of answers", true)
	o.Number++
	c.update(o.AppendPut(nil, "k", nil))
	want("with a further operation", false)
	c.lags = false
	n.apply()
	c.after(0)
	want("with few answers again", true)

	c.hangUp(x.testConn)
	want("after the last reader", false)
}
