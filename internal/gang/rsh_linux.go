package gang

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/gang/remote"
	"holdfast/internal/shell"
)

const (
	// rshErrorCode is ssh's after a failure of its own.
	rshErrorCode = 255

	// These options of ssh make no difference here. The second kind takes a value.
	ignoredSSHFlags, ignoredSSHOptions = "46ACKTXYakqtvxy", "BEFIbceilmop"
)

func init() {
	name := path.Base(RshProgram) // Open MPI passes only the last part
	if len(os.Args) == 0 || path.Base(os.Args[0]) != name {
		return
	}
	code, err := runRsh(os.Args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: error: %v\n", name, err)
		code = rshErrorCode
	}
	os.Exit(code)
}

// runRsh is RshProgram and ListenerCommand.
func runRsh(args []string) (code int, _ error) {
	if slices.Equal(args, []string{listenOption}) {
		listener, err := MemberOf(os.LookupEnv).Listen()
		if err == nil {
			listener.Serve(os.Environ(), nil)
		}
		return 0, err
	}
	call, err := parseRsh(args)
	if err != nil {
		return 0, err
	}
	hosts := readHosts()
	self := ownMember(hosts)
	rank, err := self.find(call.host, hosts)
	if err != nil {
		return 0, err
	}
	input := os.Stdin
	if call.noInput {
		input = nil
	}
	return self.Run(rank, remote.Request{Command: inShell(call.command, os.Getenv("PATH"))}, input)
}

// ownMember also works for a caller that has cleared its variables.
func ownMember(hosts string) Member {
	_, hasRank := os.LookupEnv(RankVariable)
	_, hasSize := os.LookupEnv(SizeVariable)
	if hasRank && hasSize {
		return MemberOf(os.LookupEnv)
	}
	const anySize = 254
	self := Member{Size: anySize}
	name, _ := os.Hostname()
	self.Rank, _ = self.find(name, hosts) // with a wrong one, no connection can be made
	return self
}

// rshCall is what ssh's arguments ask for.
type rshCall struct {
	host    string
	command []string
	noInput bool
}

// parseRsh takes options on both sides of the host, as ssh does.
func parseRsh(args []string) (call rshCall, _ error) {
	for hasOptions := true; len(args) > 0; {
		word := args[0]
		isOption := hasOptions && len(word) > 1 && word[0] == '-'
		if !isOption && call.host != "" {
			break
		}
		args = args[1:]
		if !isOption {
			call.host = word[strings.LastIndex(word, "@")+1:]
			continue
		}
		if word == "--" {
			hasOptions = false
			continue
		}
		rest := strings.TrimLeft(word[1:], ignoredSSHFlags+"n")
		call.noInput = call.noInput || strings.Contains(word[:len(word)-len(rest)], "n")
		switch {
		case rest == "":
		case !strings.Contains(ignoredSSHOptions, rest[:1]):
			return call, fmt.Errorf("ssh's option %s is not supported: members reach each other on any port, and & runs a command in the background", word)
		case len(rest) > 1: // it has its value
		case len(args) == 0:
			return call, fmt.Errorf("%s needs a value", word)
		default:
			args = args[1:]
		}
	}
	if call.host == "" {
		return call, errors.New("usage: $" + RshVariable + " [-n] MEMBER [COMMAND...]")
	}
	call.command = args
	return call, nil
}

// find returns the rank of the member that a host stands for, given the text of /etc/hosts.
func (m Member) find(host, hosts string) (int, error) {
	address := cmp.Or(lookUpHost(host, hosts), host)
	if host == "localhost" || strings.HasPrefix(address, "127.") || address == "::1" {
		return m.Rank, nil
	}
	for rank := range m.Size {
		if host == memberName(rank) || address == AddressText(rank) {
			return rank, nil
		}
	}
	return 0, fmt.Errorf("%s is not a member of this gang: want member-0 to member-%d", host, m.Size-1)
}

func readHosts() string {
	text, _ := os.ReadFile("/etc/hosts") // without it, members have only the names that their ranks give them
	return string(text)
}

func memberName(rank int) string { return "member-" + strconv.Itoa(rank) }

// HostNames returns the first name of each member in /etc/hosts.
func (m Member) HostNames() (names []string) {
	byAddress := map[string]string{}
	for line := range strings.Lines(readHosts()) {
		if fields := strings.Fields(line); len(fields) > 1 {
			byAddress[fields[0]] = fields[1]
		}
	}
	for rank := range m.Size {
		names = append(names, cmp.Or(byAddress[AddressText(rank)], memberName(rank)))
	}
	return names
}

// AddressText returns MemberAddress as text.
func AddressText(rank int) string {
	ip := MemberAddress(rank)
	return fmt.Sprintf("%d.%d.%d.%d", ip[0], ip[1], ip[2], ip[3])
}

// lookUpHost falls back on a name without its domain, which Open MPI removes. It returns "" if there is no such host.
func lookUpHost(host, hosts string) (address string) {
	for line := range strings.Lines(hosts) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		for _, name := range fields[min(1, len(fields)):] {
			if strings.EqualFold(name, host) {
				return fields[0]
			}
			if short, _, _ := strings.Cut(name, "."); strings.EqualFold(short, host) {
				address = cmp.Or(address, fields[0])
			}
		}
	}
	return address
}

// inShell joins words into one line for a shell, as ssh does. Without any, the shell reads its input.
// All members have the same image. If that has no shell, the words are the command itself.
func inShell(words []string, search string) []string {
	program := shell.FindProgram("bash", "/bin:/usr/bin")
	if program == "bash" {
		program = "/bin/sh"
	}
	if len(words) == 0 {
		return []string{program}
	}
	if _, err := os.Stat(program); err != nil {
		return append([]string{shell.FindProgram(words[0], search)}, words[1:]...)
	}
	return []string{program, "-c", strings.Join(words, " ")}
}
