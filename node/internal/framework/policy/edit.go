package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cedar-policy/cedar-go"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
)

// This file keeps a new text from ending rules that its author may not have seen.

// digestComment is the first line of client.Policy.Editable.
var digestComment = lazyregexp.New(`(?m)^[ \t]*// digest (sha256:\w+)(?:, version (\d+))?[ \t\r]*(?:\n|\z)`)

// Edit is a text that is to replace the rules.
type Edit struct {
	Text string // without its digest

	digest  string // of the rules that it was derived from, or ""
	version string // of those, or ""; several versions can have the same rules
}

// ReadEdit takes the comments with digests out of a text. The first one counts.
func ReadEdit(text string) Edit {
	e := Edit{Text: digestComment().ReplaceAllString(text, "")}
	if match := digestComment().FindStringSubmatch(text); match != nil {
		e.digest, e.version = match[1], match[2]
	}
	return e
}

// Check says why the edit may not replace the current rules, or returns nil. The history has the oldest first.
func (e Edit) Check(current string, history []fsm.Revision) error {
	now, next := rulesOf(current), rulesOf(e.Text)
	ended := slices.DeleteFunc(slices.Clone(now), func(r rule) bool { return hasRule(next, r) })
	if e.digest == "" {
		forbids := slices.DeleteFunc(ended, func(r rule) bool { return !r.forbids })
		return refuseEdit(forbids, "these rules have no digest, and would end %s")
	}
	added := slices.DeleteFunc(next, func(r rule) bool { return hasRule(now, r) })
	since, complete := e.versionsSince(history)
	versionsWith, everHad := map[string]int{}, map[string]bool{}
	for _, version := range since {
		for _, r := range rulesOf(version.Policy) {
			versionsWith[r.text]++
			everHad[r.beforeDeletions()] = true
		}
	}
	newer := slices.DeleteFunc(ended, func(r rule) bool { return complete && versionsWith[r.text] == len(since) })
	if err := refuseEdit(newer, "the policy has changed since the digest in these rules, and they would end %s"); err != nil {
		return err
	}
	removed := slices.DeleteFunc(added, func(r rule) bool { return complete && !everHad[r.beforeDeletions()] })
	return refuseEdit(removed, "the policy has changed since the digest in these rules, and they could bring back %s")
}

// versionsSince returns the version that the edit was derived from, and all later ones. Without that version it
// returns all: the edit may be from another cluster, or a deletion has rewritten its version. Those are not
// complete if the history has lost its oldest.
func (e Edit) versionsSince(history []fsm.Revision) (since []fsm.Revision, complete bool) {
	complete = len(history) == 0 || history[0].Version == 1
	if complete {
		history = slices.Concat([]fsm.Revision{{}}, history) // version 0 is not stored
	}
	base := -1
	for i, r := range history {
		if fsm.PolicyDigest(r.Policy) != e.digest {
			continue
		}
		base = i
		if strconv.FormatUint(r.Version, 10) == e.version {
			break
		}
	}
	return history[max(0, base):], complete || base >= 0
}

// refuseEdit returns nil for no rules. The format takes their description.
func refuseEdit(rules []rule, format string) error {
	if len(rules) == 0 {
		return nil
	}
	described := fmt.Sprintf("the rule %.300s", strings.Join(strings.Fields(rules[0].text), " "))
	if len(rules) > 1 {
		described += fmt.Sprintf(" and %d more", len(rules)-1)
	}
	return fmt.Errorf("%s\nMake your change in the output of 'holdfast policy show', or replace all rules with --replace", fmt.Sprintf(format, described))
}

// rule is one rule without its layout, comments and annotations.
type rule struct {
	text    string
	forbids bool
}

// rulesOf returns each rule of a text once, in the order of their texts.
func rulesOf(text string) (rules []rule) {
	list, _ := cedar.NewPolicyListFromBytes(ownRules, []byte(text)) // Validate reports errors
	for _, p := range list {
		tree := *p.AST()
		tree.Annotations = nil
		rules = append(rules, rule{string(tree.MarshalCedar()), p.Effect() == cedar.Forbid})
	}
	slices.SortFunc(rules, compareRules)
	return slices.Compact(rules)
}

func compareRules(a, b rule) int { return strings.Compare(a.text, b.text) }

func hasRule(sorted []rule, r rule) bool {
	_, found := slices.BinarySearchFunc(sorted, r, compareRules)
	return found
}

// beforeDeletions returns the text that the rule had before any user or namespace in it was deleted.
func (r rule) beforeDeletions() string {
	text := strings.ReplaceAll(r.text, `Principal::"`+fsm.FormerPrincipal(""), `Principal::"`+fsm.User{}.Principal())
	return strings.ReplaceAll(text, `::"`+fsm.FormerNamespace(""), `::"`)
}

// Revived returns the deleted users and namespaces of the current rules that a text has in their
// place, as a file that was not updated does. They are given as user:NAME and namespace NAME.
func Revived(current, text string) (names []string) {
	before, after := countNames(current), countNames(text)
	for id := range before {
		revived, isDeleted := id, false
		var name string
		switch id.Type {
		case typePrincipal:
			name, isDeleted = strings.CutPrefix(string(id.ID), fsm.FormerPrincipal(""))
			name = fsm.User{Name: name}.Principal()
			revived = uid(id.Type, name)
		case typeTenant, typeNamespace, typeSecret:
			name, isDeleted = strings.CutPrefix(string(id.ID), fsm.FormerNamespace(""))
			revived = uid(id.Type, name)
			name, _, _ = strings.Cut("namespace "+name, "/")
		}
		if isDeleted && after[revived] > before[revived] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func countNames(text string) map[cedar.EntityUID]int {
	counts := map[cedar.EntityUID]int{}
	list, _ := cedar.NewPolicyListFromBytes(ownRules, []byte(text)) // Validate reports errors
	for _, p := range list {
		_ = visitNames(p, func(id cedar.EntityUID) { counts[id]++ }) // likewise
	}
	return counts
}
