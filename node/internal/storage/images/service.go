package images

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/diskspace"
)

// Service is a node's access to images. Its exported methods are for servers.
type Service struct {
	host      *feature.Host
	cache     *cache
	downloads *downloads
	pulls     *pullers
	unpacks   prometheus.Counter
	tags      memo[resolution]
	contents  memo[Summary]
	logins    memo[authn.AuthConfig] // from credential helpers, by registry
	throttles recent[*throttledError]
	outages   recent[givenUp]
	synced    atomic.Pointer[time.Time] // the last read barrier

	lastCacheBytes atomic.Int64 // the setting images.cache, as a server last told it
}

// evictionOrder comes after the blob cache, whose content is closer at hand.
const evictionOrder = 20

// Feature is the image service.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	cache, incomplete := openCache(filepath.Join(h.DataDir, "images"), h.Disk)
	h.Disk.AddCache(diskspace.Cache{Order: evictionOrder, Bytes: cache.idleBytes, Evict: cache.evict})
	fetched := &downloads{dir: filepath.Join(h.DataDir, "image-downloads"), disk: h.Disk}
	h.Disk.AddCache(diskspace.Cache{Order: evictionOrder - 1, Bytes: fetched.size, Evict: fetched.evict})
	h.Go(func(context.Context) {
		for _, dir := range incomplete {
			discard(dir)
		}
	})
	metrics := promauto.With(h.Metrics)
	metrics.NewGaugeFunc(prometheus.GaugeOpts{Name: "holdfast_image_cache_bytes", Help: "Size of this node's unpacked images."},
		func() float64 { return float64(cache.size()) })
	unpacks := metrics.NewCounter(prometheus.CounterOpts{Name: "holdfast_image_unpacks_total", Help: "Images that this node has unpacked."})
	s := &Service{host: h, cache: cache, downloads: fetched, unpacks: unpacks}
	s.pulls = newPullers()
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		s.pulls.close()
	})
	s.servePrefetches()
	if !h.WorkerOnly() {
		s.startWarmer()
		h.RPC.Handle(methodDocument, s.serveDocument)
	}
	return s, nil
})

var (
	cacheBytes = sizeSetting("images.cache", "Size of each node's cache of unpacked images.", "40GiB")
	maxBytes   = sizeSetting("images.max_size", "Largest image, as the sum of its unpacked layers.", "20GiB")
	mirrors    = settings.Define("images.mirrors", "URLs to contact instead of registries, by registry name.", map[string]string{}, checkMirrors)
)

// MaxBytes returns the size of the largest image.
func MaxBytes(r fsm.Reader) int64 { return maxBytes(r) }

func sizeSetting(name, description, fallback string) func(fsm.Reader) int64 {
	setting := settings.Define(name, description, fallback, func(text string) error {
		_, err := units.ParseSize(text)
		return err
	})
	return func(r fsm.Reader) int64 {
		n, _ := units.ParseSize(setting.Get(r)) // checked when it was set
		return n
	}
}

func checkRegistryName(registry string) error {
	if image, err := Parse(registry + "/any"); err != nil || registryOf(image) != registry {
		return fmt.Errorf("%.100q is not a registry name such as docker.io or registry.example.com:5000", registry)
	}
	return nil
}

func checkMirrors(all map[string]string) error {
	for registry, mirror := range all {
		if err := checkRegistryName(registry); err != nil {
			return err
		}
		u, err := url.Parse(mirror)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.ContainsAny(mirror, "@?#") {
			return fmt.Errorf("the mirror of %s must be an http or https URL without credentials or a query", registry)
		}
	}
	return nil
}

// invalid makes an error that trying again will not fix.
func invalid(format string, args ...any) error {
	return pipeline.Errorf(client.CodeInvalid, format, args...)
}
