package deploy

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
)

// releasedUnits are the checksums of the units that earlier releases installed, which hosts still have. When a
// released unit changes, add its old checksum.
var releasedUnits = []string{
	"db7b4f81e9c19a95bb5244d497db8c3db55a30c7518413b3fc001dc197349b10", // before 0.5.0
	"b1821fccefcdaf66e714b0175fa4da63f304839690f3d00e7ee279daa3bd1111", // 0.5.0
	"2065318bc9214a3f279bf32e54a63c59b337e933ecb7c346ddfdeca1432e5848", // 0.5.0, of a separate worker
	"9d90f01a7a61de24f426f59bd8532d245f39425d78a919ad05f29c0fdab2c549", // 0.6.0
	"10a206381a9dc6d01c971a27d4ef3b39906d0ca5b2e4e58d3f8b7df739396b61", // 0.6.0, of a separate worker, as in docs/deploy
	"6d4b41df39ae6c73faf812b87e6f1cdb59079721338280a3e7e3da4f3c3078d2", // the same, as deploy installed it
	"bc4d5c0b8ee483265e429a7127ab1c12c09854c01ca0f2446643decebfa8e235", // 0.7.0 to 0.11.0
	"8975f12fa24e602706d44731ba006b9f1cbb3e20e2c29d551c557f908ceacf9c", // 0.7.0 to 0.11.0, of a separate worker
	"66d89dadd590034358ec6ca2cf741f3c2b7eed821a5f31c18f5d8a133e966f1e", // 0.12.0 and 0.13.0
}

// updateUnit replaces the unit of an earlier release, unless the operator has edited it.
// The new one also runs older binaries, so a rollback leaves it.
func (m *machine) updateUnit(ctx context.Context) error {
	unit := m.unit()
	current := fmt.Sprintf("%x", sha256.Sum256([]byte(unit)))
	if !m.Systemd || m.Unit == "" || m.Unit == current {
		return nil
	}
	if !slices.Contains(releasedUnits, m.Unit) {
		m.notes = append(m.notes, fmt.Sprintf("its systemd unit was edited, and so was kept: compare it with this release's %s.service", m.instance()))
		return nil
	}
	return m.send(ctx, "replace-unit", unit)
}
