package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxHostDigits is the length beyond which the digits of a name are not taken for a number.
const maxHostDigits = 9

// splitHost returns the digits with which a name ends, and what comes before them.
func splitHost(name string) (prefix, digits string) {
	prefix = strings.TrimRight(name, "0123456789")
	if len(name)-len(prefix) > maxHostDigits {
		return name, ""
	}
	return prefix, name[len(prefix):]
}

// Hostlist is the inverse of stepd.Hostnames. It keeps the order of the names, and their leading zeros.
func Hostlist(names []string) string {
	var parts []string
	for len(names) > 0 {
		prefix, _ := splitHost(names[0])
		var numbers []string
		for _, name := range names {
			other, digits := splitHost(name)
			if other != prefix || digits == "" {
				break
			}
			numbers = append(numbers, digits)
		}
		part := names[0]
		if len(numbers) > 1 {
			part = prefix + "[" + hostRanges(numbers) + "]"
		}
		parts, names = append(parts, part), names[max(1, len(numbers)):]
	}
	return strings.Join(parts, ",")
}

// hostRanges joins consecutive numbers whose zeros pad them to the length of the first.
func hostRanges(numbers []string) string {
	var ranges []string
	for len(numbers) > 0 {
		text, n := numbers[0], 1
		for n < len(numbers) && numbers[n] == fmt.Sprintf("%0*d", len(numbers[0]), number(numbers[0])+int64(n)) {
			n++
		}
		if n > 1 {
			text += "-" + numbers[n-1]
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return strings.Join(ranges, ",")
}

// SortHosts sorts names as Slurm does, in which n9 comes before n10.
func SortHosts(names []string) {
	slices.SortFunc(names, func(a, b string) int {
		prefixA, digitsA := splitHost(a)
		prefixB, digitsB := splitHost(b)
		return cmp.Or(cmp.Compare(prefixA, prefixB), cmp.Compare(len(digitsA), len(digitsB)), cmp.Compare(digitsA, digitsB))
	})
}
