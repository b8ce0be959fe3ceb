// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
)

// VotersFile of the state directory has the past voters of the data, and the last addresses and the host names of the
// present ones. It is text with a checksum:
//
//	evensong voters VERSION
//	data FAMILY
//	peers DIGEST
//	past HASH            for each past or present voter
//	voter ADDRESS "NAME" for each present voter
//	origin ORIGIN        from here on only in version 2
//	self "HOST:PORT"
//	host HOST:PORT "NAME" for each present voter with a host name
//	crc32c CHECKSUM
//
// A daemon writes version 1 while that loses nothing, because the previous release ignores version 2.
// The daemon works without the file, so it ignores one that it cannot read.
const VotersFile = "voters"

// maxVotersBytes is above the length of every valid VotersFile.
const maxVotersBytes = 32 << 10

func encodeVoters(known *membership.KnownVoters) []byte {
	version := 1
	if known.Host != "" || len(known.Hosts) > 0 || (known.Origin != 0 && known.Origin != known.Family) {
		version = 2
	}
	b := fmt.Appendf(nil, "evensong voters %d\ndata %016x\npeers %016x\n", version, known.Family, known.Peers)
	for _, h := range known.Past {
		b = fmt.Appendf(b, "past %016x\n", uint64(h))
	}
	for _, v := range known.Addrs {
		b = fmt.Appendf(b, "voter %v %q\n", v.Addr, v.Name)
	}
	if version == 2 {
		b = fmt.Appendf(b, "origin %016x\nself %q\n", known.Origin, known.Host)
	}
	for _, v := range known.Hosts {
		b = fmt.Appendf(b, "host %s %q\n", v.Host, v.Name)
	}
	return withChecksum(b)
}

// decodeVoters accepts exactly what encodeVoters writes.
func decodeVoters(b []byte) (membership.KnownVoters, error) {
	var known membership.KnownVoters
	for line := range strings.SplitSeq(string(b), "\n") {
		// A field that does not parse is zero, and the comparison below refuses it.
		switch key, value, _ := strings.Cut(line, " "); key {
		case "data":
			known.Family, _ = strconv.ParseUint(value, 16, 64)
		case "origin":
			known.Origin, _ = strconv.ParseUint(value, 16, 64)
		case "self":
			known.Host, _ = strconv.Unquote(value)
		case "host":
			host, quoted, _ := strings.Cut(value, " ")
			name, _ := strconv.Unquote(quoted)
			if !packet.IsHostName(host) || name == "" || len(name) > packet.MaxName {
				return membership.KnownVoters{}, errDamaged
			}
			known.Hosts = append(known.Hosts, packet.HostName{Name: name, Host: host})
		case "peers":
			known.Peers, _ = strconv.ParseUint(value, 16, 64)
		case "past":
			h, _ := strconv.ParseUint(value, 16, 64)
			known.Past = append(known.Past, packet.NameHash(h))
		case "voter":
			address, quoted, _ := strings.Cut(value, " ")
			addr, _ := netip.ParseAddrPort(address)
			name, _ := strconv.Unquote(quoted)
			if addr.Port() == 0 || name == "" || len(name) > packet.MaxName {
				return membership.KnownVoters{}, errDamaged
			}
			known.Addrs = append(known.Addrs, membership.VoterAddr{Name: name, Addr: addr})
		}
	}
	fits := len(known.Past) <= packet.MaxRosterVoters && max(len(known.Addrs), len(known.Hosts)) <= replica.MaxVoters
	if !fits || !bytes.Equal(b, encodeVoters(&known)) {
		return membership.KnownVoters{}, errDamaged
	}
	return known, nil
}

// ReadVoters returns the content of VotersFile, or zero if there is none.
func ReadVoters(dir string) (membership.KnownVoters, error) {
	f, err := os.Open(filepath.Join(dir, VotersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return membership.KnownVoters{}, nil
	}
	if err != nil {
		return membership.KnownVoters{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxVotersBytes))
	if err != nil {
		return membership.KnownVoters{}, err
	}
	return decodeVoters(b)
}

// writeVoters replaces VotersFile if the voters have changed. After an error, it retries with the next job.
func (d *Dir) writeVoters() {
	if d.unwritten == nil {
		return
	}
	err := writeState(d.cfg.Path, VotersFile, encodeVoters(d.unwritten))
	if err == nil {
		d.unwritten = nil
	} else if !d.hasVotersError {
		d.cfg.VotersFailed(err)
	}
	d.hasVotersError = err != nil
}
