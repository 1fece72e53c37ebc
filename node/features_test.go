package node

import (
	"slices"
	"strings"
	"testing"

	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/security/ratelimit"
	"holdfast/node/internal/storage/workdir"
)

// guards P8
func TestSecurityControlsAreListed(t *testing.T) {
	if err := requireControls(features); err != nil {
		t.Error(err)
	}
	without := slices.DeleteFunc(slices.Clone(features), func(f feature.Feature) bool { return f == ratelimit.Feature })
	if err := requireControls(without); err == nil || !strings.Contains(err.Error(), "rate limiter") {
		t.Errorf("without the rate limiter: %v", err)
	}
}

func TestEveryFeatureIsListedOnce(t *testing.T) {
	for _, f := range feature.Defined() {
		if i := slices.Index(features, f); i < 0 || slices.Contains(features[i+1:], f) {
			t.Errorf("%v must be listed once in features", f)
		}
	}
}

// A source that is not listed compiles, and its tasks start without its files.
func TestEveryInputSourceIsListedOnce(t *testing.T) {
	for _, source := range workdir.AllInputs() {
		if i := slices.Index(inputSources, source); i < 0 || slices.Contains(inputSources[i+1:], source) {
			t.Errorf("the source %q must be listed once in inputSources", source)
		}
	}
}
