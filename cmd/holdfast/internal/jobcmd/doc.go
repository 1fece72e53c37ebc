// Package jobcmd has the commands for jobs and schedules.
package jobcmd
