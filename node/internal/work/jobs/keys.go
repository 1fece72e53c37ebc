package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/feature"
)

// A step's keys are stored like its lines, in ascending order. Each record has the name of
// the key's directory and then its ID. So equal sets of keys have equal digests.

const (
	// keySeparator sorts before every byte of a value, so IDs sort as lists of values do.
	keySeparator = "\x01"
	maxKeyBytes  = 1024
	// maxDirBytes leaves space for a suffix and for long paths below it.
	maxDirBytes = 100
)

// Key identifies an element of a step.
type Key struct {
	ID  string // from KeyID
	Dir string // a file name that is safe everywhere, and unique in the step
}

// KeyID joins the values of a key.
func KeyID(values []string) (string, error) {
	id := strings.Join(values, keySeparator)
	if len(id) > maxKeyBytes {
		return "", fmt.Errorf("its key has %d bytes (max %d)", len(id), maxKeyBytes)
	}
	if strings.Contains(id, "\x00") || strings.Count(id, keySeparator) != len(values)-1 {
		return "", fmt.Errorf("its key %.100q has a byte 0 or 1", values)
	}
	return id, nil
}

// Values returns those of the key's columns.
func (k Key) Values() []string { return strings.Split(k.ID, keySeparator) }

// String returns the key as users write it.
func (k Key) String() string { return strings.ReplaceAll(k.ID, keySeparator, ",") }

// Index returns the key's HOLDFAST_ARRAY_INDEX. It is from 1 to 2^31-1, which R, NumPy and shells all take as a seed.
// Among 1,000 keys, two have the same with a chance of 1 in 4,000. Users' results depend on it, so it must never change.
func (k Key) Index() int64 {
	sum := sha256.Sum256([]byte(k.ID))
	return 1 + int64(binary.BigEndian.Uint64(sum[:])%math.MaxInt32)
}

// Selectors returns the texts that select the key: its directory, and its first one or more values.
func (k Key) Selectors() []string {
	selectors, text := []string{k.Dir}, k.String()
	for i := range len(k.ID) {
		if k.ID[i] == keySeparator[0] {
			selectors = append(selectors, text[:i])
		}
	}
	return append(selectors, text)
}

// IsAmong reports whether one of some texts selects the key.
func (k Key) IsAmong(texts map[string]bool) bool {
	return slices.ContainsFunc(k.Selectors(), func(text string) bool { return texts[text] })
}

var windowsDevice = lazyregexp.New(`(?i)^(con|prn|aux|nul|(com|lpt)[0-9])(\.|$)`)

// safeName returns a file name that needs no quotes, is not hidden, and is not read as an option.
func safeName(id string) string {
	var name strings.Builder
	for _, r := range norm.NFC.String(id) {
		first := name.Len() == 0
		safe := unicode.IsLetter(r) || unicode.IsDigit(r) || !first && (r == '.' || r == '-' || unicode.IsMark(r) && !isInvisible(r))
		if !safe {
			r = '_'
		}
		name.WriteRune(r)
		if name.Len() >= maxDirBytes {
			break
		}
	}
	text := name.String()
	if before, found := strings.CutSuffix(text, "."); found { // Windows drops it
		text = before + "_"
	}
	if strings.ContainsRune("aclnpACLNP", rune(text[0])) && windowsDevice.MatchString(text) {
		return "_" + text
	}
	return text
}

// isInvisible reports whether a file system may ignore a mark.
func isInvisible(r rune) bool {
	return unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// FoldedName is equal for names that a file system may take to be the same.
func FoldedName(name string) string {
	if !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return strings.ToLower(name)
	}
	return norm.NFKD.String(cases.Fold().String(strings.ToUpper(norm.NFKD.String(name))))
}

// DirNames returns a directory for each of some distinct IDs. Those whose safe names collide
// all get a hash of their ID too, so that none of them has a name that another could expect.
func DirNames(ids []string) []string {
	names := make([]string, len(ids))
	first := make(map[string]int32, len(ids))
	collides := make([]bool, len(ids))
	for i, id := range ids {
		names[i] = safeName(id)
		folded := FoldedName(names[i])
		if other, taken := first[folded]; taken {
			collides[i], collides[other] = true, true
		} else {
			first[folded] = int32(i)
		}
	}
	for i, id := range ids {
		if collides[i] {
			hash := sha256.Sum256([]byte(id))
			names[i] = fmt.Sprintf("%s~%x", names[i], hash[:8]) // no safe name has a tilde
		}
	}
	return names
}

// StoreKeys stores a step's keys, for StepPlan.Keys. The IDs must be distinct and ascending.
func StoreKeys(ctx context.Context, h *feature.Host, namespace string, ids []string) (digest string, err error) {
	dirs := DirNames(ids)
	return StreamLines(ctx, h, namespace, func(add func(string) error) error {
		for i, id := range ids {
			if err := add(dirs[i] + keySeparator + id); err != nil {
				return err
			}
		}
		return nil
	})
}

// ReadKey returns the key of an element. Its error is ErrItemsExpired if the step has no stored keys.
func ReadKey(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, position int) (Key, error) {
	if _, stored := fsm.Blobs.Get(h.State, namespace+"/"+step.Keys); !stored {
		return Key{}, ErrItemsExpired
	}
	record, err := readLine(ctx, h, namespace, step.Keys, position)
	dir, id, _ := strings.Cut(record, keySeparator)
	return Key{ID: id, Dir: dir}, err
}

// PositionsOfKeys is Positions for texts that select keys.
func PositionsOfKeys(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, texts []string) (positions []int, _ error) {
	used := map[string]bool{}
	for _, text := range texts {
		used[text] = false
	}
	for position := range step.Size() {
		key, err := ReadKey(ctx, h, namespace, step, position)
		if err != nil {
			return nil, err
		}
		selected := false
		for _, text := range key.Selectors() {
			if _, wanted := used[text]; wanted {
				used[text], selected = true, true
			}
		}
		if selected {
			positions = append(positions, position)
		}
		if len(positions) > maxPositions {
			return nil, fmt.Errorf("selects more than %d tasks", maxPositions)
		}
	}
	for _, text := range texts {
		if !used[text] {
			return nil, fmt.Errorf("step %q has no key %.100q", step.Name, text)
		}
	}
	return positions, nil
}

// JoinColumns returns, for each key column of an Each need's source, the step's column that must equal it, or "".
func JoinColumns(step, source *fsm.StepPlan, n fsm.Need) []string {
	for _, join := range step.Joins {
		if n.Role != "" && join.Role == n.Role {
			return join.Columns
		}
	}
	columns := make([]string, len(source.KeyColumns))
	for i, column := range source.KeyColumns {
		if slices.Contains(step.KeyColumns, column) {
			columns[i] = column
		}
	}
	return columns
}

// Merges reports whether an element of a step can have several partners by an Each need, whose source has further key columns.
func Merges(step, source *fsm.StepPlan, n fsm.Need) bool {
	return slices.Contains(JoinColumns(step, source, n), "")
}
