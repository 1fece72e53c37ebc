package layout

import (
	"math/bits"
	"math/rand/v2"
)

// Programs name temporary files and seed random numbers by their process ID, which a new pid
// namespace would make the same in every task. So each sandbox starts counting elsewhere.

// Spread is a sequence of fractions in which those that follow each other lie far apart.
type Spread uint64

// NewSpread starts at random, so that nodes differ.
func NewSpread() Spread { return Spread(rand.Uint64()) }

// Next returns a number below n. Any k numbers in a row are at least n/3k apart.
func (s *Spread) Next(n int) int {
	const goldenRatio = 0x9e3779b97f4a7c15 // its fractional part
	*s += goldenRatio
	scaled, _ := bits.Mul64(uint64(*s), uint64(n))
	return int(scaled)
}
