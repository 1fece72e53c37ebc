package node

import (
	"math"
	"testing"
)

func TestValidateUIDs(t *testing.T) {
	for ids, valid := range map[[2]int]bool{
		{0, 0}: true, {1000, 16}: true, {uidLimit - 16, 16}: true,
		{0, 100}: false, {1000, 0}: false, {999, 16}: false, {1000, -1}: false, {uidLimit - 15, 16}: false, {math.MaxInt, math.MaxInt}: false,
	} {
		if err := (SandboxConfig{UIDBase: ids[0], UIDCount: ids[1]}).ValidateUIDs(); (err == nil) != valid {
			t.Errorf("%v: %v", ids, err)
		}
	}
}
