package sandbox

import (
	"fmt"
	"strings"
	"testing"
)

func TestAccountKnowsTheNamesWithinTheRanges(t *testing.T) {
	ids := idMap{extra: []IDRange{{1000, 1999}, {65000, 66000}}}
	a := &HostAccount{
		Name: "ada", UID: 1001, Home: "/home/ada", Groups: []Group{{"ada", 1001}},
		OtherUsers: []NamedUser{
			{"bob", 1002, 1500, "/home/bob"}, {"robert", 1002, 1500, "/home/robert"}, {"alias", 1001, 1001, "/"}, {"daemon", 1, 1, "/"},
			{"x\nroot", 1003, 1, "/"}, {"eve", 1004, 1, "/a:b"}, {"", 1005, 1, "/"}, {"nfsnobody", 65534, 65534, "/"},
		},
		OtherGroups: []Group{{"", 1500}, {"lab", 1500}, {"own", 1001}, {"sudo", 27}, {"a:b", 1501}},
	}
	passwd, group := a.etcFiles(ids, ids)
	const wantPasswd = "root:x:0:0:root:/:/usr/sbin/nologin\nada:x:1001:1001::/home/ada:/bin/bash\n" +
		"nobody:x:65534:65534:nobody:/:/usr/sbin/nologin\nbob:x:1002:1500::/home/bob:/bin/false\n"
	if passwd != wantPasswd || group != "root:x:0:\nada:x:1001:ada\nnogroup:x:65534:\nlab:x:1500:\n" {
		t.Errorf("got\n%s\n%s", passwd, group)
	}
}

func TestNamesOfOthersAreBounded(t *testing.T) {
	ids := idMap{extra: []IDRange{{1000, 59999}}}
	a := &HostAccount{Name: "ada", UID: 1000, Groups: []Group{{"ada", 1000}}}
	for id := uint32(1001); id < 30000; id++ {
		name := fmt.Sprint("user", id)
		a.OtherUsers = append(a.OtherUsers, NamedUser{name, id, id, "/home/" + name})
		a.OtherGroups = append(a.OtherGroups, Group{name, id})
	}
	passwd, group := a.etcFiles(ids, ids)
	if len(passwd) > maxOtherUserBytes+200 || len(group) > maxOtherGroupBytes+200 {
		t.Errorf("the files have %d and %d bytes", len(passwd), len(group))
	}
	if !strings.Contains(passwd, "\nuser4000:") || !strings.Contains(group, "\nuser4000:") {
		t.Error("the first 3,000 are not all named")
	}
}
