package deploy

import (
	"context"
	"os"
	"testing"
)

func TestOnlyAReleasedUnitIsReplaced(t *testing.T) {
	released, err := os.ReadFile("testdata/holdfast-0.5.0.service")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		installed, sent string
		notes           int
	}{
		"released": {string(released), unitFile, 0},
		"edited":   {string(released) + "Nice=5\n", "", 1},
		"current":  {unitFile, "", 0},
	} {
		sent := ""
		m := &machine{facts: facts{Systemd: true, Unit: newBinary([]byte(c.installed)).checksum}}
		m.root = func(_ context.Context, input string, _ ...string) (string, error) {
			sent = input
			return "", nil
		}
		if err := m.updateUnit(t.Context()); err != nil || sent != c.sent || len(m.notes) != c.notes {
			t.Errorf("%s: sent %.20q, noted %q, %v", name, sent, m.notes, err)
		}
	}
}
