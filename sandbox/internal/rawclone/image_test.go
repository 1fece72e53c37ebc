package rawclone

import (
	"bytes"
	"slices"
	"testing"
	"unsafe"

	"pgregory.net/rapid"

	"holdfast/sandbox/internal/protocol"
)

// receiveTask puts a message into an image as recvmsg would.
func receiveTask(im *Image, msg []byte) uintptr {
	return uintptr(copy(im.msg[:], msg))
}

// cString reads the string at an address within the message.
func cString(im *Image, at uintptr) string {
	off := at - uintptr(unsafe.Pointer(&im.msg))
	rest := im.msg[off:]
	return string(rest[:bytes.IndexByte(rest, 0)])
}

func testImage(t testing.TB) *Image {
	im, err := NewImage()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(im.Free)
	return im
}

// What the node encodes is what the init reads.
func TestInitReadsTask(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		text := rapid.StringMatching(`[a-z/= ]{0,40}`)
		s := protocol.Task{Command: append([]string{"p"}, rapid.SliceOfN(text, 0, 60).Draw(rt, "args")...), WorkDir: "/work"}
		for _, v := range rapid.SliceOfN(text, 0, 60).Draw(rt, "env") {
			s.Env = append(s.Env, "K="+v)
		}
		msg := s.Encode()
		im := testImage(t)
		if !parse(im, receiveTask(im, msg)) {
			rt.Fatal("the init refuses the message")
		}
		list := func(addrs []uintptr) (out []string) {
			for _, a := range addrs {
				if a == 0 {
					break
				}
				out = append(out, cString(im, a))
			}
			return out
		}
		for _, c := range []struct {
			got  []uintptr
			want []string
		}{{im.cands[:], protocol.Candidates("p", s.Env)}, {im.argv[:], s.Command}, {im.envv[:], s.Env}} {
			if got := list(c.got); !slices.Equal(got, c.want) {
				rt.Fatalf("got %q, want %q", got, c.want)
			}
		}
		if dir := cString(im, uintptr(unsafe.Pointer(&im.msg[protocol.TaskHead]))); dir != "/work" {
			rt.Fatalf("work folder %q", dir)
		}
	})
}

// A message that is cut or damaged is refused, and never read beyond its end.
func FuzzParse(f *testing.F) {
	msg := protocol.Task{Command: []string{"a", "b"}, Env: []string{"K=v"}, WorkDir: "/w", Joined: true}.Encode()
	f.Add(msg)
	f.Add(msg[:20])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		im := testImage(t)
		n := receiveTask(im, b)
		if !parse(im, n) {
			return
		}
		end := uintptr(unsafe.Pointer(&im.msg)) + n
		for _, list := range [][]uintptr{im.cands[:], im.argv[:], im.envv[:]} {
			for _, a := range list {
				if a != 0 && a >= end {
					t.Fatal("a string lies beyond the message")
				}
			}
		}
	})
}

func TestDataDoesNotOverflow(t *testing.T) {
	s := NewStepList(testImage(t), ThenTask)
	if s.Bytes(make([]byte, dataSize)); !s.full {
		t.Error("data beyond the image was accepted")
	}
}
