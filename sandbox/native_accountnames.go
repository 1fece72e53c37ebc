package sandbox

import (
	"cmp"
	"fmt"
	"strings"
)

// These bound the lines for other people in /etc/passwd and /etc/group, which travel to the launcher
// in one message. Each holds about 3,000.
const maxOtherUserBytes, maxOtherGroupBytes = 192 << 10, 64 << 10

const nobodyID = 65534

// etcFiles returns /etc/passwd and /etc/group with the account in place of the usual user.
func (a *HostAccount) etcFiles(users, groups idMap) (passwd, group string) {
	passwd = fmt.Sprintf("root:x:0:0:root:/:/usr/sbin/nologin\n%s:x:%d:%d::%s:/bin/bash\n", a.Name, a.UID, a.Groups[0].ID, a.Home)
	passwd += "nobody:x:65534:65534:nobody:/:/usr/sbin/nologin\n"
	otherUsers := nameList{ids: users, freeBytes: maxOtherUserBytes, named: map[uint32]bool{a.UID: true, nobodyID: true}}
	for _, u := range a.OtherUsers {
		if u.Name != "" && fitsAField(u.Name+u.Home) {
			otherUsers.add(u.UID, fmt.Sprintf("%s:x:%d:%d::%s:/bin/false\n", u.Name, u.UID, u.GID, u.Home))
		}
	}

	group = "root:x:0:\n"
	otherGroups := nameList{ids: groups, freeBytes: maxOtherGroupBytes, named: map[uint32]bool{nobodyID: true}}
	for _, g := range a.Groups {
		group += fmt.Sprintf("%s:x:%d:%s\n", cmp.Or(g.Name, fmt.Sprint(g.ID)), g.ID, a.Name)
		otherGroups.named[g.ID] = true
	}
	group += "nogroup:x:65534:\n"
	for _, g := range a.OtherGroups {
		if g.Name != "" && fitsAField(g.Name) {
			otherGroups.add(g.ID, fmt.Sprintf("%s:x:%d:\n", g.Name, g.ID))
		}
	}
	return passwd + otherUsers.lines.String(), group + otherGroups.lines.String()
}

// nameList collects one line for each ID that keeps its number in the sandbox.
type nameList struct {
	ids       idMap
	freeBytes int
	named     map[uint32]bool
	lines     strings.Builder
}

func (l *nameList) add(id uint32, line string) {
	_, mapped := l.ids.inside(id)
	if !mapped || l.named[id] || len(line) > l.freeBytes {
		return
	}
	l.named[id] = true
	l.freeBytes -= len(line)
	l.lines.WriteString(line)
}
