package gang

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	"holdfast/internal/gang/remote"
	"holdfast/internal/shell"
)

// listenerTimeout is how long another member has to start its listener. All members start at about the same time.
const listenerTimeout = time.Minute

// Member is a process's place in its gang.
type Member struct{ Rank, Size int }

// MemberOf reads a process's variables. Outside any gang, it returns a gang of one.
func MemberOf(lookup func(name string) (string, bool)) Member {
	number := func(name string) int {
		text, _ := lookup(name)
		n, _ := strconv.Atoi(text) // 0 for what is no number
		return n
	}
	return Member{Rank: number(RankVariable), Size: max(1, number(SizeVariable))}
}

// Listen opens the port on which the member takes the commands of the others.
func (m Member) Listen() (*remote.Listener, error) {
	listener, err := remote.Listen(remote.Address{IP: MemberAddress(m.Rank), Port: ListenerPort})
	if err != nil {
		return nil, fmt.Errorf("listen for the other members on port %d: %w", ListenerPort, err)
	}
	return listener, nil
}

// Dial connects to another member's listener.
func (m Member) Dial(rank int) (*os.File, error) {
	conn, err := remote.Dial(MemberAddress(m.Rank), remote.Address{IP: MemberAddress(rank), Port: ListenerPort}, listenerTimeout)
	if errors.Is(err, remote.ErrEnded) {
		return nil, fmt.Errorf("member %d has ended: let its command wait for as long as others need it", rank)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to member %d, which may have ended: %w", rank, err)
	}
	return conn, nil
}

// Ask returns the response of another member's remote.Handler.
func (m Member) Ask(rank int, question string) (string, error) {
	conn, err := m.Dial(rank)
	if err != nil {
		return "", err
	}
	return remote.Ask(conn, question)
}

// Run lets a command in another member take this process's place: it gets its output and its signals. Run returns its exit code.
func (m Member) Run(rank int, request remote.Request, input *os.File) (code int, _ error) {
	streams := remote.Streams{Stdout: os.Stdout, Stderr: os.Stderr}
	if input != nil {
		streams.Stdin = input
	}
	conn, err := m.Dial(rank)
	if err != nil {
		return 0, err
	}
	signals := shell.RelayedSignals()
	command := remote.Start(conn, request, streams)
	go func() {
		for received := range signals {
			command.Signal(received.(syscall.Signal))
		}
	}()
	status, err := command.Wait()
	if err != nil {
		return 0, fmt.Errorf("member %d: %w", rank, err)
	}
	return shell.ExitCode(status), nil
}
