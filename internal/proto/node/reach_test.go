// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// cutLinks cuts links such as "ac", which is the one from a to c.
func (c *cluster) cutLinks(links string) {
	c.Cut = func(from, to int) bool {
		return strings.Contains(links, string([]byte{byte('a' + from), byte('a' + to)}))
	}
}

// statusTexts lets time pass, and returns the texts that the programs of a daemon have got in that time.
func (c *cluster) statusTexts(node int, d time.Duration) (texts []string) {
	for range d / (5 * time.Millisecond) {
		c.Pass(5 * time.Millisecond)
		texts = append(texts, c.nodes[node].m.data.status.Text)
	}
	return slices.Compact(texts)
}

// The status of daemon a names the cut links. It offers a recovery only while all missing voters are silent.
func TestStatusNamesCutLinks(t *testing.T) {
	for _, row := range []struct {
		name, daemons, stopped, cuts string
		want                         []string
	}{
		{"outside a majority", "a b c d e", "e", "ac ca ad da", []string{
			"a quorum works without this daemon: packets do not pass " +
				"between a and c, nor between a and d.",
			"Use another daemon (b, c, d)"}},
		{"one direction", "a b c", "", "ab ac", []string{
			"pass from a to b, nor from a to c. Use another daemon (b, c)"}},
		{"no majority", "a b c d", "", "ac ca bd db", []string{
			"too few of the voters are connected, although", "between a and c, nor between b and d; check"}},
		{"a mix", "a b c", "c", "ab", []string{
			"hears of b: packets do not pass from a to b;", "nothing of c, and cannot tell"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := dataCluster(t, strings.Fields(row.daemons)...)
			for _, name := range row.stopped {
				c.Hosts[name-'a'] = nil
			}
			c.Pass(2 * time.Second)
			c.cutLinks(row.cuts)
			texts := c.statusTexts(0, 6*time.Second)
			for _, text := range texts {
				if strings.Contains(text, "recover") {
					t.Errorf("on the way: %q", text)
				}
			}
			for _, want := range row.want {
				if last := texts[len(texts)-1]; !strings.Contains(last, want) {
					t.Errorf("%q lacks %q", last, want)
				}
			}
			c.cutLinks("ba ca da ea")
			texts = c.statusTexts(0, 4*time.Second)
			if last := texts[len(texts)-1]; !strings.Contains(last, "stopped or cut off; start b, c") {
				t.Errorf("all are silent: %q", last)
			}
		})
	}
}

// After a change of the other ring, its members hear no foreign daemon for a moment. That is no cut.
// Neither is the silence of a crashed daemon whose row is still fresh.
func TestStatusOutlastsChangeOfOtherRing(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
	}, "a", "b", "c", "d")
	c.cutLinks("ab ac ad")
	c.Pass(5 * time.Second)
	c.Hosts[3] = nil
	for _, text := range c.statusTexts(0, 4*time.Second) {
		isRight := strings.Contains(text, "works without this daemon: packets do not pass from a to b, nor from a to c")
		if !isRight || strings.Contains(text, "from d") {
			t.Errorf("%q", text)
		}
	}
}

func TestStatusOfLossyDaemon(t *testing.T) {
	c := dataCluster(t, "a", "b", "c", "d", "e")
	rnd := rand.New(rand.NewPCG(1, 1))
	c.Drop = func(from, to int, _ *packet.Send) bool { return (from == 0 || to == 0) && rnd.IntN(10) < 4 }
	c.Pass(15 * time.Second)
	for _, text := range c.statusTexts(0, 5*time.Second) {
		if !strings.HasPrefix(text, "this daemon loses packets on most of its links") {
			t.Errorf("%q", text)
		}
	}
	for _, n := range c.nodes[:2] {
		s := n.m.Status(c.Now)
		if !slices.Equal(s.Lossy, []string{"a"}) || len(s.Flapping) > 0 || len(s.Reach.Cuts) > 0 {
			t.Errorf("%s: lossy %v, flapping %v, cuts %v", s.Me.Name, s.Lossy, s.Flapping, s.Reach.Cuts)
		}
	}
}
