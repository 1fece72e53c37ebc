package linux

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// What is said of the process must stay true: its first thread keeps its mounts.
func TestOnThreadIsNeverTheFirst(t *testing.T) {
	for range 50 {
		tid := make(chan int)
		OnThread(func() { tid <- unix.Gettid() })
		if got := <-tid; got == os.Getpid() {
			t.Fatal("ran on the process's first thread")
		}
	}
}
