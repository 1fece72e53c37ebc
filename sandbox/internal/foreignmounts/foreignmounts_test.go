package foreignmounts

import (
	"slices"
	"testing"

	"holdfast/sandbox/internal/protocol"
)

func TestForeign(t *testing.T) {
	const info = `21 1 8:1 / / rw - ext4 /dev/sda1 rw
22 21 0:5 / /proc rw - proc proc rw
23 22 0:6 / /proc/sys/fs/binfmt_misc rw - binfmt_misc none rw
24 21 0:7 / /sys rw shared:2 - sysfs sysfs rw
25 24 0:8 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw
26 21 0:9 / /dev rw - devtmpfs udev rw
27 21 8:2 / /usr/local rw - ext4 /dev/sda2 rw
28 21 8:3 / /mnt/my\040disk rw - ext4 /dev/sdb1 rw
29 28 8:4 / /mnt/my\040disk/below rw - ext4 /dev/sdc1 rw
30 21 8:5 / /mnt/my\040disk rw - ext4 /dev/sdd1 rw
31 21 8:6 / /nix rw - ext4 /dev/sde1 rw
32 21 8:7 / /run rw - tmpfs tmpfs rw
33 32 0:5 / /run/whole/proc rw - proc proc rw
34 21 8:8 / /images/debian rw - ext4 /dev/sdf1 rw
35 21 8:9 / /images/other rw - ext4 /dev/sdg1 rw
`
	const maps = "7f00-7f01 r-xp 00000000 08:06 12    /nix/store/libc.so.6\n7f01-7f02 rw-p 00000000 00:00 0\n"
	for _, test := range []struct {
		root, maps string
		want       []string
	}{
		{"", maps, []string{"/sys", "/mnt/my disk", "/mnt/my disk", "/images/debian", "/images/other"}},
		{"/images/debian", "", []string{"/sys", "/usr/local", "/mnt/my disk", "/mnt/my disk", "/nix", "/images/other"}},
	} {
		got := foreign([]byte(info), neededOfHost(protocol.Class{Root: test.root}, []byte(test.maps)))
		if !slices.Equal(got, test.want) {
			t.Errorf("with root %q left out %q, want %q", test.root, got, test.want)
		}
	}
}
