// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// IdentityFile records its own inode and time of birth, so a copy of the file proves that it is one. The daemon
// replaces the file at each start and stop. So a backup that overwrites it in place usually names another inode, too.
//
//	evensong identity 1 INODE:BIRTH crc32c CHECKSUM
//
// The identity ends with copyMark if the daemon has started in doubt because its files were copies. The mark only
// names the cause after a restart; JumpFile keeps the doubt.
const IdentityFile = "identity"

const copyMark = ":copy"

func encodeIdentity(identity string) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong identity 1 %s ", identity))
}

func decodeIdentity(b []byte) (string, error) {
	return decodeLine(b, "evensong identity ", "%s", encodeIdentity)
}

// readIdentity compares IdentityFile with its content. A missing or damaged file proves nothing.
func readIdentity(dir string) (isCopy, isMarked bool, err error) {
	recorded, exists, err := readLine(dir, IdentityFile, "the identity of the state directory", decodeIdentity)
	if !exists || errors.Is(err, errDamaged) {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	recorded, isMarked = strings.CutSuffix(recorded, copyMark)
	actual := identityOf(filepath.Join(dir, IdentityFile))
	return actual != "" && actual != recorded, isMarked, nil
}

// IsCopy reports whether Open has found that the files are copies, as after a restore or a move to another disk. The
// caller must then pass a new jump to RestoreRing.
func (d *Dir) IsCopy() bool { return d.isCopy }

// WasCopy reports whether the previous daemon has started in doubt because the files were copies.
func (d *Dir) WasCopy() bool { return d.wasCopy }

// RenewIdentity accepts the files as this daemon's own. isInDoubt is what WasCopy returns at the next start. Call it
// after RestoreRing and before Run.
func (d *Dir) RenewIdentity(isInDoubt bool) {
	d.isInDoubt = isInDoubt
	d.writeIdentity()
}

// writeIdentity replaces IdentityFile. After an error the old file stays, which at worst repeats a doubt.
func (d *Dir) writeIdentity() {
	if d.jump != d.storedJump { // the old file is the only trace of the doubt
		return
	}
	_ = replaceFile(d.cfg.Path, IdentityFile, func(temporary string) ([]byte, error) {
		identity := identityOf(temporary)
		if identity == "" {
			return nil, errors.ErrUnsupported
		}
		if d.isInDoubt {
			identity += copyMark
		}
		return encodeIdentity(identity), nil
	})
}

// closeIdentity outdates the backups of this run. It keeps a file that was restored while the daemon ran.
func (d *Dir) closeIdentity() {
	if isCopy, _, err := readIdentity(d.cfg.Path); err == nil && !isCopy {
		d.writeIdentity()
	}
}
