package cgroup

import "testing"

func TestMemoryIncludesTheKernels(t *testing.T) {
	for name, d := range map[string]groupDir{
		"v1": group(t, 1, []string{Memory}, "memory.stat=rss 1\ntotal_cache 9000\ntotal_rss 100\ntotal_shmem 20\n",
			"memory.kmem.usage_in_bytes=300\n", "memory.kmem.tcp.usage_in_bytes=50\n"),
		"v2": group(t, 2, []string{Memory}, "memory.stat=anon 100\nfile 9000\nkernel 307\nsock 50\nshmem 20\nslab_reclaimable 7\n"),
		"v2 before Linux 5.18": group(t, 2, []string{Memory}, "memory.stat=anon 100\nfile 9000\nsock 50\nshmem 20\nslab_reclaimable 7\n",
			"memory.current=9457\n"),
	} {
		if resident, kernel := (&Group{dirs: []groupDir{d}}).Memory(); resident != 120 || kernel != 350 {
			t.Errorf("%s: %d resident and %d of the kernel, want 120 and 350", name, resident, kernel)
		}
	}
}

func TestLimitMemory(t *testing.T) {
	for version, files := range map[int][]string{1: {limitV1, tcpLimit}, 2: {"memory.max"}} {
		d := group(t, version, []string{Memory}, files...)
		m := Manager{hier: []hierarchy{{version: version, dir: d.path, controllers: d.controllers}}}
		if err := m.LimitMemory(4096); err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if got := read(t, d.path, file); got != "4096" {
				t.Errorf("%s is %q", file, got)
			}
		}
	}
}
