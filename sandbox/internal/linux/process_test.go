package linux

import (
	"slices"
	"testing"
)

func TestStatusNumberIsOfTheInnermostNamespace(t *testing.T) {
	const status = "Name:\tPid:\t1\nPPid:\t5\nPid:\t900\nNSpid:\t900\t80\t7\n"
	for field, want := range map[string]int{"PPid": 5, "Pid": 900, "NSpid": 7, "NSsid": -1} {
		if got := StatusNumber(status, field); got != want {
			t.Errorf("%s is %d, want %d", field, got, want)
		}
	}
}

func TestDescendantsEndDespiteReusedIDs(t *testing.T) {
	if got := DescendantsOf(1, map[int][]int{1: {2, 3}, 3: {4}, 4: {5}, 9: {10}}, 6); !slices.Equal(got, []int{2, 3, 4, 5}) {
		t.Errorf("got %v", got)
	}
	if got := DescendantsOf(1, map[int][]int{1: {2}, 2: {1}}, 2); len(got) > 3 {
		t.Errorf("in a cycle: %v", got)
	}
}
