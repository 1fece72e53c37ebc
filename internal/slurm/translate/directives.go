package translate

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// The options that describe a job, for NewParser.
const (
	honoured = `job-name|J= output|o= error|e= input|i= open-mode= chdir|workdir|D= partition|p= time|t= comment=
		mem= mem-per-cpu= mem-per-gpu= tmp= nodes|N= ntasks|n= ntasks-per-node|tasks-per-node= cpus-per-task|c= mincpus= exclusive
		gres= gpus|G= gpus-per-node= gpus-per-task= gpu-bind= cpus-per-gpu= constraint|C= nodelist|w= exclude|x=
		distribution|m= spread-job use-min-nodes
		dependency|d= kill-on-invalid-dep= begin|b= hold|H nice signal= requeue no-requeue export= quiet|Q verbose|v version|V`

	// ignored options cannot change a job's results. formGang refuses those that could on several nodes, and checkSupported real licences.
	ignored = `mail-type= mail-user= account|A= qos|q= reservation= wckey= clusters|cluster|M= cluster-constraint= prefer= priority=
		time-min= hint= threads-per-core= ntasks-per-core= ntasks-per-socket= sockets-per-node= cores-per-socket= extra-node-info|B=
		cpu-freq= gpu-freq= mem-bind= gres-flags= switches= contiguous no-kill|k oversubscribe|share|s overcommit|O
		acctg-freq= propagate get-user-env wait-all-nodes= network= mcs-label= delay-boot= power= reboot
		core-spec|S= thread-spec= profile= licenses|L=`

	unsupported = `deadline= bb= bbf= container= container-image= container-mounts= uid= gid= export-file= nodefile|F=
		ntasks-per-gpu= gpus-per-socket= batch=`

	// SbatchOptions are those of sbatch and of directives.
	SbatchOptions = honoured + " " + ignored + " " + unsupported + " array|a= wrap= parsable wait|W test-only ignore-pbs"
	// SrunOptions are those of srun outside a job.
	SrunOptions = honoured + " " + ignored + " " + unsupported + " pty label|l unbuffered|u mpi= cpu-bind|cpu_bind= kill-on-bad-exit|K exact overlap preserve-env|E jobid!= " +
		"disable-status!|X threads!|T= slurmd-debug!= wait!|W= relative!|r= accel-bind!="
)

// Script is a batch script, and what its comments ask for.
type Script struct {
	Name     string // for messages
	Path     string // absolute; empty unless it is from a file
	Text     string
	Wrapped  bool // Text is from --wrap
	Options  Options
	Warnings []string

	foreign error // it has only another scheduler's directives
}

// ReadScript reads the directives before a script's first command.
func ReadScript(name, text string) (*Script, error) {
	switch {
	case strings.TrimSpace(text) == "":
		return nil, errors.New("the batch script is empty")
	case strings.HasPrefix(text, "\uFEFF"):
		return nil, fmt.Errorf("%s starts with a byte order mark: save it as UTF-8 without one, for example with dos2unix", name)
	case strings.HasPrefix(text, "\xFF\xFE"), strings.HasPrefix(text, "\xFE\xFF"):
		return nil, fmt.Errorf("%s starts with the byte order mark of UTF-16: save it as UTF-8, for example with dos2unix", name)
	case !strings.HasPrefix(text, "#!"):
		return nil, fmt.Errorf("%s does not look like a batch script: its first line must name an interpreter, as in #!/bin/sh", name)
	case strings.Contains(text, "\x00"):
		return nil, fmt.Errorf("%s contains a NUL byte: to run a program, use --wrap", name)
	case strings.Contains(text, "\r\n"):
		return nil, fmt.Errorf(`%s has DOS line breaks (\r\n): convert it, for example with dos2unix`, name)
	}
	s, parser := &Script{Name: name, Text: text}, NewParser(SbatchOptions)
	number, inHeader := 0, true
	for line := range strings.SplitSeq(text, "\n") {
		number++
		rest, isDirective := strings.CutPrefix(line, "#SBATCH")
		if !isDirective {
			rest, isDirective = strings.CutPrefix(line, "#SLURM ")
		}
		trimmed := strings.TrimSpace(line)
		switch {
		case isDirective && !inHeader:
			s.Warnings = append(s.Warnings, fmt.Sprintf("%s:%d: as in Slurm, directives after the first command have no effect", name, number))
			return s, nil
		case isDirective:
			if err := s.addDirective(parser, fmt.Sprintf("%s:%d", name, number), rest); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", name, number, err)
			}
		case inHeader && s.foreign == nil && (strings.HasPrefix(line, "#PBS ") || strings.HasPrefix(line, "#BSUB ")):
			s.foreign = fmt.Errorf("%s:%d: #PBS and #BSUB lines are not read: use #SBATCH, or pass --ignore-pbs", name, number)
		case trimmed != "" && trimmed[0] != '#':
			inHeader = false
		}
	}
	return s, nil
}

func (s *Script) addDirective(parser *Parser, where, text string) error {
	words, err := splitDirective(text)
	if err != nil {
		return err
	}
	options, rest, err := parser.Parse(words, false)
	switch {
	case err != nil:
		return err
	case slices.Contains(rest, "hetjob") || slices.Contains(rest, "packjob"):
		return errors.New("heterogeneous jobs are not supported: submit each part as a job")
	case len(rest) > 0:
		return fmt.Errorf("invalid directive: %q is not an option", rest[0])
	}
	for _, o := range options {
		o.Where = where
		s.Options = append(s.Options, o)
	}
	return nil
}

// splitDirective follows Slurm rather than the shell: nothing is expanded, a backslash
// escapes inside any quotes, and an unquoted # starts a comment even within a word.
func splitDirective(text string) (words []string, err error) {
	var word []byte
	var quote byte
	endWord := func() {
		if len(word) > 0 {
			words = append(words, string(word))
		}
		word = nil
	}
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			word = append(word, text[i])
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word = append(word, c)
		case c == '"' || c == '\'':
			quote = c
		case c == '#':
			i = len(text)
		case strings.IndexByte(" \t\r\v\f", c) >= 0:
			endWord()
		default:
			word = append(word, c)
		}
	}
	if quote != 0 {
		return nil, fmt.Errorf("unmatched %c", quote)
	}
	endWord()
	return words, nil
}

// namesIn returns the long names of some options for NewParser.
func namesIn(options string) (names []string) {
	for option := range strings.FieldsSeq(options) {
		name, _, _ := strings.Cut(strings.TrimSuffix(option, "="), "|")
		names = append(names, name)
	}
	return names
}

// fileSystemPattern matches the licences with which sites hold jobs back while a file system is down. They have no count.
var fileSystemPattern = lazyregexp.New(`(?i)^(\w*scratch\w*|project\w?|cfs|sps|common)$`)

func isRealLicence(entry string) bool { return !fileSystemPattern().MatchString(entry) }

// checkSupported refuses what would change the result.
func checkSupported(options Options) error {
	if o, _ := options.Last("licenses"); slices.ContainsFunc(Options{o}.List("licenses"), isRealLicence) {
		return o.Errorf("licences are not counted here, so more jobs could run than they allow: use --dependency=singleton, or an array with a limit such as %%2")
	}
	if o, ok := options.Last("relative"); ok {
		return o.Errorf("this option is for a step of a running job")
	}
	refused := slices.Concat(namesIn(unsupported), onlyInVariables)
	if o, ok := options.Last(refused...); ok {
		return o.Errorf("this option is not supported")
	}
	return nil
}

// Notices returns the warnings about what is ignored without changing the job's result.
func (s *Submission) Notices() (warnings []string) {
	var unused []string
	for _, name := range namesIn(ignored) {
		if s.Options.Has(name) {
			unused = append(unused, "--"+name)
		}
	}
	if len(unused) > 0 {
		warnings = append(warnings, "these options have no effect here: "+strings.Join(unused, ", "))
	}
	if s.Script != nil {
		warnings = append(warnings, s.Script.Warnings...)
	}
	return warnings
}
