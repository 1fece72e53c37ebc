//go:build !linux

package transport

import "syscall"

func enableGRO(syscall.Conn) {}

func segmentSize([]byte) int { return 0 }
