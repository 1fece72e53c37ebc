package cgroup

import (
	"strings"
	"testing"
	"time"
)

func TestReleaseCPU(t *testing.T) {
	for file, d := range map[string]groupDir{
		"cpu.cfs_quota_us": group(t, 1, []string{CPU}, "cpu.cfs_period_us", "cpu.cfs_quota_us", "cpu.shares"),
		"cpu.max":          group(t, 2, []string{CPU}, "cpu.max", "cpu.weight"),
	} {
		g := Group{dirs: []groupDir{{version: d.version, path: "/none"}, d}}
		if g.MayOwe(time.Hour) {
			t.Errorf("v%d: without a limit there is nothing to owe", d.version)
		}
		if err := g.Limit(Limits{CPUMillis: 500}); err != nil {
			t.Fatal(err)
		}
		for used, may := range map[time.Duration]bool{time.Millisecond: false, 50 * time.Millisecond: false, 51 * time.Millisecond: true, 0: true} {
			if g.MayOwe(used) != may {
				t.Errorf("v%d: who used %v of half a processor may owe: want %t", d.version, used, may)
			}
		}
		g.ReleaseCPU() // over the beginning of what the file had
		if got := read(t, d.path, file); !strings.HasPrefix(got, noQuota[d.version]) {
			t.Errorf("v%d: the quota is %q", d.version, got)
		}
		m := Manager{lock: 7, hier: []hierarchy{{version: 1, dir: "/memory", controllers: []string{Memory}}, {version: d.version, dir: "/cpu", controllers: []string{CPU, CPUAcct}}}}
		if q := m.Quotas(); q != (Quotas{Dir: "/cpu", File: file, None: noQuota[d.version], Lock: 7}) {
			t.Errorf("%+v", q)
		}
	}
}

func TestQuotaFollowsAChangeOfTheMaximumAlone(t *testing.T) {
	d := group(t, 2, []string{CPU}, "cpu.max", "cpu.weight")
	g := Group{dirs: []groupDir{d}}
	for _, c := range []struct {
		maxMillis int64
		want      string
	}{{4000, "400000 100000"}, {2000, "200000 100000"}, {0, "100000 100000"}} {
		if err := g.Limit(Limits{CPUMillis: 1000, MaxCPUMillis: c.maxMillis}); err != nil {
			t.Fatal(err)
		}
		if got := read(t, d.path+"/cpu.max"); got != c.want {
			t.Errorf("with a maximum of %d: %q, want %q", c.maxMillis, got, c.want)
		}
	}
}
