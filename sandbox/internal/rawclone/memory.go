package rawclone

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ShedMemory keeps the memory of this process from its children, but for the image
// and this program's code and constants. A fork copies the tables of all that it
// passes on, and then every page that either side writes to: the heap of the Go
// runtime, which no child ever touches, was most of what a fork cost. After that it
// was the number of mappings, of which the runtime reserves dozens: each is copied,
// and taken down again at the child's end.
//
// What the runtime maps later is passed on until the next call. That costs time
// and is never wrong.
func ShedMemory(im *Image) error {
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return fmt.Errorf("list the launcher's memory: %w", err)
	}
	// The kernel joins the image with what the runtime has mapped beside it.
	keep := uintptr(unsafe.Pointer(im))
	page := uintptr(os.Getpagesize())
	end := keep + (unsafe.Sizeof(*im)+page-1)&^(page-1)
	program := ""
	type mapping struct {
		from, to uintptr
		file     string // device and inode
		writable bool
	}
	var all []mapping
	for line := range strings.Lines(string(maps)) {
		var m mapping
		var rights, offset, device, inode string
		if _, err := fmt.Sscanf(line, "%x-%x %s %s %s %s", &m.from, &m.to, &rights, &offset, &device, &inode); err != nil || len(rights) < 2 {
			return fmt.Errorf("list the launcher's memory: line %q: %w", line, err)
		}
		m.file, m.writable = device+" "+inode, rights[1] == 'w'
		if code := address(initMain); m.from <= code && code < m.to {
			program = m.file
		}
		if strings.HasSuffix(line, "[vsyscall]\n") { // not a mapping: the kernel's own
			continue
		}
		all = append(all, m)
	}
	for _, m := range all {
		if m.file == program && !m.writable {
			continue
		}
		from, to := m.from, m.to
		for _, part := range [2][2]uintptr{{from, min(to, max(from, keep))}, {max(from, min(to, end)), to}} {
			if part[0] >= part[1] {
				continue
			}
			if _, _, e := unix.Syscall(unix.SYS_MADVISE, part[0], part[1]-part[0], unix.MADV_DONTFORK); e != 0 {
				return fmt.Errorf("keep %s from children: %w", fmt.Sprintf("%x-%x", part[0], part[1]), e)
			}
		}
	}
	return nil
}
