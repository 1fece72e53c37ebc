package sandbox

import (
	"net"
	"os"
	"testing"
)

func bootableSpec() Spec {
	return Spec{Idle: true, Writable: true, RootFS: "/image", User: &User{}, Overlay: &Overlay{Volume: new(Volume)}, Limits: Limits{MemoryBytes: 1 << 30}}
}

// guards P7
func TestBootedGuestTakesOnlyItsOwnSpec(t *testing.T) {
	booted := bootableSpec()
	late := booted
	late.ID, late.Owner, late.WorkDir = "t1-1", "ann", "/work"
	late.Env = []string{"A=b"}
	late.Secrets = []Secret{{Name: "key"}}
	late.Deadline = new(Deadline)
	late.Proxy = func(net.Listener) {}
	late.Gateway = func(*Gateway, error) {}
	if !late.CanBootEarly() || !bootsAlike(booted, late) {
		t.Error("what a start can add keeps a guest from booting early")
	}
	for name, change := range map[string]func(*Spec){
		"image":  func(s *Spec) { s.RootFS = "/other" },
		"user":   func(s *Spec) { s.User = &User{UID: 1} },
		"limit":  func(s *Spec) { s.Limits.OpenFiles = 1 },
		"volume": func(s *Spec) { s.Overlay = &Overlay{Volume: new(Volume)} },
		"layer":  func(s *Spec) { s.Overlay = &Overlay{Volume: s.Overlay.Volume, Layers: []string{"/save"}} },
		"mount":  func(s *Spec) { s.Mounts = []Mount{{}} },
	} {
		other := late
		change(&other)
		if bootsAlike(booted, other) {
			t.Errorf("it takes a spec with another %s", name)
		}
	}
}

func TestWhatCannotBootEarly(t *testing.T) {
	for name, change := range map[string]func(*Spec){
		"a command":  func(s *Spec) { s.Idle = false },
		"a mount":    func(s *Spec) { s.Mounts = []Mount{{}} },
		"a volume":   func(s *Spec) { s.Attachments = []Attachment{{}} },
		"scratch":    func(s *Spec) { s.Scratch = &Scratch{} },
		"Docker":     func(s *Spec) { s.Docker = true },
		"a build":    func(s *Spec) { s.Build = true },
		"input":      func(s *Spec) { s.Stdin = []byte{1} },
		"input file": func(s *Spec) { s.StdinFile = os.Stdin },
	} {
		spec := bootableSpec()
		change(&spec)
		if spec.CanBootEarly() {
			t.Errorf("a spec with %s can boot early", name)
		}
	}
}
