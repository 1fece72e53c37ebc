package stepd

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// maxHosts bounds what a host list expands to.
const maxHosts = 1 << 16

var errTooManyHosts = fmt.Errorf("the list has more than %d hosts", maxHosts)

// Hostnames expands a list such as gpu[01-03,07],big.
func Hostnames(list string) (hosts []string, err error) {
	prefixes := []string{""}
	for list != "" {
		end := strings.IndexAny(list+",", ",[")
		suffixes := []string{list[:end]}
		switch list[0] {
		case ',':
			hosts, prefixes, list = append(hosts, prefixes...), []string{""}, list[1:]
			continue
		case '[':
			end = strings.IndexByte(list, ']') + 1
			if end == 0 {
				return nil, errors.New("a [ has no ]")
			}
			if suffixes, err = hostNumbers(list[1 : end-1]); err != nil {
				return nil, err
			}
		}
		if len(hosts)+len(prefixes)*len(suffixes) > maxHosts {
			return nil, errTooManyHosts
		}
		var longer []string
		for _, prefix := range prefixes {
			for _, suffix := range suffixes {
				longer = append(longer, prefix+suffix)
			}
		}
		prefixes, list = longer, list[end:]
	}
	return slices.DeleteFunc(append(hosts, prefixes...), func(host string) bool { return host == "" }), nil
}

// hostNumbers pads each number to the length of the first of its range.
func hostNumbers(ranges string) (numbers []string, err error) {
	for part := range strings.SplitSeq(ranges, ",") {
		low, high, isRange := strings.Cut(part, "-")
		if !isRange {
			high = low
		}
		first, firstErr := strconv.ParseUint(low, 10, 63)
		last, lastErr := strconv.ParseUint(high, 10, 63)
		if firstErr != nil || lastErr != nil || last < first {
			return nil, fmt.Errorf("%.20q is not a number, or a range such as 01-12", part)
		}
		if last-first >= uint64(maxHosts-len(numbers)) {
			return nil, errTooManyHosts
		}
		for n := first; n <= last; n++ {
			numbers = append(numbers, fmt.Sprintf("%0*d", len(low), n))
		}
	}
	return numbers, nil
}
