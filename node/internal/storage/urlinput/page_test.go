package urlinput

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"holdfast/chaos/suite"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/lib/share"
)

// guards P10
func TestPagesAreMeasuredBeforeTheyAreDecoded(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	entry := func(key string) string {
		return fmt.Sprintf("<Contents><Key>%s</Key><LastModified>2024-01-01T00:00:00.000Z</LastModified><ETag>&quot;%032d&quot;</ETag><Size>1</Size>"+
			"<StorageClass>STANDARD</StorageClass></Contents>", key, 0)
	}
	for name, c := range map[string]struct {
		page    string
		status  int
		objects int // 0 if the page is refused
	}{
		"longest keys":              {page: strings.Repeat(entry(strings.Repeat("%C3%A9", 512)), 1000), objects: 1000},
		"a store that never pages":  {page: strings.Repeat(entry("Contents/year=2024/a"), 10_000), objects: 10_000},
		"empty entries":             {page: strings.Repeat("<Contents/>", 180_000)},
		"entries in a namespace":    {page: strings.Repeat("<s:Contents/>", 100_000)},
		"grants":                    {page: "<Contents>" + strings.Repeat("<Grant/>", 250_000) + "</Contents>"},
		"attributes":                {page: "<a" + strings.Repeat(` b=""`, 400_000) + "/>"},
		"one long text":             {page: entry(strings.Repeat("a", 2*maxPageBytes))},
		"nested elements, as error": {page: strings.Repeat("<a>", 330_000), status: http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			page := "<ListBucketResult>" + c.page + "</ListBucketResult>"
			host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(max(c.status, http.StatusOK))
				_, _ = io.WriteString(w, page)
			}))
			defer host.Close()
			bucket, err := s3.OpenWith(s3.Config{URL: host.URL, Name: "lab", Region: "r"}, s3.NewPacer(meteredPages{host.Client().Transport}))
			if err != nil {
				t.Fatal(err)
			}
			budget := share.NewBudget("listings", listingBytes, 1)
			account := budget.NewAccount("a")
			defer account.Close()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			objects := 0
			err = bucket.Walk(withPageMeter(t.Context(), account), "", func(minio.ObjectInfo) error {
				objects++
				return nil
			})
			runtime.ReadMemStats(&after)
			if objects != c.objects || errors.Is(err, errLargePage) != (c.objects == 0) {
				t.Errorf("%d objects, %v; want %d", objects, err, c.objects)
			}
			if allocated := after.TotalAlloc - before.TotalAlloc; c.objects == 0 && allocated > maxPageCost {
				t.Errorf("the refusal took %d MiB", allocated>>20)
			}
		})
	}
}

// The digest of a listing is its prefix's version, so its bytes must not change.
func TestListingIsWrittenAsOneJSONArray(t *testing.T) {
	objects := []object{{"a<b", 1, `"x"`}, {"c", 0, `"y"`}}
	want, _ := json.Marshal(objects)
	var got strings.Builder
	if err := writeListing(&got, objects); err != nil || got.String() != string(want) {
		t.Errorf("%s, %v; want %s", &got, err, want)
	}
}
