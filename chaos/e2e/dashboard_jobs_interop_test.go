//go:build interop

//interop:apt chromium fonts-inter

package e2e

import "testing"

func TestInteropDashboardJobs(t *testing.T) { inChromium(t, "jobs") }
