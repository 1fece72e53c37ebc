package guest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox"
	"holdfast/sandbox/internal/agent"
)

const (
	dockerSocket  = "/var/run/docker.sock"
	dockerPIDFile = "/var/run/docker.pid"
	// dockerRunDir is in memory, so that nothing of an earlier daemon is found there after a start.
	dockerRunDir = "/var/run/docker"
	dockerLog    = dockerRunDir + "/dockerd.log"
	// dockerPrograms come first in the daemon's PATH.
	dockerPrograms = dockerRunDir + "/bin"
	// systemPath is not the task's, in which its user might put programs for root to run.
	systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

	dockerStartTimeout = 3 * time.Minute // with its containers, on a fraction of a CPU
	dockerPoll         = 50 * time.Millisecond
	maxDockerLogBytes  = 1 << 20
)

// dockerDaemon is the Docker daemon of a sandbox with agent.Run.Docker.
type dockerDaemon struct {
	mounted bool // only one start runs at a time

	mu      sync.Mutex   // leaf
	start   *dockerStart // nil once its daemon has ended, or has failed to start
	process *Process     // of the latest start
	killed  []owner      // for memory, since the last command
}

// dockerStart is one start of the daemon and its containers.
type dockerStart struct {
	done    chan struct{}
	err     error
	warning error // for the first command; guarded by dockerDaemon.mu
}

func findProgram(name string) string {
	return lookPath(sandbox.Command{Command: []string{name}, Env: []string{"PATH=" + systemPath}})
}

// awaitDocker returns when the daemon is ready, and starts it if it does not run. warning names
// containers that did not start again or ran out of memory. The image of a build may not have Docker yet.
func (m *Machine) awaitDocker(ctx context.Context) (warning, err error) {
	start := m.startDocker()
	if start == nil {
		return nil, nil
	}
	select {
	case <-start.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	m.docker.mu.Lock()
	warning = start.warning
	start.warning = nil
	killed := m.docker.killed
	m.docker.killed = nil
	m.docker.mu.Unlock()
	return errors.Join(warning, explainKills(killed, m.limits().MemoryBytes)), start.err
}

// noteKill remembers that the memory guard kills a process of the daemon or of a container.
func (d *dockerDaemon) noteKill(o owner) {
	const maxNoted = 5
	d.mu.Lock()
	defer d.mu.Unlock()
	ofDocker := o.daemon || o.container != ""
	if ofDocker && len(d.killed) < maxNoted && !slices.Contains(d.killed, o) {
		d.killed = append(d.killed, o)
	}
}

// awaitContainers returns once a start of the daemon that is under way has ended.
func (m *Machine) awaitContainers() {
	m.docker.mu.Lock()
	start := m.docker.start
	m.docker.mu.Unlock()
	if start != nil {
		<-start.done
	}
}

// startDocker does not wait. It returns nil if there is to be no daemon.
func (m *Machine) startDocker() *dockerStart {
	if !m.limits().Docker || m.stopping.Err() != nil || isBuild() && findProgram("dockerd") == "" {
		return nil
	}
	d := &m.docker
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.start == nil {
		d.start = &dockerStart{done: make(chan struct{})}
		go m.runDocker(d.start)
	}
	return d.start
}

// runDocker lasts as long as the daemon.
func (m *Machine) runDocker(start *dockerStart) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), dockerStartTimeout, fmt.Errorf("it was not ready within %s", dockerStartTimeout))
	defer cancel()
	containers := rememberContainers()
	ended, err := m.launchDocker(ctx)
	if err == nil {
		start.warning = restartContainers(ctx, containers)
		close(start.done)
		<-ended
	}
	m.docker.mu.Lock()
	m.docker.start = nil
	m.docker.mu.Unlock()
	if err != nil {
		start.err = fmt.Errorf("the Docker daemon did not start: %w", err)
		close(start.done)
	}
}

// launchDocker returns when the daemon responds. After an error it has ended.
func (m *Machine) launchDocker(ctx context.Context) (ended <-chan struct{}, err error) {
	if err := m.docker.prepare(m.limits()); err != nil {
		return nil, err
	}
	log := &tailFile{name: dockerLog}
	env := append(texts(m.limits().DockerEnv), "PATH="+dockerPrograms+":"+systemPath, "DOCKER_DRIVER=overlay2")
	env = append(env, "XDG_RUNTIME_DIR="+dockerRunDir) // or each health check puts a file in /tmp, which looks like work
	p, err := m.start(context.Background(), sandbox.Command{Command: []string{dockerStarter}, Env: env, WorkDir: "/", NoStdin: true}, startOptions{user: "0:0", oneOutput: true})
	if err != nil {
		return nil, err
	}
	m.docker.mu.Lock()
	m.docker.process = p
	m.docker.mu.Unlock()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		p.Wait(log, log)
	}()
	for poll := time.Tick(dockerPoll); callDocker(ctx, http.MethodGet, "/_ping") != nil; {
		select {
		case <-poll:
		case <-exited:
			return nil, fmt.Errorf("%s; see %s", log.lastLine(), dockerLog)
		case <-ctx.Done():
			p.Terminate()
			<-exited
			return nil, fmt.Errorf("%w: raise --cpus or --memory, or see %s", context.Cause(ctx), dockerLog)
		}
	}
	return exited, nil
}

func (d *dockerDaemon) prepare(config agent.Run) error {
	_ = os.Remove(dockerPIDFile) // usually there is none
	if d.mounted {
		return nil
	}
	for _, dir := range []string{"/run/containerd", dockerRunDir} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
			return fmt.Errorf("mount %s: %w", dir, err)
		}
	}
	d.mounted = true
	return installDockerPrograms(containerTrust{config.DockerCAs, config.DockerCAVariables})
}

// dockerProcesses returns those that the daemon has started. At a stop it ends them in good order.
func (m *Machine) dockerProcesses() (daemon int, all []int) {
	p := m.docker.running()
	if p == nil {
		return 0, nil
	}
	return p.pid, members(p.group)
}

// running returns the daemon's process, or nil.
func (d *dockerDaemon) running() *Process {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.process == nil || d.process.ctx.Err() != nil {
		return nil
	}
	return d.process
}

var dockerClient = http.Client{Transport: &http.Transport{
	DisableKeepAlives: true,
	DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", dockerSocket)
	},
}}

func callDocker(ctx context.Context, method, path string) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, nil)
	if err != nil {
		return err
	}
	resp, err := dockerClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	return dockerError(resp)
}

// tailFile is a log that starts again when it is full.
type tailFile struct {
	name string

	mu      sync.Mutex
	written int
	last    []byte
}

func (f *tailFile) Write(b []byte) (int, error) {
	const keptBytes = 2048
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = append(f.last, b...)
	f.last = f.last[max(0, len(f.last)-keptBytes):]
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if f.written == 0 || f.written > maxDockerLogBytes {
		flags |= os.O_TRUNC
		f.written = 0
	}
	f.written += len(b)
	if file, err := os.OpenFile(f.name, flags, 0o600); err == nil {
		_, _ = file.Write(b) // an error would end the daemon with SIGPIPE
		file.Close()
	}
	return len(b), nil
}

// lastLine leaves out the advice and the exit status that Docker appends to an error of iptables.
func (f *tailFile) lastLine() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	text := strings.TrimSpace(string(f.last))
	from := strings.LastIndex(text, "failed to start daemon")
	if from < 0 {
		from = strings.LastIndexByte(text, '\n') + 1
	}
	line, _, _ := strings.Cut(text[from:], "\n")
	return fmt.Sprintf("%.300s", line)
}
