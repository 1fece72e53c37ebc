package cli

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestRunningCommandFollowsItsTokenFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, rotated, other, late = "hf_a_1111", "hf_a_2222", "hf_b_3333", "hf_b_4444"
		path := filepath.Join(t.TempDir(), "token")
		write := func(text string) {
			if err := WritePrivate(path, []byte(text+"\n")); err != nil {
				t.Error(err)
			}
		}
		write(first)
		current := followTokenFile(path, first)
		expect := func(what, rejected, want string, wait time.Duration) {
			t.Helper()
			began := time.Now()
			if got := current(t.Context(), rejected); got != want || time.Since(began) > wait {
				t.Fatalf("%s: got %s after %v, want %s", what, got, time.Since(began), want)
			}
		}
		expect("at the start", "", first, 0)
		expect("the first request is refused", first, first, 0)
		for _, unusable := range []string{"", "hf_a_22", "two words"} {
			write(unusable)
			expect("half written", "", first, 0)
		}
		write(rotated)
		expect("rotated", "", rotated, 0)
		write(other)
		expect("the file is reused for another token", "", rotated, 0)
		expect("an earlier request is refused", first, rotated, 0)
		expect("replaced", rotated, other, 0)

		time.AfterFunc(rewriteWait/2, func() { write(late) })
		expect("refused before the file is written", other, late, rewriteWait)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		expect("revoked", late, late, rewriteWait+rewritePoll)
		expect("still revoked", late, late, 0)
	})
}

func TestTokenFromADeviceIsReadOnce(t *testing.T) {
	if followTokenFile(os.DevNull, "hf_a_1111") != nil {
		t.Error("it would be read again")
	}
}
