package deploy

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
)

// This file is about hosts with a separate worker: a worker-only node beside a server that
// takes no tasks. To the rest of the package they are two machines with one SSH connection.
// The worker has its own copy of the binary, so each is upgraded and rolled back alone.

const (
	primaryInstance = "holdfast"
	workerInstance  = "holdfast-worker"

	// serverMemoryBytes is what the worker leaves to the server: enough for some 100,000 tasks in its state.
	serverMemoryBytes = 512 << 20
)

//go:embed holdfast-worker.service
var workerUnitFile string

// workerKeys are the configuration keys that concern only the worker of such a host.
var workerKeys = []string{"cpu_millis", "memory_bytes", "reserved_memory_bytes", "output_bytes", "cgroup"}

// instance names the node's binary, data directory and unit.
func (m *machine) instance() string {
	if m.generation > 0 {
		return fmt.Sprint(workerInstance, "-", m.generation)
	}
	if m.server != nil {
		return workerInstance
	}
	return primaryInstance
}

func (m *machine) dataDir() string { return "/var/lib/" + m.instance() }

func (m *machine) unit() string {
	if m.generation > 0 {
		return generationUnit()
	}
	if m.server == nil {
		return unitFile
	}
	return strings.ReplaceAll(workerUnitFile, "/bin/"+primaryInstance+" ", "/bin/"+workerInstance+" ")
}

// split divides a host's entry between its server and its worker, which takes the next port.
func (h Host) split(sshIP string) (server, worker Host, err error) {
	address, port := h.advertised(sshIP)
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 65535 {
		return h, h, fmt.Errorf("its worker needs the port after %q", port)
	}
	server, worker = h, h
	server.SeparateWorker = new(true)
	server.Config = merged(h.Config, nil)
	worker.Role = Worker
	worker.Name = h.Name + "-worker"
	worker.Advertise = net.JoinHostPort(address, strconv.FormatUint(number+1, 10))
	worker.Config = map[string]any{"reserved_memory_bytes": serverMemoryBytes}
	for key, value := range h.Config {
		if key == "sandbox" || key == "drain" || key == "stop_limit" || slices.Contains(workerKeys, key) {
			worker.Config[key] = value
		}
	}
	maps.DeleteFunc(server.Config, func(key string, _ any) bool { return slices.Contains(workerKeys, key) })
	server.Config["cpu_millis"] = -1
	server.Config["memory_bytes"] = -1
	return server, worker, nil
}

func (h Host) hasSeparateWorker() bool { return h.SeparateWorker != nil && *h.SeparateWorker }

// addSeparateWorkers adds a machine for each worker that is asked for or is there already.
func (f *Fleet) addSeparateWorkers(ctx context.Context) error {
	var workers []*machine
	for _, m := range f.where(func(m *machine) bool {
		return m.HasWorker || m.isServer() && m.spec.hasSeparateWorker() && len(m.Generations) == 0
	}) {
		server, spec, err := m.spec.split(m.sshIP)
		if err == nil && slices.ContainsFunc(f.machines, func(other *machine) bool { return other.spec.Name == spec.Name }) {
			err = fmt.Errorf("another host has the name of its worker, %s", spec.Name)
		}
		if err != nil {
			return m.failed(err)
		}
		m.spec = server
		worker := &machine{spec: spec, ssh: m.ssh, server: m, progress: func(s string) { f.opt.Progress(spec.Name, s) }}
		f.machines = slices.Insert(f.machines, slices.Index(f.machines, m)+1, worker)
		workers = append(workers, worker)
	}
	return f.each(workers, func(m *machine) error { return f.inspect(ctx, m) })
}

// requireIdleServer keeps a new worker from offering the memory that its server offers too.
func (m *machine) requireIdleServer() error {
	if m.server == nil || m.server.nodeID == "" {
		return nil
	}
	config, err := m.server.parsedConfig()
	if err != nil {
		return err
	}
	if fmt.Sprint(config["cpu_millis"]) == "-1" || fmt.Sprint(config["memory_bytes"]) == "-1" {
		return nil
	}
	return errors.New("the server on its host takes tasks: set cpu_millis and memory_bytes to -1 in /var/lib/holdfast/config.yaml, restart it, and run this again")
}
