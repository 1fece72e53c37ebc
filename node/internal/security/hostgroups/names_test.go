package hostgroups

import (
	"fmt"
	"os"
	"testing"
	"time"

	"holdfast/sandbox"
)

func TestNamesFollowTheHostAndOutlastItsOutages(t *testing.T) {
	dir, usual := t.TempDir(), localFiles
	localFiles[0] = dir + "/passwd"
	t.Cleanup(func() { localFiles = usual })
	t.Setenv("PATH", dir)
	lists := func(name string) string {
		return `case "$*" in passwd) echo '` + name + `:x:4002:4100:A Name:/home/b:/bin/sh'; echo damaged ;; group) echo lab:x:4100:a,b ;; esac`
	}
	const onlyFiles = `case "$*" in "--service=files passwd") echo local:x:4002:4100::/home/b:/bin/sh ;; --service=files*) ;; *) exit 1 ;; esac`
	var cache nameCache
	now := time.Now()
	for _, step := range []struct {
		name, getent string
		after        time.Duration
		edited       bool
		user, groups string
	}{
		{"an outage at the start", onlyFiles, 0, false, "local", "[{ 4100} {4100 4100}]"},
		{"the time passes", lists("bob"), relistAfter, false, "bob", "[{ 4100} {lab 4100} {lab 4100}]"},
		{"too soon", lists("robert"), time.Minute, false, "bob", "[{ 4100} {lab 4100} {lab 4100}]"},
		{"a local change", lists("robert"), 0, true, "robert", "[{ 4100} {lab 4100} {lab 4100}]"},
		{"a later outage", onlyFiles, relistAfter, false, "robert", "[{ 4100} {lab 4100} {lab 4100}]"},
	} {
		if err := os.WriteFile(dir+"/getent", []byte("#!/bin/sh\n"+step.getent), 0o755); err != nil {
			t.Fatal(err)
		}
		if step.edited {
			if err := os.WriteFile(localFiles[0], nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		now = now.Add(step.after)
		if step.after > 0 { // that listing is in the background
			cache.refresh(t.Context(), now)
			<-cache.listing
		}
		account := &sandbox.HostAccount{OtherGroups: []sandbox.Group{{ID: 4100}}}
		cache.addTo(t.Context(), account, now)
		want := fmt.Sprintf("[{%s 4002 4100 /home/b}] %s", step.user, step.groups)
		if got := fmt.Sprint(account.OtherUsers, account.OtherGroups); got != want {
			t.Errorf("%s: got %s, want %s", step.name, got, want)
		}
	}
}

func TestBoundGroupsPrecedeTheHostsList(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if err := os.WriteFile(dir+"/getent", []byte("#!/bin/sh\necho other:x:5000:; echo lab:x:4100:"), 0o755); err != nil {
		t.Fatal(err)
	}
	var cache nameCache
	account := &sandbox.HostAccount{OtherGroups: []sandbox.Group{{ID: 4002}, {ID: 4100}}}
	cache.addTo(t.Context(), account, time.Now())
	const want = "[{ 4002} { 4100} {4002 4002} {lab 4100} {other 5000} {lab 4100}]"
	if got := fmt.Sprint(account.OtherGroups); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAttemptsDoNotWaitForALaterListing(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var cache nameCache
	now := time.Now()
	<-cache.refresh(t.Context(), now)
	hanging := make(chan struct{})
	cache.listing = hanging
	select {
	case <-cache.refresh(t.Context(), now.Add(relistAfter)):
	default:
		t.Error("an attempt waits for a directory service that hangs")
	}
	close(hanging)
	<-cache.listing
}
