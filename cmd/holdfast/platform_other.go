//go:build !linux || clientonly

package main

func runIfChild() {}

func offerSSHProbe() {}

func supportedLevel() int { return 0 }
