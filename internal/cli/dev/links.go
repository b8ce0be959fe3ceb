// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"fmt"
	"slices"
	"strings"
)

// link is an address of the demo, with its purpose.
type link struct{ label, address string }

// sightRows limits the lines from the links to the end of a remark. A terminal of 24 rows then has room for the
// prompt, a step and a suggestion. A pipe gets the same lines, because its output often ends on a terminal too.
const sightRows = 20

// introduce writes the first text, which contains the links. The printer repeats them before they scroll away.
func (p *printer) introduce(text string, links []link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(text)
	_, rest, _ := strings.Cut(text, links[0].address)
	p.links, p.rows = links, 1+strings.Count(rest, "\n")
}

// replaceLinks takes the links after a restart. Only the last one, the command for etcd's clients, can change.
func (p *printer) replaceLinks(links []link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.links, links) {
		p.links = links
		p.write("Another program has taken the daemon's port. Use:\n  " + links[len(links)-1].address)
	}
}

// help writes the user's steps. They fill half a terminal, so the links follow.
func (p *printer) help() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write(help)
	p.writeLinks()
}

// keepLinks repeats the links if n more lines would push them out of sight. The caller holds the lock.
func (p *printer) keepLinks(n int) {
	if p.rows+n > sightRows {
		p.writeLinks()
	}
}

// writeLinks writes a line for each link. It omits a label that does not fit the screen, and likewise a link without a
// label. The caller holds the lock.
func (p *printer) writeLinks() {
	p.rows = 0
	for _, l := range p.links {
		line := fmt.Sprintf("  %-14s %s", l.label, l.address)
		fits := func() bool { return p.width() == 0 || len(line) <= p.width() }
		if l.label == "" || !fits() {
			line = "  " + l.address
		}
		if l.label != "" || fits() {
			p.write(line)
		}
	}
}
