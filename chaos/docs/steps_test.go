package docs_test

// step is an entry of "Before you upgrade", applied to an example of the last release's manual.
type step struct {
	entry    string // quoted from the changelog
	file     string // a page, or a file that pages use, such as docs/practice.sh
	old, new string // old must occur once in the released file
}

// upgradeSteps are applied in this order. See "The gate" in CONTRIBUTING.md.
var upgradeSteps = []step{}
