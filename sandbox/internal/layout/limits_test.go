package layout

import "testing"

func TestInotifyLimits(t *testing.T) {
	for root, want := range map[[2]int]InotifyLimits{
		{-1, -1}:        {8, 8192, 8192},
		{128, 200_000}:  {8, 12_500, 50_000},
		{8192, 4 << 20}: {128, 65536, 1 << 20},
	} {
		if got := InotifyLimitsOf(root[0], root[1]); got != want {
			t.Errorf("with %v for root: got %+v, want %+v", root, got, want)
		}
	}
}
