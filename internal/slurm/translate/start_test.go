package translate

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

func TestBeginIsTheNextSuchTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 14, 0, 0, 0, time.UTC)
	for text, hours := range map[string]time.Duration{"16:00": 2, "4:00pm": 2, "noon": 22, "midnight": 10, "tomorrow": 10, "now+3600": 1, "2026-03-01T08:00": -6} {
		if at, err := parseBegin(text, now); err != nil || at.Sub(now) != hours*time.Hour {
			t.Errorf("%s: got %v, %v", text, at, err)
		}
	}
}

func TestCautions(t *testing.T) {
	inAnHour := time.Now().Add(time.Hour)
	for _, c := range []struct {
		dir, want   string
		expiry      *client.CredentialExpiry
		interactive bool
	}{
		{dir: "/proj/a/b"}, {dir: "/home/ada/x"},
		{dir: "/lab/run", expiry: &client.CredentialExpiry{At: inAnHour}},
		{dir: "/lab/run", expiry: &client.CredentialExpiry{At: inAnHour}, interactive: true, want: "expires"},
		{dir: "/lab/run", expiry: &client.CredentialExpiry{At: inAnHour, Soon: true}, want: "expires"},
	} {
		s, _ := submission("#SBATCH -t 90")
		s.Dir, s.Interactive, s.Cluster.Expiry, s.Cluster.Offered = c.dir, c.interactive, c.expiry, []string{"/home", "/lab", "/proj"}
		_, _, err := s.Job()
		if got := strings.Join(s.Cautions, "\n"); err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestDependencyOnlyOrdersAndKeepsWaiting(t *testing.T) {
	for option, waits := range map[string]bool{"": true, "--kill-on-invalid-dep=yes": false, "--kill-on-invalid-dep=no": true} {
		job, _, err := jobOf("#SBATCH -d afterok:1 " + option)
		if err != nil {
			t.Fatal(err)
		}
		if got := job.Steps[0].Start; got.KeepWaiting != waits || !got.OrderOnly {
			t.Errorf("%q: got %+v", option, got)
		}
	}
}

func TestCurrentGroupIsCarriedOnlyFromTheBoundAccount(t *testing.T) {
	for _, c := range []struct{ uid, gid, want int }{{1500, 2000, 2000}, {1500, 1500, 0}, {1500, 2001, 0}, {501, 2000, 0}} {
		s, _ := submission("")
		s.UID, s.GID = c.uid, c.gid
		s.Cluster.HostAccount.Groups = []client.HostGroup{{Name: "lab", ID: 2000}}
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		if got := int(job.Steps[0].Slurm.Group); got != c.want {
			t.Errorf("%+v: its group is %d", c, got)
		}
	}
}
