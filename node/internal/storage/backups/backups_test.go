package backups

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/internal/sealed"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/secrets"
)

// newService keeps two hourly backups, encrypted with a key.
func newService(t *testing.T, key string) (*Service, *statetest.State) {
	state := statetest.New(t)
	h := state.AuditedHost()
	if err := h.Build(events.Feature, secrets.Feature); err != nil {
		t.Fatal(err)
	}
	ring := keyring.NewKey()
	state.Must(fsm.CmdRotateKey, ring)
	write, err := secrets.NextVersion(state, fsm.Key{ID: ring.ID, DataKey: ring.DataKey}, "default", keySecret, []byte(key))
	if err != nil {
		t.Fatal(err)
	}
	state.Must(fsm.CmdPutSecrets, fsm.PutSecrets{Namespace: "default", Writes: []fsm.SecretWrite{write}})
	state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "backup.interval", JSON: `"1h"`}, {Name: "backup.keep", JSON: "2"}}})
	return &Service{host: h, dir: t.TempDir(), prefix: "self-"}, state
}

func TestWhichBackupsStay(t *testing.T) {
	const h = time.Hour
	type ages = []time.Duration
	for name, c := range map[string]struct {
		before, after ages // oldest first; 0 is a new backup
		key           string
	}{
		"the first":               {nil, ages{0}, sealed.NewKey()},
		"the oldest go":           {ages{3 * h, 2 * h, h}, ages{h, 0}, sealed.NewKey()},
		"none is due":             {ages{3 * h, 2 * h, h / 2}, ages{3 * h, 2 * h, h / 2}, sealed.NewKey()},
		"files from the future":   {ages{h, -h, -2 * h}, ages{h, 0, -h, -2 * h}, sealed.NewKey()},
		"a failure deletes none":  {ages{3 * h, 2 * h, h}, ages{3 * h, 2 * h, h}, "not a key"},
		"no key, so no plaintext": {nil, nil, "not a key"},
	} {
		t.Run(name, func(t *testing.T) {
			s, state := newService(t, c.key)
			files := func(ages ages) []string {
				paths := []string{filepath.Join(s.dir, "other-20000101T000000Z.hfsnap"), filepath.Join(s.dir, "self-0notes")}
				for _, age := range ages {
					paths = append(paths, s.path(state.Time.Add(-age)))
				}
				return paths
			}
			for _, path := range files(c.before) {
				if err := os.WriteFile(path, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := s.backUp(t.Context(), state.Time); (err != nil) != strings.Contains(c.key, " ") {
				t.Errorf("with the key %q: %v", c.key, err)
			}
			if got, _ := filepath.Glob(s.dir + "/*"); !slices.Equal(got, files(c.after)) {
				t.Errorf("got %v, want %v", got, files(c.after))
			}
			if recorded := s.Status().LastAt != nil; recorded != slices.Contains(c.after, 0) {
				t.Errorf("recorded: %v", recorded)
			}
		})
	}
}

func TestWritingRemovesWhatACrashLeft(t *testing.T) {
	s, state := newService(t, sealed.NewKey())
	for _, name := range []string{"self-partial", ".self-20000101T000000Z.hfsnap-1", ".other-20000101T000000Z.hfsnap-1"} {
		if err := os.WriteFile(filepath.Join(s.dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.backUp(t.Context(), state.Time)
	got, _ := filepath.Glob(s.dir + "/*")
	if want := []string{filepath.Join(s.dir, ".other-20000101T000000Z.hfsnap-1"), s.path(state.Time)}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
