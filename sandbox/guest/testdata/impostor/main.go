// Impostor tries to listen on the agent's port, and prints how many of its sockets do.
package main

import (
	"syscall"
)

const soReusePort = 15

func main() {
	listening := 0
	for _, device := range []string{"", "eth0"} {
		for _, reuse := range []int{syscall.SO_REUSEADDR, soReusePort} {
			for _, addr := range []syscall.Sockaddr{
				&syscall.SockaddrInet4{Port: 1},
				&syscall.SockaddrInet4{Port: 1, Addr: [4]byte{192, 0, 0, 6}},
				&syscall.SockaddrInet6{Port: 1},
			} {
				if listens(device, reuse, addr) {
					listening++
				}
			}
		}
	}
	println(listening)
}

func listens(device string, reuse int, addr syscall.Sockaddr) bool {
	family := syscall.AF_INET
	if _, ok := addr.(*syscall.SockaddrInet6); ok {
		family = syscall.AF_INET6
	}
	fd, err := syscall.Socket(family, syscall.SOCK_STREAM, 0)
	if err != nil {
		panic(err)
	}
	defer syscall.Close(fd)
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, reuse, 1); err != nil {
		panic(err)
	}
	if device != "" {
		if err := syscall.BindToDevice(fd, device); err != nil {
			panic(err)
		}
	}
	return syscall.Bind(fd, addr) == nil && syscall.Listen(fd, 1) == nil
}
