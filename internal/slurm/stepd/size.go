package stepd

import (
	"errors"
	"strconv"
	"strings"
)

// ParseSize reads a size as Slurm does. It returns MiB, which is also the unit of a bare number.
func ParseSize(text string) (int64, error) {
	unit := strings.TrimLeft(text, "0123456789")
	digits := text[:len(text)-len(unit)]
	shift, known := map[string]int{"": 10, "K": 0, "KB": 0, "M": 10, "MB": 10, "G": 20, "GB": 20, "T": 30, "TB": 30}[strings.ToUpper(unit)]
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || !known || len(digits) > 9 {
		return 0, errors.New("want a whole number of MiB, or one with K, M, G or T")
	}
	mib := (n<<shift + 1023) >> 10
	if mib > 1<<30 {
		return 0, errors.New("is too large")
	}
	return mib, nil
}
