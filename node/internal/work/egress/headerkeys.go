package egress

import (
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// This file decides which values of header rules are hidden in responses. A rule does not say
// whether it holds a key. Hiding an ordinary value damages responses, but showing a key is worse,
// so a value is hidden unless something says that it is ordinary.

// minKeyBytes tells a key from a value such as a version, which responses must be able to contain.
const minKeyBytes = 12

var (
	publicHeaders = []string{"Accept", "Accept-Language", "Content-Type", "Origin", "Referer", "User-Agent"}

	mentionsKey = lazyregexp.New(`(?i)auth|key|token|secret|pass|pwd|cred|cookie|session|signature|bearer|jwt|licen[cs]e|access|private`)
	// namesSetting matches headers that say for whom or how a request is made.
	namesSetting = lazyregexp.New(`(?i)(^|[-_])((tenant|org|organi[sz]ation|project|account|workspace|team|user|customer|region|env|environment|model|version|beta|title|referer)([-_]?(id|name))?|(request|trace|correlation|sandbox)[-_]?id)$`)
	// plainWords matches two or three words or small numbers, as in eu-central-1. More may be a passphrase.
	plainWords = lazyregexp.New(`^[A-Z]?[a-z]{1,11}([-_./]([A-Z]?[a-z]{1,11}|v?\d{1,4})){1,2}[,;]?$`)
)

// keysIn returns the parts of a header's value that may be keys.
func keysIn(name, value string) (keys []string) {
	if slices.Contains(publicHeaders, name) {
		return nil
	}
	declared := mentionsKey.MatchString(name)
	if !declared && namesSetting.MatchString(name) {
		return nil
	}
	for word := range strings.FieldsSeq(value) { // as in "Bearer KEY"
		ordinary := !declared && plainWords.MatchString(word) && !mentionsKey.MatchString(value)
		if len(word) >= minKeyBytes && !ordinary {
			keys = append(keys, word)
		}
	}
	return keys
}
