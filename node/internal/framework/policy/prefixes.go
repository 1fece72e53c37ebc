package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/bucket"
	"holdfast/internal/lazyregexp"
)

const typePrefix cedar.EntityType = "Prefix" // s3://BUCKET/PREFIX/; with what is below it

// actionUpload on a prefix lets a task's outputs be written there.
const actionUpload = "upload"

var prefixID = lazyregexp.New(`^s3://([^/*]+/)+$`)

func knownPrefix(id string) error {
	if !prefixID.MatchString(id) {
		return fmt.Errorf(`invalid Prefix::%q: want "s3://BUCKET/" or "s3://BUCKET/DIRECTORY/", with the last slash and without wildcards`, id)
	}
	return nil
}

// prefixParents puts s3://lab/a/b/ in s3://lab/a/.
func prefixParents(id string) []cedar.EntityUID {
	parent := id[:strings.LastIndexByte(strings.TrimSuffix(id, "/"), '/')+1]
	if len(parent) <= len("s3://") {
		return nil
	}
	return []cedar.EntityUID{uid(typePrefix, parent)}
}

func concernsUploads(id cedar.EntityUID) bool {
	return id.Type == typePrefix || id == uid(typeAction, actionUpload)
}

// decidesUploads leaves out a permit that names neither upload nor a prefix, as decidesEgress does.
func decidesUploads(rule *cedar.Policy) bool {
	decides := rule.Effect() == cedar.Forbid
	_ = visitNames(rule, func(id cedar.EntityUID) { decides = decides || concernsUploads(id) }) // newRules reports errors
	return decides
}

// addPrefixes records the prefixes that a valid rule names.
func (r *rules) addPrefixes(rule *cedar.Policy) error {
	// With ==, a forbid would protect nothing below the prefix.
	if eq, ok := rule.AST().Resource.(ast.ScopeTypeEq); ok && eq.Entity.Type == typePrefix {
		return fmt.Errorf("%s is a group of objects: write resource in %[1]s", eq.Entity)
	}
	return visitNames(rule, func(id cedar.EntityUID) {
		if id.Type == typePrefix && id.ID != "" {
			r.prefixes = append(r.prefixes, string(id.ID))
		}
	})
}

// refusedUpload also asks about the prefixes that rules name below the spec's, since the task chooses its files' names.
func (r *rules) refusedUpload(who cedar.Entity, spec *fsm.Spec) []client.ProblemField {
	if spec.OutputTo == nil {
		return nil
	}
	for _, prefix := range append([]string{spec.OutputTo.URL}, r.prefixes...) {
		if !strings.HasPrefix(prefix, spec.OutputTo.URL) {
			continue
		}
		if why := r.refuses(who, actionUpload, uid(typePrefix, prefix)); why != "" {
			return []client.ProblemField{{Location: "output_to", Message: why}}
		}
	}
	if why := r.forbidsPrefix(who, actionUpload, spec.OutputTo.URL, true); why != "" {
		return []client.ProblemField{{Location: "output_to", Message: why}}
	}
	return nil
}

// resolvedURL returns the place that the most lenient service takes an s3:// URL for.
func resolvedURL(url string) string {
	name, key, _ := strings.Cut(strings.TrimPrefix(url, "s3://"), "/")
	return "s3://" + strings.ToLower(name) + "/" + bucket.Resolved(key)
}

// forbidsPrefix names a rule that forbids an action in a URL's directory, however that is spelled,
// or returns "". With below, the action concerns every key that starts with the URL.
func (r *rules) forbidsPrefix(who cedar.Entity, action, url string, below bool) string {
	resolved := resolvedURL(url)
	asked := []string{url, resolved}
	for _, named := range r.prefixes {
		place := resolvedURL(named)
		isBelow := below && strings.HasPrefix(place, resolved)
		isAliasAbove := place != named && strings.HasPrefix(resolved, place)
		if isBelow || isAliasAbove {
			asked = append(asked, named)
		}
	}
	for _, url := range slices.Compact(asked) {
		dir := uid(typePrefix, url[:strings.LastIndexByte(url, '/')+1])
		if r.forbids(who, action, dir) {
			return r.refuses(who, action, dir)
		}
	}
	return ""
}

// decidesReads selects the forbids that name a prefix. Whoever may use a bucket's key reads
// everything else, so that policies which know no prefixes keep their meaning.
func decidesReads(rule *cedar.Policy) bool {
	named := false
	_ = visitNames(rule, func(id cedar.EntityUID) { named = named || id.Type == typePrefix }) // newRules reports errors
	return named && rule.Effect() == cedar.Forbid
}

// ReadRule says why somebody may not read an s3:// URL, or returns "". With below, that includes
// every key that starts with the URL.
type ReadRule func(url string, below bool) string

// ReadRule returns that of a principal who has one of some roles. It is nil if no rule restricts reading, or if g is.
func (g *Grants) ReadRule(namespace, principal string, roles ...fsm.Role) ReadRule {
	if g == nil {
		return nil
	}
	r := g.current()
	if len(r.reads) == 0 {
		return nil
	}
	return func(url string, below bool) (why string) {
		for _, role := range roles {
			why = cmp.Or(why, r.forbidsPrefix(g.entity(principal, role, namespace), "read", url, below))
		}
		return why
	}
}
