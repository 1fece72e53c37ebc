package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/gang/remote"
)

const (
	// listenerTimeout is how long another member has to start its listener. All members start at about the same time.
	listenerTimeout = time.Minute
	// rshErrorCode is ssh's after a failure of its own.
	rshErrorCode = 255

	// These options of ssh make no difference here. The second kind takes a value.
	ignoredSSHFlags, ignoredSSHOptions = "46ACKTXYakqtvxy", "BEFIbceilmop"
)

// membership is a member's place in its gang.
type membership struct{ rank, size int }

// membership returns a gang of one outside any gang.
func (e environ) membership() membership {
	return membership{number(e[RankVariable]), max(1, number(e[GangSizeVariable]))}
}

func (m membership) listen() (*remote.Listener, error) {
	listener, err := remote.Listen(remote.Address{IP: MemberAddress(m.rank), Port: ListenerPort})
	if err != nil {
		return nil, fmt.Errorf("listen for the other members on port %d: %w", ListenerPort, err)
	}
	return listener, nil
}

func (m membership) dial(rank int) (*os.File, error) {
	conn, err := remote.Dial(MemberAddress(m.rank), remote.Address{IP: MemberAddress(rank), Port: ListenerPort}, listenerTimeout)
	if err != nil {
		return nil, fmt.Errorf("connect to member %d, which may have ended: %w", rank, err)
	}
	return conn, nil
}

// run lets a command in another member take this process's place: it gets its output and its signals, and gives it its exit code.
func (m membership) run(rank int, request remote.Request, input *os.File) error {
	streams := remote.Streams{Stdout: os.Stdout, Stderr: os.Stderr}
	if input != nil {
		streams.Stdin = input
	}
	conn, err := m.dial(rank)
	if err != nil {
		return err
	}
	signals := relayedSignals()
	command := remote.Start(conn, request, streams)
	go func() {
		for received := range signals {
			command.Signal(received.(syscall.Signal))
		}
	}()
	status, err := command.Wait()
	if err != nil {
		return fmt.Errorf("member %d: %w", rank, err)
	}
	return exitCode(codeOf(status))
}

// runRsh is RshProgram and ListenerCommand.
func runRsh(args []string) error {
	errorCode = rshErrorCode
	env := parseEnviron(os.Environ())
	if slices.Equal(args, []string{listenOption}) {
		listener, err := env.membership().listen()
		if err == nil {
			listener.Serve(os.Environ(), nil)
		}
		return err
	}
	call, err := parseRsh(args)
	if err != nil {
		return err
	}
	hosts := readHosts()
	self := ownMembership(env, hosts)
	rank, err := self.find(call.host, hosts)
	if err != nil {
		return err
	}
	input := os.Stdin
	if call.noInput {
		input = nil
	}
	return self.run(rank, remote.Request{Command: inShell(call.command, env["PATH"])}, input)
}

// ownMembership also works for a caller that has cleared its variables.
func ownMembership(env environ, hosts string) membership {
	if env.has(RankVariable) && env.has(GangSizeVariable) {
		return env.membership()
	}
	const anySize = 254
	self := membership{size: anySize}
	name, _ := os.Hostname()
	self.rank, _ = self.find(name, hosts) // with a wrong one, no connection can be made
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
func (m membership) find(host, hosts string) (int, error) {
	address := cmp.Or(lookUpHost(host, hosts), host)
	if host == "localhost" || strings.HasPrefix(address, "127.") || address == "::1" {
		return m.rank, nil
	}
	for rank := range m.size {
		if host == memberName(rank) || address == addressText(rank) {
			return rank, nil
		}
	}
	return 0, fmt.Errorf("%s is not a member of this gang: want member-0 to member-%d", host, m.size-1)
}

func readHosts() string {
	text, _ := os.ReadFile("/etc/hosts") // without it, members have only the names that their ranks give them
	return string(text)
}

func memberName(rank int) string { return "member-" + strconv.Itoa(rank) }

// hostNames returns the first name of each member in the text of /etc/hosts.
func (m membership) hostNames(hosts string) (names []string) {
	byAddress := map[string]string{}
	for line := range strings.Lines(hosts) {
		if fields := strings.Fields(line); len(fields) > 1 {
			byAddress[fields[0]] = fields[1]
		}
	}
	for rank := range m.size {
		names = append(names, cmp.Or(byAddress[addressText(rank)], memberName(rank)))
	}
	return names
}

func addressText(rank int) string {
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
	shell := findProgram("bash", "/bin:/usr/bin")
	if shell == "bash" {
		shell = "/bin/sh"
	}
	if len(words) == 0 {
		return []string{shell}
	}
	if _, err := os.Stat(shell); err != nil {
		return append([]string{findProgram(words[0], search)}, words[1:]...)
	}
	return []string{shell, "-c", strings.Join(words, " ")}
}
