package sshpool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kevinburke/ssh_config"

	"holdfast/internal/lazyregexp"
)

// The library reads neither quotes in Include nor a second criterion in Match, and
// reports no error. Such lines become these keywords before it sees them.
const (
	includeKey     = "HoldfastInclude"          // an index into configFile.includes
	unsupportedKey = "HoldfastUnsupportedMatch" // the file and line
)

const maxIncludeDepth = 16 // as in OpenSSH

var (
	directive     = lazyregexp.New(`(?i)^\s*(include|match)(?:\s*=|\s)(.*)`)
	argument      = lazyregexp.New(`#.*|(?:"[^"]*"|'[^']*'|\S)+`)
	quoted        = lazyregexp.New(`"([^"]*)"|'([^']*)'`)
	matchCriteria = strings.Fields("all canonical command exec final host localnetwork localuser originalhost sessiontype tagged user version")
)

type configFile struct {
	*ssh_config.Config
	includes [][]*configFile
}

// readConfigs skips files that do not exist. A relative Include is looked up in dir.
func readConfigs(paths []string, home, dir string, depth int) (configs []*configFile, err error) {
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if depth > maxIncludeDepth {
			return nil, fmt.Errorf("%s includes itself", path)
		}
		c, lines := &configFile{}, strings.Split(string(text), "\n")
		for i, line := range lines {
			m := directive().FindStringSubmatch(line)
			switch {
			case m == nil:
			case strings.EqualFold(m[1], "match"):
				lines[i] = rewriteMatch(arguments(m[2]), fmt.Sprintf("%s:%d", path, i+1))
			default:
				included, err := readConfigs(includedFiles(arguments(m[2]), home, dir), home, dir, depth+1)
				if err != nil {
					return nil, err
				}
				lines[i], c.includes = fmt.Sprint(includeKey, " ", len(c.includes)), append(c.includes, included)
			}
		}
		if c.Config, err = ssh_config.DecodeBytes([]byte(strings.Join(lines, "\n"))); err != nil {
			return nil, fmt.Errorf("%s: %w; pass another file with --ssh-config", path, err)
		}
		configs = append(configs, c)
	}
	return configs, nil
}

func arguments(text string) (args []string) {
	for _, word := range argument().FindAllString(text, -1) {
		if !strings.HasPrefix(word, "#") {
			args = append(args, quoted().ReplaceAllString(word, "$1$2"))
		}
	}
	return args
}

func includedFiles(patterns []string, home, dir string) (files []string) {
	for _, pattern := range patterns {
		if rest, ok := strings.CutPrefix(pattern, "~/"); ok {
			pattern = filepath.Join(home, rest)
		} else if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(dir, pattern)
		}
		matches, _ := filepath.Glob(pattern) // a malformed pattern matches nothing
		files = append(files, matches...)
	}
	return files
}

// rewriteMatch keeps the first criterion, and marks a block that has more.
func rewriteMatch(args []string, place string) string {
	mark, first := "", 1
	if len(args) > 0 && strings.EqualFold(args[0], "host") {
		first = 2 // its pattern may be any word
	}
	for i := first; i < len(args); i++ {
		if name, _, _ := strings.Cut(strings.TrimPrefix(args[i], "!"), "="); slices.Contains(matchCriteria, strings.ToLower(name)) {
			args, mark = args[:i], "\n"+unsupportedKey+" "+place
		}
	}
	return "Match " + strings.ReplaceAll(strings.Join(args, " "), ",", " ") + mark
}

func (p *Pool) configValues(alias, key string) []string { return valuesIn(p.configs, alias, key) }

func valuesIn(configs []*configFile, alias, key string) (values []string) {
	for _, c := range configs {
		for _, host := range c.Hosts {
			if !host.Matches(alias) {
				continue
			}
			for _, node := range host.Nodes {
				kv, ok := node.(*ssh_config.KV)
				if ok && strings.EqualFold(kv.Key, key) {
					values = append(values, kv.Value)
				} else if ok && kv.Key == includeKey {
					if i, err := strconv.ParseUint(kv.Value, 10, 16); err == nil && int(i) < len(c.includes) {
						values = append(values, valuesIn(c.includes[i], alias, key)...)
					}
				}
			}
		}
	}
	return values
}
