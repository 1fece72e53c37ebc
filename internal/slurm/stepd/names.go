package stepd

import (
	"strconv"
	"strings"
)

// ExpandName fills in a pattern for a log file. It keeps the symbols that values lacks.
func ExpandName(pattern string, values map[byte]string) string {
	if strings.Contains(pattern, `\`) {
		return strings.ReplaceAll(pattern, `\`, "")
	}
	var name strings.Builder
	for {
		before, after, found := strings.Cut(pattern, "%")
		rest := strings.TrimLeft(after, "0123456789")
		if !found || rest == "" {
			return name.String() + pattern
		}
		digits, letter := after[:len(after)-len(rest)], rest[0]
		value, known := values[letter]
		switch {
		case letter == '%':
			value = "%"
		case !known:
			value = "%" + digits + rest[:1]
		case strings.IndexByte("AajJnt", letter) >= 0:
			width, _ := strconv.Atoi(digits) // 0 without digits
			value = strings.Repeat("0", max(0, min(width, 10)-len(value))) + value
		}
		name.WriteString(before + value)
		pattern = rest[1:]
	}
}

// SplitExport splits at commas outside quotes, and returns at least one item.
func SplitExport(list string) []string {
	var items []string
	var item []byte
	var quote byte
	for _, c := range []byte(list) {
		switch {
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && c == ',':
			items, item = append(items, string(item)), nil
		default:
			item = append(item, c)
		}
	}
	return append(items, string(item))
}
