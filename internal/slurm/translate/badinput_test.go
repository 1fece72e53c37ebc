package translate

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestByteOrderMarkIsNamed(t *testing.T) {
	for _, text := range []string{"\uFEFF#!/bin/sh\ntrue\n", "\xFF\xFE#\x00!\x00"} {
		if _, err := ReadScript("job.sh", text); err == nil || !strings.Contains(err.Error(), "byte order mark") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestOnlyPathsMustBeUTF8(t *testing.T) {
	for body, refused := range map[string]bool{
		"#SBATCH -o caf\xe9.log":               true,
		"#SBATCH -e caf\xe9.log":               true,
		"#SBATCH -i caf\xe9":                   true,
		"#SBATCH -D caf\xe9":                   true,
		"#SBATCH -J caf\xe9 -o %x.log":         true,
		"#SBATCH -J caf\xe9 --comment=caf\xe9": false,
		"#SBATCH -o café.log\necho caf\xe9":    false,
	} {
		if _, _, err := jobOf(body); (err != nil) != refused || refused && !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("%q: %v", body, err)
		}
	}
}

func TestNoTimeOverflows(t *testing.T) {
	now := time.Now()
	for _, offset := range []string{"200000days", "999999weeks", "106752days"} {
		if _, _, err := jobOf("#SBATCH --begin=now+" + offset); err == nil || !strings.Contains(err.Error(), "10 years") {
			t.Errorf("--begin=now+%s: %v", offset, err)
		}
		past, err := ParseMoment("now-"+offset, now)
		if err != nil || past.Unix() != 0 {
			t.Errorf("now-%s is %v: %v", offset, past, err)
		}
		future, err := ParseMoment("now+"+offset, now)
		if _, unfit := future.MarshalJSON(); err != nil || unfit != nil || future.Year() < now.Year()+290 {
			t.Errorf("now+%s is %v: %v", offset, future, err)
		}
	}
	if _, _, err := jobOf("#SBATCH --begin=now+3649days"); err != nil {
		t.Error(err)
	}
}

func TestDependenciesAreCountedBeforeTheyAreExpanded(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, list := range []string{"afterok" + strings.Repeat(":1_[1-999999]", 20), "1_[1-999999]", "afterok" + strings.Repeat(":1_[1-9000]", 500)} {
		if _, _, err := parseDependencies(list); !errors.Is(err, errTooManyConditions) {
			t.Errorf("%.40s: %v", list, err)
		}
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 4<<20 {
		t.Errorf("that took %d bytes", used)
	}
	if _, _, err := jobOf("#SBATCH -d afterok:1_[1-9999],2_5"); err != nil {
		t.Error(err)
	}
}
