package client

import "testing"

func TestSplitInputURL(t *testing.T) {
	for word, want := range map[string][2]string{
		"s3://lab":                   {"s3://lab", ""},
		"s3://lab/a.bin:b":           {"s3://lab/a.bin", "b"},
		"https://host:8443/a":        {"https://host:8443/a", ""},
		"https://[::1]:8443/a:d/":    {"https://[::1]:8443/a", "d/"},
		"s3://lab/at 10:00.csv:":     {"s3://lab/at 10:00.csv", ""},
		"s3://lab/at 10:00.csv:name": {"s3://lab/at 10:00.csv", "name"},
	} {
		if url, name := SplitInputURL(word); !IsURL(word) || [2]string{url, name} != want {
			t.Errorf("%s: %q and %q", word, url, name)
		}
	}
	if IsURL("c://data") || IsURL("dir/s3://x") {
		t.Error("a path passes for a URL")
	}
}
