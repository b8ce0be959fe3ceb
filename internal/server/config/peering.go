// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/server/streams"
)

// The words of Transport.
const (
	TransportUDP  = "udp"
	TransportTCP  = "tcp"
	TransportBoth = "both"
)

// Peering says how this daemon connects to the others.
type Peering struct {
	// Transport is one of the words above. Empty: TransportUDP, or TransportTCP with HasOwnStreams.
	Transport string
	// Advertise is where the other daemons dial this one. Invalid: its address in the file, or else the bound one.
	Advertise netip.AddrPort
	// Host is the HOST:PORT at which the other daemons find this one, if Advertise has a host name.
	Host string
	// CAFile, CertFile and KeyFile have the PEM for mutual TLS. Name is the alternative name that the certificates of
	// all daemons have. Empty: no mutual TLS.
	CAFile, CertFile, KeyFile, Name string

	// HasOwnStreams says that a program makes the connections.
	HasOwnStreams bool
	// Certificate has the content of the files, or a program's TLS. It is nil without them, and before LoadPeerTLS.
	Certificate *Certificate
}

// Mode returns the transport in force.
func (p *Peering) Mode() string {
	if p.HasOwnStreams {
		return cmp.Or(p.Transport, TransportTCP)
	}
	return cmp.Or(p.Transport, TransportUDP)
}

// HasTLS reports whether the streams of the ring have mutual TLS.
func (p *Peering) HasTLS() bool { return p.CAFile != "" || p.Certificate != nil }

// advertised is the field of Advertise.
func advertised(p *Peering) field {
	return field{
		example: `"db1.example:4803"`,
		set: func(g *given) {
			e, err := parseEndpoint(g.words[0])
			port := cmp.Or(e.port, DefaultPort)
			host := fmt.Sprintf("%s:%d", strings.ToLower(e.host), port)
			switch {
			case err != nil:
				g.refuse("", "%v", err)
			case e.addr.IsUnspecified() || e.addr.IsMulticast():
				g.refuse("use the address that the other daemons dial", "%q is not the address of one machine", g.words[0])
			case e.addr.IsValid():
				p.Advertise, p.Host = netip.AddrPortFrom(e.addr.Unmap(), port), ""
			case !packet.IsHostName(host):
				g.refuse("", "the host name with its port has more than %d bytes", packet.MaxName)
			default:
				p.Advertise, p.Host = netip.AddrPort{}, host
			}
		},
		show: func(bool) string { return cmp.Or(p.Host, orEmpty(p.Advertise)) },
	}
}

// checkPeerName accepts a DNS name or a URI.
func checkPeerName(s string) error {
	if !strings.Contains(s, "://") {
		return checkHostName(s)
	}
	_, err := url.Parse(s)
	return err
}

// SharedAdvertise returns the warning for Advertise in a file that lists several daemons.
func (c *Config) SharedAdvertise() (warning Problem, isShared bool) {
	warning = Problem{
		File: c.lastOrigin([]string{"Advertise"}), Severity: Warning,
		Text: "Advertise makes all daemons that read this file announce one address, so they cannot form a cluster",
		Hint: "remove the line, and give each daemon its own --advertise or EVENSONG_ADVERTISE",
	}
	return warning, c.origins["Advertise"].Kind == FromFile && len(c.Daemons) > 1
}

// peeringProblems are relations between the values of Peering.
func (c *Config) peeringProblems() (out keyedProblems) {
	p := &c.Peering
	var present, missing []string
	for _, s := range [][2]string{
		{"PeerCA", p.CAFile}, {"PeerCertificate", p.CertFile}, {"PeerKey", p.KeyFile}, {"PeerName", p.Name},
	} {
		if s[1] == "" {
			missing = append(missing, s[0])
		} else {
			present = append(present, s[0])
		}
	}
	if len(present) > 0 && len(missing) > 0 {
		out.add(Error, "mutual TLS needs PeerCA, PeerCertificate, PeerKey and PeerName",
			"add "+strings.Join(missing, ", "), present...)
	}
	if warning, isShared := c.SharedAdvertise(); isShared && (p.Mode() != TransportUDP || p.Host != "") {
		out = append(out, keyedProblem{warning, []string{"Advertise"}})
	}
	if p.Mode() != TransportUDP {
		return out
	}
	const hint = "set Transport to tcp, or to both while a running cluster switches"
	if len(present) > 0 || p.Certificate != nil {
		out.add(Error, "mutual TLS does not protect UDP", hint, append(present, "Transport")...)
	}
	if p.HasOwnStreams {
		out.add(Error, "the ring cannot use Streams on UDP", hint, "Transport")
	}
	if p.Advertise.IsValid() {
		out.add(Error, "an IP address in Advertise has no effect on UDP", "use a host name, or "+hint,
			"Advertise", "Transport")
	}
	return out
}

// LoadPeerTLS is LoadTLS for the mutual TLS between daemons. Without its settings, it returns nil.
func LoadPeerTLS(c *Config, now time.Time) (*Certificate, error) {
	p := &c.Peering
	if p.CAFile == "" || p.CertFile == "" || p.KeyFile == "" || p.Name == "" {
		return nil, nil
	}
	out, err := c.loadCertificate(&TLS{CertFile: p.CertFile, KeyFile: p.KeyFile, ClientCAFile: p.CAFile}, forPeers, now)
	if err != nil {
		return nil, err
	}
	out.TLS.RootCAs, out.TLS.ServerName = out.TLS.ClientCAs, p.Name
	out.Text += "; name " + p.Name
	out.Trust, err = streams.NewTrust(out.TLS)
	if err != nil {
		return nil, Problems{{File: p.CertFile, Severity: Error, Text: err.Error()}}
	}
	var chain []*x509.Certificate
	for _, der := range out.TLS.Certificates[0].Certificate {
		if parsed, err := x509.ParseCertificate(der); err == nil { // Skipped reports the others
			chain = append(chain, parsed)
		}
	}
	isCurrent := !now.Before(chain[0].NotBefore) && !now.After(chain[0].NotAfter) // or else there is a warning
	err = out.Trust.CheckOwn(chain, now)
	out.Refusal, out.chain = err, chain
	if err != nil && isCurrent {
		out.Warnings = append(out.Warnings, Problem{
			File: p.CertFile, Severity: Warning,
			Text: "daemons with the same PeerCA and PeerName refuse this certificate: " + err.Error(),
			Hint: fmt.Sprintf("get one from an authority in %s, with the alternative name %s, and with the key "+
				"usages serverAuth and clientAuth", p.CAFile, p.Name),
		})
	}
	return out, nil
}

// HasBeenAccepted reports whether other daemons accepted a result of LoadPeerTLS when it was read, or accept it at now.
func (c *Certificate) HasBeenAccepted(now time.Time) bool {
	return c.Refusal == nil || c.Trust.CheckOwn(c.chain, now) == nil
}
