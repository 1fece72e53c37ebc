package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// slurmConfig has no authentication, accounting or cgroups, and schedules without delay.
const slurmConfig = `ClusterName=bench
SlurmctldHost=%[1]s(127.0.0.1)
SlurmUser=nobody
SlurmdUser=nobody
AuthType=auth/none
CredType=cred/none
StateSaveLocation=%[2]s
SlurmdSpoolDir=%[2]s
SlurmctldPidFile=%[2]s/slurmctld.pid
SlurmdPidFile=%[2]s/slurmd.pid
ProctrackType=proctrack/pgid
MpiDefault=none
MaxArraySize=20000
MaxJobCount=30000
MailProg=/bin/true
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0
SlurmdParameters=config_overrides
NodeName=one NodeAddr=127.0.0.1 NodeHostname=%[1]s CPUs=%[3]d
PartitionName=all Nodes=one Default=YES
`

type slurm struct{ *peerNode }

func startSlurm(ctx context.Context, slots int) (scheduler, error) {
	p, err := newPeerNode()
	if err != nil {
		return nil, err
	}
	s := slurm{p}
	if err := s.start(ctx, slots); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return s, nil
}

func (s slurm) start(ctx context.Context, slots int) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	host, _, _ = strings.Cut(host, ".")
	config := filepath.Join(s.dir, "slurm.conf")
	s.env = []string{"SLURM_CONF=" + config}
	if err := os.WriteFile(config, fmt.Appendf(nil, slurmConfig, host, s.dir, slots), 0o644); err != nil {
		return err
	}
	if err := errors.Join(s.serve("slurmctld", "-D"), s.serve("slurmd", "-D", "-N", "one")); err != nil {
		return err
	}
	return s.awaitReady(ctx, func() error {
		state, err := s.run(ctx, "sinfo", "--noheader", "--format=%T")
		if err == nil && state != "idle\n" {
			err = fmt.Errorf("it is %q", state)
		}
		return err
	})
}

// close waits for the last tasks' slurmstepd, which would outlive the daemons.
func (s slurm) close() error {
	err := s.awaitReady(context.Background(), func() error {
		jobs, err := s.run(context.Background(), "squeue", "--noheader")
		if err == nil && jobs != "" {
			err = fmt.Errorf("it still has jobs: %s", jobs)
		}
		return err
	})
	return errors.Join(err, s.peerNode.close())
}

func (s slurm) echo(ctx context.Context, tasks int) error {
	if tasks == 1 {
		out, err := s.run(ctx, "srun", "--quiet", "/bin/echo", "x")
		if err == nil && out != "x\n" {
			err = fmt.Errorf("srun printed %q", out)
		}
		return err
	}
	// sbatch --wait would ask only every few seconds.
	job, err := s.run(ctx, "sbatch", "--parsable", fmt.Sprintf("--array=1-%d", tasks), "--output=%A.out", "--open-mode=append", "--wrap=/bin/echo x")
	if err != nil {
		return err
	}
	return peerPace.For(ctx, "the array", func() error {
		out, err := os.ReadFile(filepath.Join(s.dir, strings.TrimSpace(job)+".out"))
		if err == nil && string(out) != strings.Repeat("x\n", tasks) {
			err = fmt.Errorf("its tasks have printed %q", out)
		}
		return err
	})
}
