package fault

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"

	"holdfast/chaos/proc"
)

// maxLoopsPerCore keeps a mistyped scenario from exhausting the host's processes.
const maxLoopsPerCore = 64

// busyHost runs other programs that want all the CPU time. They end with the tester.
func busyHost(s *Strike) actions {
	var loops []*exec.Cmd
	return actions{
		inject: func(context.Context) error {
			perCore := s.Step.With.Count("loops")
			if perCore > maxLoopsPerCore {
				return fmt.Errorf("too many loops for each core: %d (max %d)", perCore, maxLoopsPerCore)
			}
			for range perCore * runtime.NumCPU() {
				busy := exec.Command("/bin/sh", "-c", "while kill -0 $PPID; do :; done")
				if err := busy.Start(); err != nil {
					return err
				}
				loops = append(loops, busy)
			}
			return nil
		},
		bit: func(ctx context.Context) (string, error) {
			return fmt.Sprintf("%d busy loops run", len(loops)), until(ctx, "every loop to use CPU time", func() error {
				for _, busy := range loops {
					usage, err := proc.Tree(busy.Process.Pid)
					if err != nil {
						return err
					}
					if usage.CPU == 0 {
						return fmt.Errorf("process %d has not run", busy.Process.Pid)
					}
				}
				return nil
			})
		},
		heal: func(context.Context) error {
			for _, busy := range loops {
				_ = busy.Process.Kill() // it may have ended
			}
			for _, busy := range loops {
				_ = busy.Wait() // reports the kill
			}
			return nil
		},
	}
}
