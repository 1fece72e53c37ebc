package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
)

const nomadAddress = "http://127.0.0.1:4646"

const nomadConfig = `disable_update_check = true
log_level = "WARN"
client {
  cpu_total_compute = %d
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault", "driver.allowlist" = "raw_exec" }
}
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
`

// nomadJob uses the driver raw_exec, which does not isolate.
const nomadJob = `job "%s" {
  type = "batch"
  group "echo" {
    count = %d
    task "echo" {
      driver = "raw_exec"
      config {
        command = "/bin/echo"
        args    = ["x"]
      }
      resources {
        cpu    = 500
        memory = 64
      }
    }
  }
}
`

// nomad is an agent in development mode, which keeps its state in memory.
type nomad struct {
	*peerNode
	binary string
	jobs   int
}

func startNomad(ctx context.Context, slots int) (scheduler, error) {
	p, err := newPeerNode()
	if err != nil {
		return nil, err
	}
	n := &nomad{peerNode: p, binary: filepath.Join(p.dir, "nomad")}
	if err := n.start(ctx, slots); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

func (n *nomad) start(ctx context.Context, slots int) error {
	n.env = []string{"NOMAD_ADDR=" + nomadAddress, "TMPDIR=" + n.dir}
	installed, err := exec.LookPath("nomad")
	if err != nil {
		return err
	}
	// It may be installed where only root can read it.
	if _, err := program(ctx, "cp", installed, n.binary); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(n.dir, "agent.hcl"), fmt.Appendf(nil, nomadConfig, slots*500), 0o644); err != nil {
		return err
	}
	if err := n.serve(n.binary, "agent", "-dev", "-config=agent.hcl"); err != nil {
		return err
	}
	return n.awaitReady(ctx, func() error {
		var nodes []struct{ Status string }
		if err := getNomad(ctx, "/v1/nodes", &nodes); err != nil {
			return err
		}
		if len(nodes) != 1 || nodes[0].Status != "ready" {
			return fmt.Errorf("the nodes are %v", nodes)
		}
		return nil
	})
}

func (n *nomad) echo(ctx context.Context, tasks int) error {
	n.jobs++
	name := fmt.Sprint("echo-", n.jobs)
	if err := os.WriteFile(filepath.Join(n.dir, "job.hcl"), fmt.Appendf(nil, nomadJob, name, tasks), 0o644); err != nil {
		return err
	}
	if _, err := n.run(ctx, n.binary, "job", "run", "-detach", "job.hcl"); err != nil {
		return err
	}
	return peerPace.For(ctx, "the job", func() error {
		var job struct {
			Summary map[string]struct{ Complete, Failed int }
		}
		if err := getNomad(ctx, "/v1/job/"+name+"/summary", &job); err != nil {
			return err
		}
		if counts := job.Summary["echo"]; counts.Complete < tasks {
			return fmt.Errorf("its tasks are %+v", counts)
		}
		return nil
	})
}

func getNomad(ctx context.Context, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, nomadAddress+path, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return json.NewDecoder(response.Body).Decode(into)
}
