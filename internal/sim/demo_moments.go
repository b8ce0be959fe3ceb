// SPDX-License-Identifier: Apache-2.0

package sim

// A Moment is a prepared history that shows one property of virtual synchrony or of the replicated data.
type Moment struct {
	Name    string `json:"name"`
	Title   string `json:"title"`
	Text    string `json:"text"`
	Seed    uint64 `json:"seed"`
	Actions string `json:"actions"`
	End     int    `json:"end"` // end of the story, in milliseconds
}

// Moments returns the moments in the order in which a newcomer should see them. Their tests check the events of each.
func Moments() []Moment {
	return []Moment{
		{
			"turn", "One order for all", "Ada, Ben and Dee speak at the same time. Only the daemon that has the token may send, so their messages " +
				"leave one after the other. All programs receive them in the same order.",
			1, "60say.abd,180say.bce", 330,
		},
		{
			"loss", "A lost message", "Ben's message does not reach daemon d. The token tells d that one is missing, so d asks for it. Dee receives " +
				"Ada's later message only after it.",
			2, "30lose.d,40say.a,41say.b", 220,
		},
		{
			"crash", "A crash in mid-sentence", "Cem's message reaches only two daemons. Then his host crashes. Before the new view, those two hand the " +
				"message to the others: programs that stay together have received the same.",
			1, "100lose.ab,101say.c,121kill.c,1500say.a,2200start.c", 2560,
		},
		{
			"cut", "A cut network", "The network fails between a, b, c and d, e. Each side misses the token, forms a ring of its own, and goes on " +
				"with its own view. Later the network is whole again, and the sides meet.",
			1, "40say.bd,150cut.de,1400say.ae,2200heal", 2650,
		},
		{
			"pause", "A paused daemon", "Daemon b stops for a while, as on an overloaded host. To the others this looks like a crash, so they go on " +
				"without it. When it wakes, it finds that they have moved on, and joins them again.",
			1, "100say.a,150pause.b,1300say.de,1900resume.b", 2250,
		},
		{
			"lock", "A minority loses its lock", "Dee holds a lock, and Ada waits for it. Then d and e are cut off. " +
				"Two of five daemons cannot renew Dee's lease, so she gives up when it ends. " +
				"The quorum waits longer, and only then gives the lock to Ada.",
			1, "0data,20lock.d,250lock.a,500cut.de,4200heal", 4700,
		},
	}
}
